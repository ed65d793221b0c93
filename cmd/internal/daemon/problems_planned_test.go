package daemon

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/cmd/internal/daemon/notify"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	restore "etcd-steward/restore/cluster"
)

// TestMain serves notify.Send, which runs the program again.
func TestMain(m *testing.M) {
	if len(os.Args) < 2 || os.Args[1] != notify.ChildCommand {
		os.Exit(m.Run())
	}
	if notify.Child(os.Stdin, os.Stdout) != nil {
		os.Exit(1)
	}
}

// planAt returns a plan whose step, which stops etcd, has last changed at a time.
func planAt(kind string, changed time.Time) *plan.Status {
	step := plan.StepStatus{Name: restore.StepName(restore.Fence, 0, "m2")}
	step.Mark = plan.Begun
	return &plan.Status{
		ID: kind + "-1", Kind: kind, MadeBy: "m2", Phase: plan.Open, Changed: changed,
		Parties: []plan.PartyStatus{{Party: "m2", Steps: []plan.StepStatus{step}}},
	}
}

func (s *pageState) setPlan(p *plan.Status) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.status = p
}

// onCall receives the messages of three masters, whose clock the test sets.
type onCall struct {
	t         *testing.T
	now       time.Time
	states    [3]*clusterState
	notifiers [3]*notify.Notifier
	options   notify.Options
	dir       string

	mu    sync.Mutex
	inbox []string
}

func newOnCall(t *testing.T) *onCall {
	c := &onCall{t: t, now: time.Now(), dir: t.TempDir()}
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.inbox = append(c.inbox, string(forge.Must(io.ReadAll(r.Body))))
	}))
	t.Cleanup(hook.Close)
	c.options = notify.Options{
		Cluster: "main", After: time.Minute, Log: slog.New(slog.DiscardHandler),
		Targets:   forge.Must(notify.ParseTargets("generic+" + hook.URL)),
		Documents: forge.Must(repo.Open(t.Context(), newStore(t), "main")).Documents(),
	}
	for i := range c.states {
		c.restart(i)
	}
	return c
}

func (c *onCall) restart(i int) {
	c.states[i], c.notifiers[i] = newState().cluster("main"), notify.New(filepath.Join(c.dir, fmt.Sprint(i)))
}

// round lets half a minute pass, and returns the new messages.
func (c *onCall) round(p *plan.Status, found ...health.Kind) string {
	c.now = c.now.Add(30 * time.Second)
	for i, s := range c.states {
		held, members := heldSince(c.now), []health.Finding{}
		held.backup.Read, held.backup.Verified = c.now, c.now
		snapshot := s.job("snapshot")
		snapshot.settled()
		for _, k := range found {
			switch k {
			case jobFailing:
				snapshot.fail("etcd", errors.New("no member answers"))
			case "record-lag":
				held.backup.Recording, held.backup.Through = true, c.now.Add(-time.Hour)
			case health.HistoryBreak:
				held.backup.Breaks = []string{"another history"}
			default:
				members = append(members, health.Finding{Kind: k, Severity: health.Critical, Next: hint.Plain("steward recover")})
			}
		}
		s.storeAnswered(held)
		s.keepHealth(true).recordSurvey(wellView(c.now), members, nil)
		s.shown.setPlan(p)
		c.options.Host = fmt.Sprint("m", i+1)
		c.notifiers[i].Round(c.t.Context(), c.options, s.observation(c.options.Host, c.now))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	news := strings.Join(c.inbox, "\n")
	c.inbox = nil
	return news
}

// TestPlannedOutages draws a plan with outages and restarts of daemons, which then ends in one of four ways.
func TestPlannedOutages(t *testing.T) {
	kinds := []string{restore.Kind, restore.Kind, "member-upgrade", "member-replace", "tls-enable"}
	effects := []health.Kind{
		health.NoAnswer, health.QuorumLost, health.NoLeader, health.SplitBrain, health.ClusterChanged,
		health.HistoryBreak, "record-lag", jobFailing,
	}
	for seed := range lab.Rounds(40) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			random, c := rand.New(rand.NewPCG(seed, 96)), newOnCall(t)
			kind, sent := kinds[random.IntN(len(kinds))], ""
			for range 2 + random.IntN(4) {
				found := slices.DeleteFunc(slices.Clone(effects),
					func(health.Kind) bool { return random.IntN(2) == 0 })
				p := planAt(kind, c.now)
				for range 2 + random.IntN(6) {
					if sent += c.round(p, found...); random.IntN(8) == 0 {
						c.restart(random.IntN(3))
					}
				}
				sent += c.round(p)
			}
			n := strings.Count(sent, "reported by")
			if n > 1 || n == 0 && kind == restore.Kind ||
				n == 1 && (!strings.HasPrefix(sent, "INFO") || !strings.Contains(sent, "m2 has begun")) {
				t.Fatalf("while %s ran:\n%s", kind, sent)
			}

			p, within := planAt(kind, c.now), 2*time.Minute
			switch seed % 4 {
			case 0:
				p.Phase = plan.Done
				sent = c.round(p, effects...) + c.round(p, effects...)
				for i := range 60 {
					if sent += c.round(p); i == 5 { // a restart of etcd does not add to the planned outage
						sent += c.round(p, health.NoAnswer)
					}
				}
				if n+strings.Count(sent, "reported by") > 1 || sent != "" && !strings.HasPrefix(sent, "INFO") {
					t.Errorf("after the end:\n%s", sent)
				}
				return
			case 1:
				p.Parties[0].Stopped = c.now
			case 2:
				within = 17 * time.Minute
			case 3:
				within = 32 * time.Minute
			}
			began := c.now
			for sent = ""; !strings.Contains(sent, "CRITICAL no-answer"); sent += c.round(p, health.NoAnswer) {
				if c.now.Sub(began) >= within {
					t.Fatalf("no page within %s:\n%s", within, sent)
				}
				if seed%4 == 3 { // a writer to the store keeps the plan young
					p = planAt(kind, c.now)
				}
			}
			if strings.Contains(sent, "steward recover") || strings.Count(sent, "CRITICAL no-answer") != 1 ||
				!strings.Contains(sent, "next: steward plan status "+p.ID) {
				t.Errorf("the page is:\n%s", sent)
			}
		})
	}
}

func TestWhatAPlanDoesNotHold(t *testing.T) {
	s := newSpeaker(t)
	p := planAt(restore.Kind, time.Now())
	s.shown.setPlan(p)
	const toPlan = " > steward plan status restore-1"
	s.hold(func(b *health.Backup) { b.Newest = b.Newest.Add(-2 * time.Hour) })
	s.expect("CRITICAL backup-old/ > steward health", "INFO plan-running/restore-1"+toPlan)

	s.hold(func(*health.Backup) {})
	p.Parties[0].Steps[0].Error = "the members differ" // etcd answers, and the API servers stay stopped
	s.expect("CRITICAL plan-open/restore-1" + toPlan)
	p.Parties[0].Late = true
	s.expect("INFO plan-running/restore-1" + toPlan)
	p.MadeBy = "see https://example.org"
	if text := s.intent(time.Now()).describe(); strings.Contains(text, "example") {
		t.Errorf("a writer to the store has chosen the text %q", text)
	}

	s.survey(0)
	p.Phase = plan.Abandoned
	s.expect("CRITICAL no-answer/" + toRecover)
	for _, age := range []time.Duration{time.Hour, -time.Hour} {
		s.shown.setPlan(planAt("member-add", time.Now().Add(-age)))
		all := s.observation("m1", time.Now()).Problems
		if p := all[len(all)-1]; p.Held || " > "+p.Next != toRecover {
			t.Errorf("a plan of age %s gives %+v", age, p)
		}
	}
}

// TestSurvivorIsStopped: a recovery stops the last member before it has a plan.
func TestSurvivorIsStopped(t *testing.T) {
	c := newOnCall(t)
	lasting := func(found ...health.Kind) (sent string) {
		for range 6 {
			sent += c.round(nil, found...)
		}
		return sent
	}
	if sent := lasting(health.QuorumLost); !strings.HasPrefix(sent, "CRITICAL etcd main: quorum-lost") {
		t.Fatalf("got %q", sent)
	}
	if sent := lasting(health.NoAnswer); sent != "" {
		t.Errorf("the same outage has paged again:\n%s", sent)
	}
	lasting()
	if sent := lasting(health.NoAnswer); !strings.Contains(sent, "CRITICAL no-answer") {
		t.Errorf("a new outage has sent %q", sent)
	}
}
