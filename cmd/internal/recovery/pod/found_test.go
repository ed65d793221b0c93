package pod

import (
	"cmp"
	"context"
	"errors"
	"regexp"
	"testing"
	"testing/synctest"
	"time"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/operation/restores"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/restore"
	"etcd-steward/restore/survivor"
)

// restoringWith returns a member whose restores end as run says.
func restoringWith(t *testing.T, e *etcd, run func(*session.Session, restores.DataDirOptions) error) *member {
	return &member{
		Session: session.New(session.Env{Sources: config.Options{Root: t.TempDir()}}), etcd: e,
		restoreDir: func(_ context.Context, s *session.Session, o restores.DataDirOptions,
		) (restore.Result, error) {
			return restore.Result{}, run(s, o)
		},
	}
}

// TestRequestOfRelease reads the flags that 0.7.0 leaves for the next start.
func TestRequestOfRelease(t *testing.T) {
	o, err := requestedPoint{Flags: []string{
		"--to-time", "2027-01-08T10:00:00Z", "--allow-unsigned=x", "--accept-older-users", "--accept-deletions",
	}}.parse()
	if c := o.consent; err != nil || o.At.Time.Hour() != 10 || c.AllowUnsigned != "x" || !c.OlderUsers || !c.Deletions {
		t.Errorf("got %+v, %v", o, err)
	}
	if _, err := (requestedPoint{Flags: []string{"--of-a-later-release"}}).parse(); err == nil {
		t.Error("an unknown flag is ignored, and another point would be restored")
	}
}

// TestFailedRestoreRests: a member that looks every second does not download its backup all the time.
func TestFailedRestoreRests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		attempts := 0
		run := func(*session.Session, restores.DataDirOptions) error {
			attempts++
			time.Sleep(30 * time.Second)
			return errors.New("block 17 is damaged")
		}
		m := restoringWith(t, &etcd{dir: t.TempDir()}, run)
		for end := time.Now().Add(10 * time.Minute); time.Now().Before(end); time.Sleep(time.Second) {
			err := m.restore(t.Context(), recovery.Pod{}, recovery.Choice{}, nil)
			if _, isPending := errors.AsType[pendingError](err); !isPending {
				t.Fatalf("got %v, want a reason to wait", err)
			}
		}
		if attempts != 4 {
			t.Errorf("%d attempts in ten minutes, want 4", attempts)
		}
	})
}

// TestFailedRestoreKeepsNewRequest: a person answers while the member is trying again without that answer.
func TestFailedRestoreKeepsNewRequest(t *testing.T) {
	e := &etcd{dir: t.TempDir()}
	run := func(*session.Session, restores.DataDirOptions) (err error) {
		if e.readRequest() == nil {
			err = e.writeRequest(request{At: time.Now().UTC(), Action: recovery.Restore})
		}
		return cmp.Or(err, errors.New("the users are older"))
	}
	for _, isKept := range []bool{true, false} { // the second attempt is the one that was asked for
		m := restoringWith(t, e, run)
		err := m.restore(t.Context(), recovery.Pod{}, recovery.Choice{}, e.readRequest())
		if (e.readRequest() != nil) != isKept {
			t.Fatalf("keeping the request should be %v: %v", isKept, err)
		}
	}
}

// TestOnlyEarlierPointsWait: the newest point needs no person, and the log has a command for each answer.
func TestOnlyEarlierPointsWait(t *testing.T) {
	run := func(s *session.Session, o restores.DataDirOptions) error {
		if s.Flags.Deletions && o.IsNamed && o.At.Revision == 0 {
			return errors.New("went on")
		}
		return &session.ChoiceError{Answers: []session.Answer{{Snapshot: "S", Revision: 4}, {AcceptsDeletions: true}}}
	}
	for want, asked := range map[string]*request{
		"went on": nil,
		"recover --to-revision 4 --id S.*recover --to-revision 5 --accept-deletions": {
			point: requestedPoint{"revision 5", []string{"--to-revision", "5"}},
		},
	} {
		m := restoringWith(t, &etcd{dir: t.TempDir()}, run)
		err := m.restore(t.Context(), recovery.Pod{}, recovery.Choice{}, asked)
		if !regexp.MustCompile(want).MatchString(err.Error()) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

// TestWinner: a store that cannot be read does not lose against the disk.
func TestWinner(t *testing.T) {
	for name, c := range map[string]struct {
		history *survivor.History
		use     string
		want    survivor.Side
	}{
		"no backup":          {nil, "", survivor.Survivor},
		"the store is ahead": {&survivor.History{Relation: survivor.Same, Stored: 9, Survived: 7}, "", survivor.Store},
		"the disk is ahead":  {&survivor.History{Relation: survivor.Same, Stored: 5, Survived: 7}, "", survivor.Survivor},
		"no identity":        {&survivor.History{Relation: survivor.Unproven, Stored: 7, Survived: 7}, "", survivor.Survivor},
		"behind, unproven":   {&survivor.History{Relation: survivor.Unproven, Stored: 9, Survived: 7}, "", ""},
		"forked":             {&survivor.History{Relation: survivor.Forked, Stored: 5, Survived: 7}, "", ""},
		"unreadable":         {&survivor.History{Relation: survivor.Unproven, Survived: 7}, "", ""},
		"overruled":          {&survivor.History{Relation: survivor.Unproven, Survived: 7}, "survivor", survivor.Survivor},
	} {
		got, err := winner(c.history, c.use)
		if got != c.want || (err == nil) != (c.want != "") {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, c.want)
		}
	}
}
