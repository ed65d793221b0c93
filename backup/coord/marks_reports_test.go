package coord_test

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/repotest"
)

func trusting(t *testing.T, st store.Store, p *trust.Policy) *repo.Repo {
	t.Helper()
	r, err := repo.Open(t.Context(), st, "main")
	if err != nil {
		t.Fatal(err)
	}
	return r.Trusting(p)
}

func drillAt(host string, ago time.Duration, problem string) coord.Drill {
	at := time.Now().Add(-ago)
	return coord.Drill{
		At: at, Host: host, OK: problem == "", Problem: problem, Seconds: 2,
		Snapshot: object.NewSnapshotID(at), Phases: []coord.DrillPhase{{Name: "fetch", Seconds: 1}},
	}
}

func putDrills(t *testing.T, r *repo.Repo, all ...coord.Drill) {
	t.Helper()
	for _, d := range all {
		if err := r.Marks().PutDrill(t.Context(), d); err != nil {
			t.Fatal(err)
		}
	}
}

func wantDrills(t *testing.T, r *repo.Repo, want string) {
	t.Helper()
	all, err := r.Marks().Drills(t.Context())
	var got []string
	for _, d := range all {
		got = append(got, d.Host+":"+d.Problem)
	}
	if strings.Join(got, " ") != want || err != nil {
		t.Errorf("drills %q, %v; want %q", got, err, want)
	}
}

func drillsKey(h repotest.Host) string {
	id := h.Pin().Key.ID()
	return "coordination/drills/" + hex.EncodeToString(id[:]) + ".json"
}

// TestDrillHistory checks the order and the bounds. Failures do not displace the last success.
func TestDrillHistory(t *testing.T) {
	r := trusting(t, repotest.StoreOf(t), nil)
	putDrills(t, r, drillAt("a", 99*time.Hour, ""))
	for i := 35; i > 0; i-- {
		putDrills(t, r, drillAt("a", time.Duration(i)*time.Hour, "\x1b[2J"+strings.Repeat("é", 999)))
	}
	all, err := r.Marks().Drills(t.Context())
	if _, proven := coord.LastProvenDrill(all); err != nil || len(all) != 30 || !proven {
		t.Fatalf("%d drills, proven %t, %v", len(all), proven, err)
	}
	if d := all[0]; time.Since(d.At) > 90*time.Minute || len(d.Problem) > 400 || d.Problem[0] != ' ' {
		t.Errorf("the first is %+v", d)
	}
	if err := r.Marks().PutDrill(t.Context(), drillAt("../x", 0, "")); err == nil {
		t.Error("PutDrill accepts a path as the host name")
	}
}

// TestForgedDrills checks which reports count, and that a host does not sign a forgery in its own document.
func TestForgedDrills(t *testing.T) {
	st := repotest.StoreOf(t)
	m1, m2, evil := repotest.NewHost(t, "m1"), repotest.NewHost(t, "m2"), repotest.NewHost(t, "evil")
	reader := trusting(t, st, repotest.NewHost(t, "here").Policy(m1, m2))
	as1, as2 := trusting(t, st, m1.Policy()), trusting(t, st, m2.Policy())
	putDrills(t, as1, drillAt("m1", 3*time.Hour, "bad"), drillAt("m1", -48*time.Hour, ""))
	putDrills(t, as2, drillAt("m1", 2*time.Hour, "")) // in the name of another host
	putDrills(t, trusting(t, st, evil.Policy()), drillAt("m1", 0, ""))
	for i := range 40 {
		repotest.PutRaw(t, st, fmt.Sprintf("main/coordination/drills/%016x.json", i), []byte("{}"))
	}
	wantDrills(t, reader, "m2: m1:bad")

	key, body := drillsKey(m1), map[string]any{"reports": []coord.Drill{drillAt("m1", time.Hour, "")}}
	unsigned, _ := object.Seal("drills", 1, body)
	byOther, _ := as2.Documents().Seal(key, "drills", 1, body)
	changed := bytes.Replace(repotest.GetRaw(t, st, "main/"+key), []byte(`"bad"`), []byte(`"odd"`), 1)
	for _, doc := range [][]byte{unsigned, byOther, repotest.FixChecksum(changed)} {
		if _, err := as1.Documents().Write(t.Context(), key, doc, store.PutOptions{}); err != nil {
			t.Fatal(err)
		}
		wantDrills(t, reader, "m2:")
		putDrills(t, as1, drillAt("m1", 0, "new"))
		wantDrills(t, reader, "m1:new m2:")
	}

	strict := repotest.NewHost(t, "here").Policy(m1)
	strict.Ring.Add(m2.Pin(), trust.Verifier)
	wantDrills(t, trusting(t, st, strict), "m2:")
}

// TestStandingFailure checks that only a later success with the same point or a newer one ends a failure.
func TestStandingFailure(t *testing.T) {
	older, bad, newer := drillAt("a", 2*time.Hour, ""), drillAt("a", time.Hour, "bad"), drillAt("a", 0, "")
	older.Named, newer.Named, bad.Revision = true, true, 150
	unlocated := coord.Drill{At: bad.At}
	upTo := func(rev object.Revision, named bool) coord.Drill {
		return coord.Drill{OK: true, Snapshot: bad.Snapshot, Revision: rev, Named: named}
	}
	for i, c := range []struct {
		drills []coord.Drill
		stands bool
	}{
		{nil, false},
		{[]coord.Drill{bad, newer}, true},
		{[]coord.Drill{older, bad}, true},
		{[]coord.Drill{older, newer, bad}, false},
		{[]coord.Drill{upTo(149, true), bad}, true},
		{[]coord.Drill{upTo(150, true), bad}, false},
		{[]coord.Drill{older, unlocated}, true},
		{[]coord.Drill{upTo(149, true), unlocated}, true},
		{[]coord.Drill{upTo(150, false), unlocated}, false},
		{[]coord.Drill{newer, unlocated}, false},
	} {
		if _, stands := coord.StandingDrillFailure(c.drills); stands != c.stands {
			t.Errorf("case %d: stands %t", i, stands)
		}
	}
}
