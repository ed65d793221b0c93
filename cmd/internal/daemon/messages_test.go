package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/daemon/notify"
	"etcd-steward/cmd/internal/daemon/page"
	"etcd-steward/cmd/internal/daemon/status"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
)

// A speaker is the daemon of m1. Its store has a fresh backup, and its machine has a unit for etcd.
type speaker struct {
	*clusterState
	t       *testing.T
	watcher *watcher
	unit    string
}

func newSpeaker(t *testing.T) *speaker {
	root := t.TempDir()
	s := &speaker{
		clusterState: newState().cluster("main"), t: t,
		unit: filepath.Join(root, "etc/systemd/system/etcd.service"),
	}
	err := errors.Join(os.MkdirAll(filepath.Dir(s.unit), 0o700),
		os.WriteFile(s.unit, []byte("[Service]\nExecStart=/usr/bin/etcd --name m1\n"), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	s.maxAge = time.Hour
	s.storeAnswered(heldSince(time.Now()))
	s.watcher = &watcher{
		state: s.keepHealth(true), machine: &host.Machine{Root: root}, compare: time.Hour,
		certificates: func() []health.Certificate { return nil }, here: func(string) bool { return false },
	}
	s.survey(3)
	return s
}

// survey lets the first members of three answer.
func (s *speaker) survey(up int, changes ...func(*probe.View)) {
	v := wellView(time.Now())
	for i := range v.Answers {
		a := &v.Answers[i]
		if i >= up {
			*a = probe.Answer{Endpoint: a.Endpoint, Named: a.MemberID, Err: syscall.ECONNREFUSED}
		} else if up < 2 {
			a.Quorum, a.Leader = false, 0
		}
	}
	for _, change := range changes {
		change(v)
	}
	s.watcher.survey = func(context.Context, probe.Options) (*probe.View, error) { return v, nil }
	s.watcher.surveyOnce(s.t.Context(), slog.New(slog.DiscardHandler))
}

// expect checks the problems, each as "SEVERITY KIND/SUBJECT [after DURATION] > ADVICE".
func (s *speaker) expect(want ...string) {
	s.t.Helper()
	var got []string
	for _, p := range s.observation("m1", time.Now()).Problems {
		line := map[bool]string{true: "WARNING ", false: "CRITICAL "}[p.Warning] + p.Kind + "/" + p.Subject
		if p.Kind == notify.PlanRunning {
			line = "INFO " + p.Kind + "/" + p.Subject
		}
		if p.Held {
			line += " held"
		}
		if p.After > 0 {
			line += fmt.Sprint(" after ", p.After)
		}
		if got = append(got, line+" > "+p.Next); len(p.Text) > 250 {
			s.t.Errorf("%s is long: %s", p.Kind, p.Text)
		}
	}
	if strings.Join(got, "\n") != strings.Join(want, "\n") {
		s.t.Errorf("got %q\nwant %q", got, want)
	}
}

func (s *speaker) hold(change func(*health.Backup)) {
	h := heldSince(time.Now())
	change(&h.backup)
	s.storeAnswered(h)
}

const toRecover = " > as root on a master: steward recover"

func TestMessagesLeadWithRecover(t *testing.T) {
	s := newSpeaker(t)
	s.expect()
	s.hold(func(b *health.Backup) { b.Breaks = []string{strings.Repeat("both histories ", 30)} })
	s.expect("CRITICAL history-break/" + toRecover)
	s.hold(func(*health.Backup) {})
	s.survey(1)
	s.expect("CRITICAL quorum-lost/" + toRecover) // and no no-leader
	var shown page.Cluster
	s.health.fillPage(&shown, time.Now())
	if next := shown.Findings[0].Next.String(); " > "+next != toRecover {
		t.Errorf("the page advises %q", next)
	}
	s.survey(0)
	s.expect("CRITICAL no-answer/" + toRecover)
}

func TestMessagesInPods(t *testing.T) {
	t.Setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
	s := newSpeaker(t)
	place := checkup.PlaceOf(&config.Cluster{Endpoints: []string{"http://192.0.2.1:2379"}}) // never asked
	s.keepPlace(place)
	s.watcher.addPods = func(_ context.Context, in *health.Input) { in.Place = place }
	s.survey(2)
	s.expect("WARNING member-down/m3 after 5m0s > kubectl logs m3 -c etcd")
	s.survey(1)
	s.expect("CRITICAL quorum-lost/ > steward health") // its advice has two commands
	var shown page.Cluster
	s.health.fillPage(&shown, time.Now())
	const want = "kubectl logs m2 -c etcd; if their volumes are lost for good: " +
		"kubectl exec -it m1 -c etcd -- /steward/steward recover"
	if next := shown.Findings[0].Next.String(); !strings.HasSuffix(next, want) {
		t.Errorf("the page advises %q", next)
	}
	s.survey(3)
	s.storeAnswered(heldSince(time.Now().Add(-2 * time.Hour)))
	s.expect("CRITICAL backup-old/ > check that stewardd's container runs, and read its log")
	s.hold(func(*health.Backup) {})
	s.job("snapshot").fail("etcd", errors.New("stream interrupted"))
	s.expect("WARNING job-failing/snapshot > read the log of stewardd's container")
}

func TestSeverityOfMessages(t *testing.T) {
	s := newSpeaker(t)
	s.storeFailed(errors.New("unreachable"))
	s.expect("CRITICAL backup-old/ after 1h0m0s > steward health", "WARNING backup-store/ > steward backup list")
	s.storeAnswered(heldSince(time.Now().Add(-2 * time.Hour)))
	s.expect("CRITICAL backup-old/ > steward health") // its advice has two commands
	s.hold(func(*health.Backup) {})
	s.job("snapshot").fail("etcd", errors.New("stream interrupted"))
	s.expect("WARNING job-failing/snapshot > journalctl -u stewardd")
	s.storeAnswered(holding{})
	s.expect("CRITICAL job-failing/snapshot > journalctl -u stewardd") // in place of backup-none
}

// TestUnstoredChangesPage checks that a store that fails does not hide that changes are not recorded, and
// that a waiting daemon names the last time at which it saw another one at work.
func TestUnstoredChangesPage(t *testing.T) {
	s := newSpeaker(t)
	read := time.Now().Add(-10 * time.Minute)
	s.hold(func(b *health.Backup) { b.Newest = read.Add(-time.Minute) })
	s.changes = newChangesState()
	s.changes.configure(200*time.Second, 0)
	s.changes.setMark(coord.Recorded{Time: read.Add(-50 * time.Second)})
	s.changes.markRead = read
	s.storeFailed(errors.New("403"))
	s.expect("CRITICAL backup-old/ after 1h0m0s > steward health", "WARNING backup-store/ > steward backup list",
		"CRITICAL record-lag/ > on the masters: journalctl -u stewardd")
	if o := s.storeOutage(); o == nil || !o.Since.Equal(read) {
		t.Errorf("got %+v, want the time %v", o, read)
	}
}

func TestLostMemberIsAnnounced(t *testing.T) {
	s := newSpeaker(t)
	s.survey(2)
	s.expect("WARNING member-down/m3 after 5m0s" + toRecover)
	s.survey(2, func(v *probe.View) { v.Answers[0].Hears = map[uint64]bool{3: true} })
	s.expect()
	s.survey(1)
	if !s.observation("m1", time.Now()).Unknown("member-down") {
		t.Error("a lost quorum counts as the member's return")
	}
}

func TestRemovedMemberKeepsItsName(t *testing.T) {
	s := newSpeaker(t)
	const want = "CRITICAL revision-went-back/m3 > steward health"
	s.survey(3, func(v *probe.View) { v.Answers[2].Revision, v.Answers[2].Applied = 4, 10 })
	s.survey(3, func(v *probe.View) {
		v.Answers[2].MemberID, v.Answers[2].Members[2].ID = 9, 9
	})
	s.expect(want)
}

func TestHealingMasterIsQuiet(t *testing.T) {
	s, results := newSpeaker(t), status.Healings(t.TempDir())
	s.healing = &healingReport{results: results, cluster: "main", since: time.Now()}
	s.hold(func(b *health.Backup) { b.Breaks, b.Stray = []string{"empty"}, "m1" })
	const loud = "CRITICAL history-break/ after 5m0s" + toRecover
	const held = "CRITICAL history-break/ held after 5m0s" + toRecover
	s.expect(loud)
	for _, c := range []struct {
		write func() error
		want  []string
	}{
		{func() error { return results.Begin("main", time.Now()) }, []string{held}},
		{func() error { return results.Record("main", "no space", "", time.Now()) }, []string{loud}},
		{func() error { return results.Begin("main", time.Now().Add(-time.Hour)) }, []string{loud}},
	} {
		err := c.write()
		if err != nil {
			t.Fatal(err)
		}
		s.expect(c.want...)
	}
	healed := status.Healing{Healed: time.Now()}
	if !healed.IsUnderWay(time.Now().Add(time.Minute)) || healed.IsUnderWay(time.Now().Add(time.Hour)) {
		t.Error("the quiet time after a healing is missing, or has no end")
	}
}

func TestRemovedMasterIsQuiet(t *testing.T) {
	s := newSpeaker(t)
	changes := s.keepChanges(true)
	changes.configure(time.Hour, 1)
	changes.setMark(coord.Recorded{Host: "m2", Time: time.Now()})
	s.survey(0)
	s.expect("CRITICAL no-answer/" + toRecover) // that mark is from before the silence
	err := os.Remove(s.unit)
	if err != nil {
		t.Fatal(err)
	}
	s.survey(0)
	s.expect("CRITICAL no-answer/ after 5m0s" + toRecover)

	for i := range s.health.found {
		s.health.found[i].at = time.Now().Add(-time.Hour)
	}
	changes.setMark(coord.Recorded{Host: "m2", Time: time.Now()})
	s.expect("WARNING no-answer/m1 > on m1: steward doctor")
	changes.setMark(coord.Recorded{Host: "m2", Time: time.Now().Add(-10 * time.Minute)})
	s.expect("CRITICAL no-answer/ after 5m0s" + toRecover) // the others have stopped too

	s.health.members = s.health.members[:1]
	s.expect("CRITICAL no-answer/" + toRecover)
}

func TestStalledPlanIsAnnounced(t *testing.T) {
	s := newSpeaker(t)
	s.hold(func(b *health.Backup) { b.Read = time.Now() })
	s.shown.status = &plan.Status{ID: "member-add-1", Phase: plan.Open, Made: time.Now()}
	s.expect()
	s.shown.status.Made = time.Now().Add(-16 * time.Minute)
	s.expect("WARNING plan-open/ > steward plan status member-add-1")
}
