package coord_test

import (
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/repotest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestAuditLog checks the order, the bound, and the verdict on each kind of entry.
func TestAuditLog(t *testing.T) {
	m1, m2, stranger := repotest.NewHost(t, "m1"), repotest.NewHost(t, "m2"), repotest.NewHost(t, "x")
	r, err := repo.Open(t.Context(), repotest.StoreOf(t), "main")
	must(t, err)
	docs, now := r.Trusting(m1.Policy(m2)).Documents(), time.Now()
	cases := []struct {
		by           *trust.Signer
		ago          time.Duration
		from, to     string // changed afterwards
		state        trust.State
		problem      string
		withoutEntry bool
	}{
		{by: m1.Signer, state: trust.Trusted},
		{state: trust.Unsigned},
		{by: stranger.Signer, state: trust.Unknown},
		{by: m2.Signer, state: trust.Trusted, problem: "signed by m2 in the name of m1"},
		{by: m1.Signer, from: `"exit": 4`, to: `"exit": 0`, state: trust.Forged, problem: "forged"},
		{from: `"root"`, to: `"\u001b[2J"`, problem: "damaged", withoutEntry: true},
		{from: "audit/1", to: "audit/2", problem: "newer format", withoutEntry: true},
		{by: m1.Signer, ago: time.Hour, state: trust.Trusted, problem: "but stored"},
	}
	for i, c := range cases {
		e := coord.AuditEntry{
			Started: now, Host: "m1", User: "root", SudoUser: "eve\n\x1b",
			Command: "defrag", Exit: 4, Steward: "1",
		}
		must(t, coord.AppendAudit(t.Context(), docs, e, now.Add(-c.ago-time.Duration(i)*time.Second), c.by))
		if key := repotest.KeysOf(t, r.Store())[0]; c.from != "" {
			doc := repotest.GetRaw(t, r.Store(), key)
			repotest.PutRaw(t, r.Store(), key, repotest.Reseal(t, doc, c.from, c.to))
		}
	}
	repotest.PutRaw(t, r.Store(), "audit/readme", nil)
	log, err := coord.ReadAudit(t.Context(), docs, 100)
	must(t, err)
	if len(log.Records) != len(cases) || log.Strange != 1 || log.Records[0].Entry.SudoUser != "eve??" {
		t.Fatalf("%+v", log)
	}
	for i, c := range cases {
		got := log.Records[i]
		if got.Signed.State != c.state || !strings.Contains(got.Problem, c.problem) ||
			(got.Problem == "") != (c.problem == "") || (got.Entry == nil) != c.withoutEntry {
			t.Errorf("entry %d: %+v, want %s and %q", i, got, c.state, c.problem)
		}
	}
	few, err := coord.ReadAudit(t.Context(), docs, 2)
	must(t, err)
	if len(few.Records) != 2 || few.Older != len(cases)-2 || few.Records[1].Key != log.Records[1].Key {
		t.Errorf("the newest two: %+v", few)
	}
}
