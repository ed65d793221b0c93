package survivor

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	bolt "go.etcd.io/bbolt"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/foreign"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
	"etcd-steward/restore/survivor/salvage"
)

// ordinaryCut is the model for which the manual gives its figures.
var ordinaryCut = cutPlan{name: "writes", keys: 1000, sizes: kubernetesSizes, ordinary: true}

var otherCuts = []cutPlan{
	{name: "other requests", keys: 300, sizes: kubernetesSizes, mixed: true},
	{name: "compaction", keys: 1000, sizes: kubernetesSizes, beside: func(s *cutSite) { s.churn(30) }},
	{name: "large values", keys: 100, sizes: []int{500, 20_000, 150_000}},
	{name: "defragmentation", keys: 1000, sizes: kubernetesSizes, newFile: true, beside: func(s *cutSite) {
		_, err := s.cli.Defragment(s.t.Context(), s.c.Endpoint(0))
		must(s.t, err)
	}},
}

// A tally counts what became of cuts.
type tally struct {
	cuts, exact, panics int
	// right counts the panics after which every key is right, and worst is the most wrong keys after any cut.
	right, worst int
	// wrong counts all results with a wrong key, and unnamed those of them that name no doubt.
	wrong, unnamed int
}

// TestLostPages: whatever pages were lost, there is a result on which etcd starts. Unless it has all that was
// acknowledged, it is used only by force. The soak prints the figures of the manual.
func TestLostPages(t *testing.T) {
	t.Parallel()
	for _, plan := range append([]cutPlan{ordinaryCut}, otherCuts...) {
		sites, cuts := 1, 3
		if lab.Soaking() {
			sites, cuts = 3, 20
		}
		if lab.Soaking() && plan.ordinary {
			sites = 15
		}
		t.Run(plan.name, func(t *testing.T) {
			t.Parallel()
			rng, versions, sum := rand.New(rand.NewPCG(lab.Seed(t), 0)), lab.SoakVersions(), tally{}
			for site := range sites {
				t.Run(fmt.Sprint(site), func(t *testing.T) {
					s := newCutSite(t, rng, versions[site%len(versions)], plan)
					for i := range cuts {
						t.Run(fmt.Sprint(i), func(t *testing.T) { s.tryCut(t, &sum) })
					}
				})
			}
			t.Logf("%+v", sum)
		})
	}
}

// recoverAndBoot returns the keys that are wrong in an etcd that was restored from the result.
func (s *cutSite) recoverAndBoot(t *testing.T, o Options, want contents) (Result, []string) {
	r, err := recoverWith(t, o)
	must(t, err)
	wrong := want.differences(contentsOf(t, startRestored(t, s.version, r.File).Client(t)))
	must(t, os.Remove(r.File))
	if r.Best().Salvage == nil && len(wrong) > 0 {
		t.Errorf("it is called %s, but %d keys are wrong: %s", r.Best().state(), len(wrong), wrong[0])
	}
	return r, wrong
}

func (s *cutSite) tryCut(t *testing.T, sum *tally) {
	cut := s.cut()
	o := s.with(cut)
	if s.ordinary { // all that is lost later, etcd has overwritten when it started
		r, err := recoverWith(t, o)
		must(t, err)
		wrong := cut.acked.differences(contentsOfFile(t, r.File))
		if len(wrong) > 0 {
			t.Errorf("before etcd has started again: %q; %+v", wrong, r.Best().Salvage)
		}
		must(t, os.Remove(r.File))
	}
	up := s.restart(t)
	r, wrong := s.recoverAndBoot(t, o, cut.acked)
	o.Force = ""
	_, refusal := recoverWith(t, o)
	report := r.Best().Salvage
	if report != nil && (fail.ExitCode(refusal) != fail.Wanting || r.Complete) {
		t.Errorf("without force: %v; complete: %t", refusal, r.Complete)
	}
	if s.ordinary && len(wrong) > s.keys/50 {
		t.Errorf("%d keys are wrong: %+v", len(wrong), report)
	}
	sum.add(report, len(wrong), !up)
}

func (sum *tally) add(r *salvage.Report, wrong int, panicked bool) {
	count := func(n *int, applies bool) {
		if applies {
			*n++
		}
	}
	sum.cuts, sum.worst = sum.cuts+1, max(sum.worst, wrong)
	count(&sum.exact, r == nil)
	count(&sum.panics, panicked)
	count(&sum.right, panicked && wrong == 0)
	count(&sum.wrong, wrong > 0)
	count(&sum.unnamed, wrong > 0 && r != nil && len(r.Doubts()) == 0)
}

// TestOlderSnapshot: the log of a directory without a usable database leads from a snapshot to the last
// write.
func TestOlderSnapshot(t *testing.T) {
	t.Parallel()
	rng, plan := rand.New(rand.NewPCG(lab.Seed(t), 0)), cutPlan{keys: 100, sizes: kubernetesSizes}
	for _, version := range lab.SoakVersions() {
		s := newCutSite(t, rng, version, plan)
		o := s.with(s.last(make([]byte, 1<<16)))
		o.Force, o.From = "", append(o.From, Source{Path: s.old})
		r, err := recoverWith(t, o)
		must(t, err)
		if !r.Best().intact() || r.Missing != "" || r.Best().Base != s.old ||
			int64(r.Info.Revision) != s.revision || r.Info.HashKV != s.hash {
			t.Errorf("etcd %s: got %+v of %+v; want the hash %d", version, r.Info, r.Best(), s.hash)
		}

		// It has the same name, and similar indexes and terms. Only a salvage may use it, with a warning.
		o.From[1].Path = newCutSite(t, rng, version, plan).old
		c, _ := Examine(t.Context(), o)
		if c.Complete || len(c.Ranked[1].Unused) != 1 || !c.Ranked[1].Salvage.SnapshotUnproven {
			t.Errorf("etcd %s: the snapshot of another history gives %+v", version, c.Ranked[1])
		}
		must(t, c.Close())
	}
}

// TestHoles: a page that was lost long before the log begins is named, or filled from an older snapshot. That
// snapshot is the default, since nothing about it is uncertain.
func TestHoles(t *testing.T) {
	t.Parallel()
	s := newCutSite(t, rand.New(rand.NewPCG(lab.Seed(t), 0)), "3.6", cutPlan{keys: 200, sizes: []int{300}})
	const key = "/registry/configmaps/101"
	cut := s.last(withoutPagesOf(s.commits[len(s.commits)-1].db, key))
	o := s.with(cut)
	r, err := recoverWith(t, o)
	must(t, err)
	lost := missing(t, r.File, []string{key})
	named := r.Best().Salvage.Missing
	at := s.modified[key]
	hasKey := func(r salvage.Revisions) bool { return r.First <= at && at <= r.Last }
	if len(lost) != 1 || !slices.ContainsFunc(named, hasKey) {
		t.Errorf("lost %q, of revision %d; named are %v", lost, s.modified[key], named)
	}

	o = s.with(cut)
	o.From = append(o.From, Source{Path: s.ancient})
	r, err = recoverWith(t, o)
	must(t, err)
	wrong := cut.acked.differences(contentsOf(t, startRestored(t, "3.6", r.File).Client(t)))
	wrong = slices.DeleteFunc(wrong, func(difference string) bool {
		key, _, _ := strings.Cut(difference, " ")
		return cut.acked[key] == "" && slices.Contains(r.Best().Salvage.Unvouched.First, key)
	})
	if len(wrong) > 0 || r.Best().Salvage.FromSnapshot == 0 {
		t.Errorf("with a snapshot: %q, %+v", wrong, r.Best().Salvage)
	}

	o.Force, o.To = "", o.To+"2"
	r, err = recoverWith(t, o)
	if err != nil || r.Best().Path != s.ancient || r.Ranked[1].Salvage == nil {
		t.Errorf("without force: %v, %+v", err, r.Best())
	}
}

// withoutPagesOf zeroes every page that has a text.
func withoutPagesOf(db []byte, text string) []byte {
	db = slices.Clone(db)
	for page := range slices.Chunk(db, pageSize) {
		if bytes.Contains(page, []byte(text)) {
			clear(page)
		}
	}
	return db
}

// TestSalvagedUsers: users and leases come back. If the users are lost, the result says that anybody has
// access.
func TestSalvagedUsers(t *testing.T) {
	t.Parallel()
	plan := cutPlan{keys: 100, sizes: []int{300}, mixed: true, auth: true}
	s := newCutSite(t, rand.New(rand.NewPCG(lab.Seed(t), 0)), "3.6", plan)
	cut := s.last(slices.Clone(s.commits[len(s.commits)-1].db))
	clear(cut.db[:2*pageSize])
	r, err := recoverWith(t, s.with(cut))
	must(t, err)
	c := startRestored(t, "3.6", r.File)
	_, anonymous := c.Client(t).Get(t.Context(), "key")
	root := c.ClientAs(t, "root", lab.RootPassword)
	wrong := cut.acked.differences(contentsOf(t, root))
	if anonymous == nil || len(wrong) > 0 || r.Best().Salvage.Users != "kept" || r.Best().Salvage.GuessedLeases > 0 {
		t.Errorf("without a password: %v; wrong: %q; %+v", anonymous, wrong, r.Best().Salvage)
	}
	all, err := root.Get(t.Context(), "/app/", clientv3.WithPrefix())
	must(t, err)
	for _, kv := range all.Kvs {
		lease, err := root.TimeToLive(t.Context(), clientv3.LeaseID(kv.Lease))
		if kv.Lease != 0 && (err != nil || lease.GrantedTTL != 3000) {
			t.Errorf("the lease of %s: %+v, %v", kv.Key, lease, err)
		}
	}

	r, err = recoverWith(t, s.with(s.last(withoutPagesOf(cut.db, "authUsers"))))
	must(t, err)
	wrong = cut.acked.differences(contentsOf(t, startRestored(t, "3.6", r.File).Client(t)))
	if r.Best().Salvage.Users != "lost" || len(wrong) > 0 {
		t.Errorf("without users: wrong: %q; %+v", wrong, r.Best().Salvage)
	}
}

// TestWholeLog: a log that begins with the cluster's first write needs no database. That of a restored
// cluster also begins at index 1, and proves nothing.
func TestWholeLog(t *testing.T) {
	t.Parallel()
	for _, version := range lab.SoakVersions() {
		c := lab.StartEtcd(t, lab.EtcdOptions{Version: version, ExtraArgs: []string{"--snapshot-count=10"}})
		s := &cutSite{
			cutPlan: cutPlan{sizes: []int{300}, mixed: true}, rng: rand.New(rand.NewPCG(lab.Seed(t), 0)),
			t: t, c: c, cli: c.Client(t), version: version, modified: map[string]int64{},
		}
		s.newPod()
		s.write(100)
		hash, cut := c.HashKV(t, 0, 0).Hash, s.awaitCommit()
		c.Kill(0)
		cut.db = nil
		o := s.with(cut)
		o.Force = ""
		r, err := recoverWith(t, o)
		must(t, err)
		if !r.Best().intact() || r.Missing != "" || r.Info.HashKV != hash {
			t.Errorf("etcd %s: got %+v of %+v", version, r.Info, r.Best())
		}

		// Without an etcd, the salvage applies the log. It must agree with etcd on every kind of request.
		o = s.with(cut)
		o.Programs = nil
		salvaged, err := recoverWith(t, o)
		must(t, err)
		restored := startRestored(t, version, salvaged.File)
		wrong := cut.acked.differences(contentsOf(t, restored.Client(t)))
		if len(wrong) > 0 {
			t.Errorf("etcd %s: %q", version, wrong)
		}

		apply(t, restored, "a b c")
		restored.Kill(0)
		must(t, os.Remove(filesOf(restored.DataDir(0), "").db))
		r, err = recoverFrom(t, restored.DataDir(0))
		if err != nil || r.Complete || len(r.Best().Salvage.Missing) == 0 {
			t.Errorf("etcd %s, restored: got %v, %+v", version, err, r.Best())
		}
	}
}

// TestLostLastWrite: whatever the last request was, a database that claims to include it and lacks its write
// is damaged. One that has it is not.
func TestLostLastWrite(t *testing.T) {
	t.Parallel()
	c := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true, ExtraArgs: []string{"--backend-batch-interval=10ms"}})
	s := &cutSite{
		cutPlan: cutPlan{sizes: []int{300}}, t: t, rng: rand.New(rand.NewPCG(1, 0)), c: c, cli: c.Client(t),
		version: "3.6",
	}
	for range 60 {
		s.writeOther()
		s.commits = append(s.commits, s.awaitCommit())
	}
	c.Kill(0)
	examine := func(c commit) *Directory {
		s.with(c)
		d, err := read(t.Context(), checker, "etcd", s.files())
		must(t, err)
		return d
	}
	for i, now := range s.commits[1:] {
		sound, before := examine(now), s.commits[i]
		if sound.Doubt != "" {
			t.Errorf("commit %d is sound, but %s", i, sound.Doubt)
		}
		s.with(commit{db: before.db, log: now.log})
		must(t, dbfile.Update(s.files().db, func(tx *bolt.Tx) error {
			return tx.Bucket([]byte("meta")).Put([]byte("consistent_index"),
				binary.BigEndian.AppendUint64(nil, sound.Applied.Index))
		}))
		d, err := read(t.Context(), checker, "etcd", s.files())
		must(t, err)
		if d.Doubt == "" && len(now.acked.differences(before.acked)) > 0 {
			t.Errorf("commit %d: it is intact, but %q", i, now.acked.differences(before.acked))
		}
		if d.Doubt != "" {
			err := applyLogOf(t, c.DataDir(0), Options{SkipHashCheck: true})
			if fail.ExitCode(err) != fail.Wanting {
				t.Errorf("commit %d: --from-file takes a database that lacks a write: %v", i, err)
			}
		}
	}
}

// applyLogOf opens a data directory as --from-file does.
func applyLogOf(t *testing.T, dir string, o Options) error {
	t.Helper()
	f, err := foreign.Open(t.Context(), dir, foreign.Options{Scratch: t.TempDir()})
	must(t, err)
	defer f.Close()
	o.Checker = checker
	return ApplyLog(t.Context(), o, f)
}

// TestFailedSalvage: a sound snapshot stays of use, whatever goes wrong beside it.
func TestFailedSalvage(t *testing.T) {
	t.Parallel()
	s := newCutSite(t, rand.New(rand.NewPCG(lab.Seed(t), 0)), "3.6", cutPlan{keys: 200, sizes: []int{300}})
	o := s.with(s.last(withoutPagesOf(s.commits[len(s.commits)-1].db, "/registry/configmaps/101")))
	o.Force, o.From = "", append(o.From, Source{Path: s.ancient})
	o.Orphans = func(context.Context, string, func(string)) error { return syscall.ENOSPC }
	r, err := recoverWith(t, o)
	if err != nil || r.Best().Path != s.ancient || !strings.Contains(r.Ranked[1].Unsalvaged, "no space") {
		t.Errorf("got %v, %+v", err, r.Ranked)
	}
}
