package notify

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode/utf8"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/repotest"
)

var (
	noQuorum = Problem{Kind: "quorum-lost", Text: "1 of 3 voters answers", Next: "steward health"}
	noSpace  = Problem{Kind: "alarm-nospace", Subject: "m2", Text: "the database is full"}
	chat     = Target{name: "chat"}
	mail     = Target{name: "mail"}
)

const (
	lost  = "CRITICAL etcd main: quorum-lost"
	found = "RESOLVED etcd main: quorum-lost"
)

// masters are three notifiers with signing keys and one store. The test sets their clock.
type masters struct {
	t     *testing.T
	now   time.Time
	store store.Store
	all   []*master

	mu    sync.Mutex
	inbox map[Target][]string
}

type master struct {
	*Notifier
	Options
	sees                 []Problem
	dead, offline, blind bool
	unreachable          []Target
}

func newMasters(t *testing.T) *masters {
	t.Parallel()
	c := &masters{t: t, now: time.Now(), store: repotest.StoreOf(t), inbox: map[Target][]string{}}
	hosts := []repotest.Host{repotest.NewHost(t, "m1"), repotest.NewHost(t, "m2"), repotest.NewHost(t, "m3")}
	for _, h := range hosts {
		m := &master{Options: Options{
			Cluster: "main", Host: h.Pin().Host, Targets: []Target{chat}, After: time.Minute,
			Documents: c.documents(h.Policy(hosts...)), Log: slog.New(slog.DiscardHandler),
		}}
		c.start(m, filepath.Join(t.TempDir(), "notify", "main.json"))
		c.all = append(c.all, m)
	}
	return c
}

func (c *masters) documents(p *trust.Policy) *object.Documents {
	r, err := repo.Open(c.t.Context(), c.store, "main")
	if err != nil {
		c.t.Fatal(err)
	}
	return r.Trusting(p).Documents()
}

// start starts or restarts a master's notifier.
func (c *masters) start(m *master, file string) {
	m.Notifier = New(file)
	m.deliver = func(_ context.Context, to Target, message string) error {
		if slices.Contains(m.unreachable, to) {
			return errors.New("connection refused")
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.inbox[to] = append(c.inbox[to], message)
		return nil
	}
}

func (c *masters) see(problems ...Problem) {
	for _, m := range c.all {
		m.sees = problems
	}
}

// pass lets minutes pass. All masters run their rounds at the same moment.
func (c *masters) pass(minutes int) {
	for range minutes {
		c.now = c.now.Add(time.Minute)
		var wg sync.WaitGroup
		for _, m := range c.all {
			o := m.Options
			if m.offline {
				o.Documents = nil
			}
			seen := Observation{At: c.now, Problems: m.sees, Unknown: func(string) bool { return m.blind }}
			if !m.dead {
				wg.Go(func() { m.Round(c.t.Context(), o, seen) })
			}
		}
		wg.Wait()
	}
}

// expect checks the subjects of the messages that a target has received since the last call.
func (c *masters) expect(to Target, want ...string) {
	c.t.Helper()
	var got []string
	for _, message := range c.inbox[to] {
		got = append(got, subject(message))
	}
	if delete(c.inbox, to); !slices.Equal(got, want) {
		c.t.Fatalf("%s received %q, want %q", to, got, want)
	}
}

func TestOneMessageForThreeMasters(t *testing.T) {
	c := newMasters(t)
	c.pass(2)
	if _, err := c.all[0].Documents.Read(t.Context(), ledgerKey); !errors.Is(err, store.NotFound) {
		t.Errorf("a healthy cluster has a ledger: %v", err)
	}
	for range 2 {
		c.see(noQuorum)
		c.pass(1)
		c.expect(chat)
		c.pass(1)
		c.expect(chat, lost)
		c.all[0].sees, c.all[1].sees = nil, nil
		c.pass(35) // longer than seenLasts
		c.expect(chat)
		c.see()
		c.pass(8)
		c.expect(chat, found)
	}
	for _, m := range c.all {
		if len(m.Problems) > 0 {
			t.Errorf("%s still tracks %v", m.Host, m.Problems)
		}
	}
}

func TestPlanIsAnnouncedAtOnce(t *testing.T) {
	c := newMasters(t)
	c.see(Problem{Kind: PlanRunning, Subject: "restore-1"})
	c.pass(1)
	c.expect(chat, "INFO etcd main: plan-running")
	c.see()
	c.pass(10)
	c.expect(chat)
}

func TestFlapping(t *testing.T) {
	c := newMasters(t)
	c.see(noSpace) // too short
	c.pass(1)
	c.see()
	c.pass(7)
	c.expect(chat)
	for range 5 {
		c.see(noQuorum)
		c.pass(1)
		c.see()
		c.pass(3)
	}
	c.expect(chat, lost)
	c.pass(4)
	c.expect(chat, found)
}

// TestRestart checks that a restart neither repeats a problem, nor ends it, nor forgets it.
func TestRestart(t *testing.T) {
	c := newMasters(t)
	c.all = c.all[:1]
	m := c.all[0]
	m.offline = true // only the file remembers
	c.see(noQuorum)
	c.pass(2)
	c.expect(chat, lost)
	c.start(m, m.file)
	c.pass(3)
	c.see()
	c.pass(1)
	c.now = c.now.Add(20 * time.Minute)
	c.start(m, m.file)
	c.pass(2)
	m.blind = true
	c.pass(10)
	c.expect(chat)
	m.blind = false
	c.pass(6)
	c.expect(chat, found)

	for _, damaged := range []string{"{", `{"problems":{"a":null}}`} {
		if err := os.WriteFile(m.file, []byte(damaged), 0o600); err != nil {
			t.Fatal(err)
		}
		c.start(m, m.file)
		c.see(noQuorum)
		c.pass(2)
		c.expect(chat, lost)
	}
}

func TestMasterDies(t *testing.T) {
	c := newMasters(t)
	c.see(noQuorum)
	c.pass(2)
	c.all[0].dead = true
	c.see()
	c.pass(33)
	c.expect(chat, lost, found)

	c.all[1].sees = []Problem{noQuorum} // and the only one that sees it dies
	c.pass(2)
	c.all[1].dead = true
	c.now = c.now.Add(time.Hour)
	c.see(noQuorum)
	c.pass(2)
	c.expect(chat, lost, lost)
}

// TestSenderDies checks that the claim of a daemon expires.
func TestSenderDies(t *testing.T) {
	c := newMasters(t)
	m := c.all[0]
	m.dead = true
	m.Ledger = ledger{}
	at := c.now.Add(time.Minute)
	m.updateLedger(t.Context(), m.Options, at, func(l ledger) {
		l.claimNews(map[string]*tracked{noQuorum.identifier(): {Phase: firm}}, m.Host, at, true)
	})
	c.see(noQuorum)
	c.pass(3)
	c.expect(chat)
	c.pass(1)
	c.expect(chat, lost)
}

func TestWithoutStore(t *testing.T) {
	c := newMasters(t)
	offline := func(is bool) {
		for _, m := range c.all {
			m.offline = is
		}
	}
	offline(true)
	c.see(noQuorum)
	c.pass(40)
	c.expect(chat, lost, lost, lost)
	offline(false)
	c.pass(2)
	c.see()
	c.pass(8)
	c.expect(chat, found)

	c.see(noQuorum)
	c.pass(3) // one more round, in which the others read that the message was sent
	c.expect(chat, lost)
	offline(true)
	c.see()
	c.pass(40)
	c.expect(chat, found, found, found)
	offline(false)
	c.see(noQuorum)
	c.pass(3)
	c.expect(chat, lost)
}

// TestHostileLedger checks that a document which no trusted host has signed suppresses nothing.
func TestHostileLedger(t *testing.T) {
	c := newMasters(t)
	docs := c.documents(repotest.NewHost(t, "m1").Policy())
	forged, err := docs.Seal(ledgerKey, ledgerKind, ledgerFormat, ledgerDocument{ledger{
		noQuorum.identifier(): {Open: true, At: c.now, Seen: map[string]time.Time{"m9": c.now}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	for _, doc := range [][]byte{forged, []byte("{"), make([]byte, 2*maxLedger)} {
		if _, err := docs.Write(t.Context(), ledgerKey, doc, store.PutOptions{}); err != nil {
			t.Fatal(err)
		}
		c.see(noQuorum)
		c.pass(2)
		c.see()
		c.pass(8)
		c.expect(chat, lost, found)
	}
}

func TestFailedDelivery(t *testing.T) {
	c := newMasters(t)
	for _, m := range c.all {
		m.Targets, m.unreachable = []Target{chat, mail}, []Target{chat, mail}
	}
	m := c.all[2]
	m.dead = true
	c.see(noQuorum)
	c.pass(4)
	c.expect(chat)
	c.all[0].dead, c.all[1].dead = true, true
	m.dead, m.unreachable = false, []Target{mail}
	c.pass(4)
	c.expect(chat, lost)
	c.expect(mail)
	if !m.Failing() {
		t.Error("the failure of one target is not reported")
	}
	m.unreachable = nil
	c.pass(3)
	c.expect(chat)
	c.expect(mail, lost)
	if m.Failing() {
		t.Error("the failure is still reported")
	}
}

// TestRateLimit checks that a new problem every minute is batched, also across restarts, and none is lost.
func TestRateLimit(t *testing.T) {
	c := newMasters(t)
	c.all = c.all[:1]
	m := c.all[0]
	for i := range 20 {
		m.sees = append(m.sees, Problem{Kind: "lag", Subject: fmt.Sprint("m", i)})
		c.start(m, m.file)
		c.pass(1)
	}
	c.pass(5)
	if n := len(c.inbox[chat]); n < burst || n > burst+25/5 {
		t.Errorf("%d messages in 25 minutes", n)
	}
	for _, p := range m.sees {
		if n := strings.Count(strings.Join(c.inbox[chat], ""), "("+p.Subject+")"); n != 1 {
			t.Errorf("%s was announced %d times", p.Subject, n)
		}
	}
}

// TestMessage checks the example of the documentation, and the limits of a message.
func TestMessage(t *testing.T) {
	at := time.Date(2026, 3, 1, 3, 4, 5, 0, time.UTC)
	full := noSpace
	full.Next = "as root on a master: steward recover"
	got := compose("main", "m1", []*tracked{
		{Problem: noQuorum, Phase: gone, Since: at.Add(-time.Hour), Ended: at.Add(-4 * time.Minute)},
		{Problem: full, Phase: firm, Since: at},
	})
	page, err := os.ReadFile("../../../../docs/monitoring/README.md")
	if err != nil || !strings.Contains(string(page), got) {
		t.Errorf("docs/monitoring/README.md lacks this message (%v):\n%s", err, got)
	}
	hostile := strings.Repeat("ä\x1b[2J\n", 1000)
	p := Problem{Kind: "lag", Subject: hostile, Text: hostile, Next: hostile}
	got = compose("main", "m1", slices.Repeat([]*tracked{{Problem: p, Phase: firm}}, 100))
	if len(got) > 4096 || strings.Contains(got, "\x1b") || !utf8.ValidString(got) ||
		!strings.Contains(got, " more: ") {
		t.Errorf("%d bytes: %q", len(got), got)
	}
}
