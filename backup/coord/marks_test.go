package coord_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/repotest"
)

// verifierPolicy signs as h, and trusts the backups of the hosts and the verifications of one verifier.
func verifierPolicy(h, verifier repotest.Host, hosts ...repotest.Host) *trust.Policy {
	p := h.Policy(hosts...)
	p.Ring.Add(verifier.Pin(), trust.Verifier)
	return p
}

// TestForgedVerification checks that neither write access to the store nor a master's key is enough to mark
// a backup as verified. The verifier's own check remains valid, and forgeries are reported.
func TestForgedVerification(t *testing.T) {
	st := repotest.StoreOf(t)
	master, verifier, evil := repotest.NewHost(t, "m1"), repotest.NewHost(t, "check1"),
		repotest.NewHost(t, "check1")
	id := object.NewSnapshotID(repotest.Day)
	claim := coord.Verification{
		ID: id, Level: coord.LevelDatabase, OK: true, At: repotest.Day,
		Host: "check1", Seconds: 0.25,
	}
	put := func(as *trust.Policy, v coord.Verification) {
		t.Helper()
		if err := openAs(t, st, "main", as).Marks().PutVerification(t.Context(), v); err != nil {
			t.Fatal(err)
		}
	}
	for who, as := range map[string]*trust.Policy{
		"no key": nil, "an unknown key": evil.Policy(),
		"a master": master.Policy(),
	} {
		put(as, claim)
		reader := openAs(t, st, "main", verifierPolicy(repotest.NewHost(t, "here"), verifier, master))
		if v, ok, err := reader.Marks().Verification(t.Context(), id); ok || err != nil || v.Proves() {
			t.Errorf("signed with %s: %+v, %t, %v, want no verification", who, v, ok, err)
		}
		if got := reader.Documents().Ignored(); len(got) != 1 || got[0].Key != coord.VerifiedKey(id) {
			t.Errorf("signed with %s: reported %+v", who, got)
		}
	}
	real := claim
	real.Level, real.At = coord.LevelDeep, repotest.Day.Add(time.Hour)
	put(verifier.Policy(), real)
	put(master.Policy(), claim) // writes the same document again
	reader := openAs(t, st, "main", verifierPolicy(repotest.NewHost(t, "here"), verifier, master))
	v, ok, err := reader.Marks().Verification(t.Context(), id)
	if err != nil || !ok || v.Level != coord.LevelDeep || v.Signed == nil || v.Signed.Host != "check1" ||
		!v.Proves() {
		t.Errorf("the verifier's check beside forged ones: %+v, %t, %v", v, ok, err)
	}

	// A signed check that is changed, or moved to another backup, is forged.
	doc, err := reader.Documents().Read(t.Context(), coord.VerifiedKey(id))
	if err != nil {
		t.Fatal(err)
	}
	repotest.PutRaw(t, st, "main/"+coord.VerifiedKey(id),
		repotest.Reseal(t, doc, repotest.Day.Add(time.Hour).UTC().Format(time.RFC3339),
			"2030-01-01T00:00:00Z"))
	if v, ok, err := reader.Marks().Verification(t.Context(), id); ok || err != nil {
		t.Errorf("with another date: %+v, %v", v, err)
	}
	other := object.NewSnapshotID(repotest.Day.Add(time.Minute))
	for strings.Contains(string(doc), string(id)) {
		doc = repotest.Reseal(t, doc, string(id), string(other))
	}
	repotest.PutRaw(t, st, "main/"+coord.VerifiedKey(other), doc)
	if v, ok, err := reader.Marks().Verification(t.Context(), other); ok || err != nil {
		t.Errorf("moved to another backup: %+v, %v", v, err)
	}

	// Without pinned verifiers, the hosts' checks count, and without any pin, all that are not forged.
	if _, ok, err := openAs(t, st, "main", repotest.NewHost(t, "here").Policy(master)).Marks().Verification(
		t.Context(),
		id); !ok || err != nil {
		t.Errorf("without a pinned verifier: %t, %v, want the master's check", ok, err)
	}
	put(nil, coord.Verification{ID: other, Level: coord.LevelBytes, OK: true, At: repotest.Day, Host: "h"})
	if _, ok, err := openAs(t, st, "main", repotest.NewHost(t, "here").Policy()).Marks().Verification(
		t.Context(),
		other); !ok || err != nil {
		t.Errorf("without any pin: %t, %v, want the unsigned check", ok, err)
	}
}

// TestForgedRanges checks that only verified ranges of a verifier count. Each host has its own document, so
// it cannot remove the results of others.
func TestForgedRanges(t *testing.T) {
	st := repotest.StoreOf(t)
	master, verifier := repotest.NewHost(t, "m1"), repotest.NewHost(t, "check1")
	line := object.Timeline{Cluster: repotest.ClusterA, Cut: 1}
	put := func(as *trust.Policy, first, last object.Revision, ok bool, at time.Time) {
		t.Helper()
		v := coord.VerifiedRange{
			First: first, Last: last, Level: coord.LevelContent, OK: ok, At: at,
			Host: "check1",
		}
		if !ok {
			v.Problem = "damaged"
		}
		if err := openAs(t, st, "main", as).Marks().PutVerifiedRanges(t.Context(), line, 1,
			[]coord.VerifiedRange{v}); err != nil {
			t.Fatal(err)
		}
	}
	ranges := func(p *trust.Policy) (all []string) {
		t.Helper()
		got, err := openAs(t, st, "main", p).Marks().VerifiedRanges(t.Context(), line)
		if err != nil {
			t.Fatal(err)
		}
		for _, v := range got {
			all = append(all, strings.TrimSpace(v.First.Hex()[12:]+"-"+v.Last.Hex()[12:]+" "+v.Problem))
		}
		return all
	}
	put(verifier.Policy(), 1, 9, false, repotest.Day)
	put(master.Policy(), 1, 20, true, repotest.Day.Add(time.Hour))
	put(nil, 1, 30, true, repotest.Day.Add(2*time.Hour))
	reader := repotest.NewHost(t, "here")
	if got, want := ranges(verifierPolicy(reader, verifier, master)),
		[]string{"0001-0009 damaged"}; !cmp.Equal(got, want) {
		t.Errorf("with a pinned verifier: %v, want %v", got, want)
	}
	if got, want := ranges(reader.Policy(master)), []string{"0001-0014"}; !cmp.Equal(got, want) {
		t.Errorf("with a pinned master: %v, want %v", got, want)
	}
	if got, want := ranges(reader.Policy()), []string{"0001-001e"}; !cmp.Equal(got, want) {
		t.Errorf("without pins, the last check counts: %v, want %v", got, want)
	}
}

// TestForgedMarks checks that a recorder's mark, the record of a restore, a daemon's report and a prune plan
// have no effect without a pinned key. A cluster that an unknown machine has restored can still continue its
// backups.
func TestForgedMarks(t *testing.T) {
	st := repotest.StoreOf(t)
	m1, evil := repotest.NewHost(t, "m1"), repotest.NewHost(t, "m1")
	line := object.Timeline{Cluster: repotest.ClusterA, Cut: 1}
	write := func(as *trust.Policy) {
		t.Helper()
		r := openAs(t, st, "main", as)
		removal := retention.RemovalOf(repo.Entry{
			Timeline: line, Revision: 5, ID: object.NewSnapshotID(repotest.Day),
			Data: store.Info{Key: object.DataKey(line, 5, object.NewSnapshotID(repotest.Day), false)},
		}, "x")
		plan := retention.PrunePlansOf(r).New(repotest.Day, "m1", "forged", []retention.Removal{removal}, nil)
		plan.Remove[0].Keys = []string{object.DataKey(line, 5, plan.Remove[0].ID, false)}
		for _, err := range []error{
			r.Marks().PutRecorded(t.Context(), coord.Recorded{
				Timeline: line, Highest: 900, Through: 900, Time: time.Now(),
				Ended: "forged", Host: "m1",
			}),
			r.AddSuccessor(t.Context(), repo.Successor{
				ClusterID: repotest.ClusterB, From: object.NewSnapshotID(repotest.Day), Revision: 5,
				NewRevision: 1 << 40, Restored: repotest.Day, Host: "m1",
			}),
			r.Marks().PutDaemon(t.Context(), coord.Daemon{
				Host: "m1", At: repotest.Day,
				Failing: []coord.FailingJob{{
					Job: "snapshot", Since: repotest.Day, Reason: "forged",
					Error: "x",
				}},
			}),
			retention.PrunePlansOf(r).Put(t.Context(), plan),
		} {
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	read := func(p *trust.Policy) (found []string, ignored int) {
		t.Helper()
		r := openAs(t, st, "main", p)
		_, recorded, err1 := r.Marks().Recorded(t.Context(), line)
		restored, _, _, err2 := r.Successors(t.Context())
		daemons, err3 := r.Marks().Daemons(t.Context())
		plans, err4 := retention.PrunePlansOf(r).Unfinished(t.Context())
		if err := errors.Join(err1, err2, err3, err4); err != nil {
			t.Fatal(err)
		}
		for what, there := range map[string]bool{
			"recorded": recorded, "restored": len(restored) > 0, "daemons": len(daemons) > 0,
			"plans": len(plans) > 0,
		} {
			if there {
				found = append(found, what)
			}
		}
		return found, len(r.Documents().Ignored())
	}
	here := repotest.NewHost(t, "here")
	for who, as := range map[string]*trust.Policy{"nobody": nil, "an unknown key": evil.Policy()} {
		write(as)
		if found, ignored := read(here.Policy(m1)); len(found) != 0 || ignored < 4 {
			t.Errorf("signed by %s: %v count, %d are reported; want none and all", who, found, ignored)
		}
		if found, _ := read(here.Policy()); len(found) != 4 {
			t.Errorf("signed by %s, without pins: only %v count", who, found)
		}
		if as != nil {
			break
		}
		for _, dir := range []string{"coordination", "successors", "plans"} { // as many documents as before
			for info, err := range st.List(t.Context(), "main/"+dir+"/", "") {
				if err != nil {
					t.Fatal(err)
				}
				if err := st.Delete(t.Context(), info.Key); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	r := openAs(t, st, "main", here.Policy(m1))
	old := object.Timeline{Cluster: repotest.ClusterA, Cut: 2}
	if err := openAs(t, st, "main", m1.Policy()).Marks().PutRecorded(t.Context(),
		coord.Recorded{Timeline: old, Highest: 7, Host: "m1"}); err != nil {
		t.Fatal(err)
	}
	if err := openAs(t, st, "main", evil.Policy()).Marks().PutRecorded(t.Context(),
		coord.Recorded{Timeline: line, Highest: 9, Host: "m1"}); err != nil {
		t.Fatal(err)
	}
	if rec, ok, err := r.Marks().LatestRecorded(t.Context()); !ok || err != nil || rec.Timeline != old {
		t.Errorf("LatestRecorded with a newer forged mark: %+v, %t, %v", rec, ok, err)
	}
	if err := r.Admit(t.Context(), repotest.ClusterA, repotest.Day); err != nil {
		t.Fatal(err)
	}
	if err := r.Admit(t.Context(), repotest.ClusterB, repotest.Day); err != nil {
		t.Errorf("a cluster that an unknown machine restored: %v", err)
	}
}

// TestMarksInOwnName checks that a trusted host cannot report in the name of another one.
func TestMarksInOwnName(t *testing.T) {
	st := repotest.StoreOf(t)
	m1, m3 := repotest.NewHost(t, "m1"), repotest.NewHost(t, "m3")
	line := object.Timeline{Cluster: repotest.ClusterA, Cut: 1}
	evil := openAs(t, st, "main", m3.Policy())
	err := errors.Join(
		evil.Marks().PutRecorded(t.Context(), coord.Recorded{
			Timeline: line, Highest: 9, Time: time.Now(),
			Host: "m1",
		}),
		evil.Marks().PutDaemon(t.Context(), coord.Daemon{Host: "m1", At: repotest.Day}),
		evil.Marks().PutDaemon(t.Context(), coord.Daemon{Host: "m3.example", At: repotest.Day}),
	)
	if err != nil {
		t.Fatal(err)
	}
	r := openAs(t, st, "main", repotest.NewHost(t, "here").Policy(m1, m3))
	if rec, ok, err := r.Marks().Recorded(t.Context(), line); err != nil || !ok || rec.Host != "m3" {
		t.Errorf("the mark is of %q, %t, %v", rec.Host, ok, err)
	}
	all, err := r.Marks().Daemons(t.Context())
	if err != nil || len(all) != 1 || all[0].Host != "m3.example" {
		t.Errorf("reports %v, %v", all, err)
	}
	if ignored := r.Documents().Ignored(); len(ignored) != 1 || ignored[0].Signed.String() != "forged m3" {
		t.Errorf("ignored %v", ignored)
	}
}

// TestPodUnderNodeName reads a pod's report on its node. They share a host name, and only the pod is pinned.
func TestPodUnderNodeName(t *testing.T) {
	st, pod := repotest.StoreOf(t), repotest.NewHost(t, "backup")
	report := coord.DaemonFindings{Host: "m1", At: repotest.Day}
	if err := openAs(t, st, "main", pod.Policy()).Marks().PutFindings(t.Context(), report); err != nil {
		t.Fatal(err)
	}
	r := openAs(t, st, "main", repotest.NewHost(t, "m1").Policy(pod))
	if all, _, err := r.Marks().Findings(t.Context()); err != nil || len(all) != 1 {
		t.Errorf("reports %v, %v; ignored %v", all, err, r.Documents().Ignored())
	}
}

func openAs(t testing.TB, st store.Store, cluster string, p *trust.Policy) *repo.Repo {
	t.Helper()
	r, err := repo.Open(t.Context(), st, cluster)
	if err != nil {
		t.Fatal(err)
	}
	return r.Trusting(p)
}

// TestMisreadManifest checks which failures of a program without signatures count before keys are pinned.
func TestMisreadManifest(t *testing.T) {
	st, host := repotest.StoreOf(t), repotest.NewHost(t, "m1")
	for problem, want := range map[string]bool{
		`document is damaged: json: unknown field "signature"`: false,
		`document is damaged: json: unknown field "members"`:   false,
		"written in a newer format than this program knows":    false,
		"document is damaged: its checksum does not match":     true,
	} {
		v := coord.Verification{
			ID: object.NewSnapshotID(repotest.Day), Level: coord.LevelBytes, At: repotest.Day,
			Problem: problem,
		}
		if err := openAs(t, st, "main", nil).Marks().PutVerification(t.Context(), v); err != nil {
			t.Fatal(err)
		}
		_, counts, err := openAs(t, st, "main", host.Policy()).Marks().Verification(t.Context(), v.ID)
		if err != nil || counts != want {
			t.Errorf("%s: counts is %t, %v", problem, counts, err)
		}
	}
}
