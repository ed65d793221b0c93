package setup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// newMachine returns the first run on a machine with its own signing key, for the store in dir.
func newMachine(t *testing.T, host, dir string) *Enrollment {
	t.Helper()
	home := t.TempDir()
	must(t, os.Chmod(home, 0o700))
	path := filepath.Join(home, "steward.yaml")
	must(t, os.WriteFile(path, fmt.Appendf(nil, "store: %q\nencryption: {recipients: [%s]}\ntrust: {key_file: %q}\n",
		dir, recipient, filepath.Join(home, "key")), 0o600))
	return &Enrollment{Host: host, Before: loadConfig(t, path)}
}

// nextRun returns the run that follows once e has written its configuration.
func nextRun(e *Enrollment) *Enrollment {
	if e.RosterKey != "" {
		e.Before.Trust.RosterKey = e.RosterKey
	}
	return &Enrollment{Host: e.Host, Before: e.Before}
}

func repoOf(t *testing.T, e *Enrollment) *repo.Repo {
	t.Helper()
	st, err := store.Open(t.Context(), store.Config{URL: e.Before.Store})
	must(t, err)
	r, err := repo.Open(t.Context(), st, "main")
	must(t, err)
	policy, err := e.Before.TrustPolicy()
	must(t, err)
	return r.Trusting(policy)
}

func lead(t *testing.T, e *Enrollment, o LeadOptions) error {
	o.Settings = func(context.Context) (coord.RosterSettings, error) {
		return coord.RosterSettings{Recipients: []string{recipient}}, nil
	}
	return e.Lead(t.Context(), repoOf(t, e), o)
}

func publishNewCode(t *testing.T, e *Enrollment) JoinCode {
	t.Helper()
	text, err := e.Publish(t.Context(), repoOf(t, e))
	must(t, err)
	code, err := ParseJoinCode(text)
	must(t, err)
	return code
}

func wantRoster(t *testing.T, r *repo.Repo, code JoinCode, want string) {
	t.Helper()
	stored, err := coord.ReadRoster(t.Context(), r.Documents(), code.Signer().Key())
	must(t, err)
	var hosts []string
	for _, pin := range stored.Hosts {
		hosts = append(hosts, pin.Host)
	}
	if got := strings.Join(hosts, " "); got != want {
		t.Fatalf("the roster lists %q, want %q", got, want)
	}
}

func TestEnrollment(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	m1, m2 := newMachine(t, "m1", dir), newMachine(t, "m2", dir)
	must(t, lead(t, m1, LeadOptions{}))
	if _, err := m1.Pins(ctx, repoOf(t, m1)); fail.ExitCode(err) != fail.Usage {
		t.Errorf("pins before there is a roster: %v", err)
	}
	code := publishNewCode(t, m1)

	r := repoOf(t, m2)
	err := lead(t, m2, LeadOptions{JoinCommand: hint.F("{steward setup --join}")})
	if fail.ExitCode(err) != fail.Unsafe || !strings.Contains(fail.AdviceOf(err).String(), "to join: steward setup --join;") {
		t.Errorf("a second master without a code: %v; hint: %s", err, fail.AdviceOf(err).String())
	}
	err = m2.Join(ctx, r, NewJoinCode())
	if fail.ExitCode(err) != fail.Unsafe || !MustJoin(ctx, m2.Before, r) {
		t.Errorf("a second master with another code: %v", err)
	}
	must(t, m2.Join(ctx, r, code))
	if shown, err := m2.Publish(ctx, r); err != nil || shown != "" || !m2.Roster.Settings.Equal(m1.Roster.Settings) {
		t.Fatalf("joined with code %q and settings %v: %v", shown, m2.Roster.Settings, err)
	}
	wantRoster(t, r, code, "m1 m2")

	m1, m2 = nextRun(m1), nextRun(m2)
	must(t, lead(t, m1, LeadOptions{}))
	must(t, m2.Join(ctx, r, code))
	if m1.ChangesRoster() || m2.ChangesRoster() || MustJoin(ctx, m2.Before, repoOf(t, m2)) {
		t.Error("a repeated run changes the roster")
	}
	if pins, err := m1.Pins(ctx, repoOf(t, m1)); err != nil || len(pins) != 2 {
		t.Errorf("pins %q: %v", pins, err)
	}

	// A run configures a new code, and is interrupted before it publishes the roster.
	must(t, lead(t, m1, LeadOptions{NewCode: true}))
	m1 = nextRun(m1)
	must(t, lead(t, m1, LeadOptions{PendingKey: code.Signer().Key().String()}))
	if !m1.ReplacesCode() {
		t.Fatal("the resumed run keeps the old code")
	}
	wantRoster(t, r, publishNewCode(t, m1), "m1 m2")
	if err := nextRun(m2).Join(ctx, r, code); fail.ExitCode(err) != fail.Unsafe {
		t.Errorf("the old code: %v", err)
	}
}

// TestTwoFirstMasters has both find no roster. The later one must not replace that of the earlier.
func TestTwoFirstMasters(t *testing.T) {
	dir := t.TempDir()
	m1, m2 := newMachine(t, "m1", dir), newMachine(t, "m2", dir)
	for _, m := range []*Enrollment{m1, m2} {
		must(t, lead(t, m, LeadOptions{JoinCommand: hint.F("{steward setup --join}")}))
	}
	code := publishNewCode(t, m1)
	r := repoOf(t, m2)
	if shown, err := m2.Publish(t.Context(), r); shown != "" || !strings.Contains(fail.AdviceOf(err).String(), "setup --join") {
		t.Fatalf("the second master shows the code %q: %v", shown, err)
	}
	m2 = nextRun(m2)
	must(t, m2.Join(t.Context(), r, code))
	_, err := m2.Publish(t.Context(), r)
	must(t, err)
	wantRoster(t, r, code, "m1 m2")
}

// TestFirstMastersAtOnce has all store their rosters in the same moment. Only one may show its code.
func TestFirstMastersAtOnce(t *testing.T) {
	dir, start := t.TempDir(), make(chan struct{})
	codes := make([]string, 8)
	var all sync.WaitGroup
	for i := range codes {
		m := newMachine(t, fmt.Sprint("m", i), dir)
		must(t, lead(t, m, LeadOptions{JoinCommand: hint.F("{steward setup --join}")}))
		r := repoOf(t, m)
		all.Go(func() {
			<-start
			var err error
			codes[i], err = m.Publish(t.Context(), r)
			if err != nil && (!errors.Is(err, ErrSetUpMeanwhile) || fail.ExitCode(err) != fail.Unsafe) {
				t.Error(err)
			}
		})
	}
	close(start)
	all.Wait()
	if shown := slices.DeleteFunc(codes, func(code string) bool { return code == "" }); len(shown) != 1 {
		t.Errorf("%d masters show a join code, want 1", len(shown))
	}
}

func TestSortHosts(t *testing.T) {
	st, _ := repotest.FileStore(t)
	r, err := repo.Open(t.Context(), st, "main")
	must(t, err)
	for _, d := range []coord.DaemonFindings{{Host: "m1", BackupMaxAge: 3600}, {Host: "ops"}} {
		d.At = time.Now()
		must(t, r.Marks().PutFindings(t.Context(), d))
	}
	var pins []trust.Pin
	for _, host := range []string{"m1", "m2", "ops", "m1"} {
		pins = append(pins, trust.Pin{Host: host, Key: NewJoinCode().Signer().Key()})
	}
	got := SortHosts(t.Context(), r, pins)
	want := Hosts{Masters: []trust.Pin{pins[1], pins[3]}, Janitors: pins[2:3], Earlier: pins[:1]}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
