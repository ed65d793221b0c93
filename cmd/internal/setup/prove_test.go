package setup

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/daemon/status"
	"etcd-steward/cmd/internal/health"
)

// scriptedMaster records what a proof makes it do. The tests of setup on machines have the real one.
type scriptedMaster struct {
	newest   object.Manifest
	jobError string
	kitError error
	did      string
}

func (m *scriptedMaster) Daemon(context.Context) *status.Cluster {
	return &status.Cluster{
		Jobs: []status.Job{{Name: "snapshot", Error: m.jobError}},
		View: &status.View{Members: []status.Member{{Answers: true}}},
	}
}

func (m *scriptedMaster) NewestBackup(context.Context) (*object.Manifest, error) {
	return &m.newest, nil
}

func (m *scriptedMaster) TakeBackup(context.Context) (*object.Manifest, error) {
	m.did += "backup"
	return &m.newest, nil
}

func (m *scriptedMaster) AddKit(context.Context)         { m.did += "kit" }
func (m *scriptedMaster) StoreKit(context.Context) error { return m.kitError }
func (m *scriptedMaster) Note(string, ...any)            {}

// newProof returns a proof for which the daemon has just taken a backup.
func newProof(t *testing.T, e *Enrollment) (*Proof, *scriptedMaster) {
	m := &scriptedMaster{newest: object.Manifest{ID: "01ARZ3NDEKTSV4RRFFQ69G5FAV"}}
	m.newest.Source.Host, m.newest.Object.Recipients = e.Host, []string{recipient}
	e.Before.Clusters[0].Kit.CAKeys = true
	return &Proof{
		Master: m, Config: e.Before, Repo: repoOf(t, e), Enrollment: e,
		Changed: true, Began: m.newest.ID.Time(),
	}, m
}

func TestProof(t *testing.T) {
	for name, c := range map[string]struct {
		edit         func(*Proof, *scriptedMaster)
		did, problem string
	}{
		"fresh backup":     {func(*Proof, *scriptedMaster) {}, "kit", ""},
		"no change":        {func(p *Proof, _ *scriptedMaster) { p.Changed = false }, "", ""},
		"older backup":     {func(p *Proof, _ *scriptedMaster) { p.Began = p.Began.Add(time.Hour) }, "backup", ""},
		"other host":       {func(_ *Proof, m *scriptedMaster) { m.newest.Source.Host = "m2" }, "backup", ""},
		"other recipients": {func(_ *Proof, m *scriptedMaster) { m.newest.Object.Recipients = nil }, "backup", ""},
		"failing daemon":   {func(_ *Proof, m *scriptedMaster) { m.jobError = "denied" }, "", "does not work: denied"},
		"failing kit":      {func(_ *Proof, m *scriptedMaster) { m.kitError = errors.New("full") }, "kit", "CA keys"},
	} {
		t.Run(name, func(t *testing.T) {
			e := newMachine(t, "m1", t.TempDir())
			must(t, lead(t, e, LeadOptions{}))
			code := *e.code
			p, m := newProof(t, e)
			c.edit(p, m)
			_, shown, err := p.Run(t.Context())
			if m.did != c.did {
				t.Errorf("did %q, want %q", m.did, c.did)
			}
			if c.problem == "" {
				if err != nil || shown != code.Reveal() {
					t.Fatalf("code %q: %v", shown, err)
				}
				wantRoster(t, p.Repo, code, "m1")
				return
			}
			if err == nil || !strings.Contains(err.Error(), c.problem) {
				t.Errorf("got %v, want %q", err, c.problem)
			}
			_, err = coord.ReadRoster(t.Context(), p.Repo.Documents(), code.Signer().Key())
			if !errors.Is(err, coord.ErrNoRoster) {
				t.Errorf("a roster is stored whose code was never shown: %v", err)
			}
		})
	}
}

func TestProofJoinsBeforeWaiting(t *testing.T) {
	dir := t.TempDir()
	m1, m2 := newMachine(t, "m1", dir), newMachine(t, "m2", dir)
	must(t, lead(t, m1, LeadOptions{}))
	code := publishNewCode(t, m1)
	must(t, m2.Join(t.Context(), repoOf(t, m2), code))
	p, m := newProof(t, m2)
	m.jobError = "denied"
	if _, _, err := p.Run(t.Context()); err == nil {
		t.Error("proven with a failing daemon")
	}
	wantRoster(t, p.Repo, code, "m1 m2")
}

// TestPatience: only a snapshot that is due may take long, in whatever words the daemon says so.
func TestPatience(t *testing.T) {
	for _, c := range []struct {
		kind health.Kind
		job  string
		want time.Duration
	}{
		{health.BackupMissing, "snapshot", firstBackupLimit},
		{health.BackupStale, "snapshot", firstBackupLimit},
		{health.BackupMissing, "verify", readyLimit},
		{health.BackupDamaged, "snapshot", readyLimit},
	} {
		report := &status.Cluster{
			NotReady: []string{"other words"}, Findings: []health.Finding{{Kind: c.kind}},
			Jobs: []status.Job{{Name: c.job}},
		}
		_, got := whyNotReady(report, &config.Cluster{})
		if got != c.want {
			t.Errorf("%s with the job %s may last %v, want %v", c.kind, c.job, got, c.want)
		}
	}
}
