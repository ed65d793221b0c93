package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/backup/verify"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
)

// A storePair is the repository of a cluster that is not the first one's, and its copy.
type storePair struct {
	t      *testing.T
	create CreateOptions
	dirs   [2]string
}

func newStorePair(t *testing.T) storePair {
	etcd := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	dir, st := directory(t)
	p := storePair{t, createOptions(t, st, etcd), [2]string{dir, t.TempDir()}}
	o, host := p.create, repotest.NewHost(t, "h")
	p.check(o.Repo.Trusting(host.Policy()).Admit(t.Context(), 0xdd, time.Now()))
	o.Adopt = true
	create(t, o)
	recordUntil(t, p.create, func() { etcd.Client(t).Put(t.Context(), "key", "value") }, 2)
	create(t, p.create)
	_, _, err := kit.StoreOf(o.Repo.Documents()).Put(t.Context(), "h", []byte("kit"), o.Spool.Recipients, time.Now())
	p.check(err)
	p.check(o.Repo.Signers().Change(t.Context(), host.Signer, false,
		func(l *trust.AllowedSigners) (bool, error) { return l.Allow(host.Pin(), trust.Host, time.Now()) }))
	p.copyTo(1)
	p.verifies(0)
	return p
}

func (p storePair) check(err error) {
	if p.t.Helper(); err != nil {
		p.t.Fatal(err)
	}
}

func (p storePair) clone(t *testing.T) storePair {
	p.t = t
	for i, dir := range p.dirs {
		p.dirs[i] = t.TempDir()
		p.check(os.CopyFS(p.dirs[i], os.DirFS(dir)))
	}
	return p
}

func (p storePair) store(i int) store.Store {
	st, err := store.Open(p.t.Context(), store.Config{URL: "file://" + p.dirs[i]})
	p.check(err)
	return st
}

func (p storePair) open(i int) *repo.Repo {
	r, _ := repo.Open(p.t.Context(), p.store(i), "main") // its identity may be damaged
	return r.Trusting(p.create.Repo.Trust())
}

func (p storePair) copyTo(i int) *Copied {
	p.t.Helper()
	out, err := Copy(p.t.Context(), CopyOptions{From: p.open(1 - i), To: p.open(i)})
	p.check(err)
	return out
}

func (p storePair) verifies(i int) bool {
	rep, err := verify.Run(p.t.Context(),
		verify.Options{Repo: p.open(i), All: true, Scratch: p.t.TempDir(), Host: "h"})
	p.check(err)
	return rep.OK
}

// TestAnyObjectLost loses or damages each object of either store in turn. Snapshots and copies continue, the
// intact store inherits no failed result, and a copy from it repairs the other.
func TestAnyObjectLost(t *testing.T) {
	t.Parallel()
	whole, rng := newStorePair(t), rand.New(rand.NewPCG(lab.Seed(t), 0))
	for side := range 2 {
		for i, key := range repotest.KeysOf(t, whole.open(side).Store()) {
			good := repotest.GetRaw(t, whole.open(side).Store(), key)
			bad, how := mutate(rng, good)
			for how, bad := range map[string][]byte{"a loss": nil, how: bad} {
				t.Run(fmt.Sprint(side, i, " ", kindOf(key), " ", how), func(t *testing.T) {
					whole.clone(t).survive(side, key, good, bad)
				})
			}
		}
	}
	t.Run("no overwrites", func(t *testing.T) { whole.clone(t).explainForbiddenRepair() })
}

func (p storePair) survive(side int, key string, good, bad []byte) {
	t, st := p.t, p.open(side).Store()
	if p.check(st.Delete(t.Context(), key)); bad != nil {
		repotest.PutRaw(t, st, key, bad)
	}
	p.verifies(side)
	o := p.create
	o.Repo = p.open(0)
	create(t, o)
	o.Adopt = true
	last := create(t, o)
	out := p.copyTo(1)
	if b := out.Backups[len(out.Backups)-1]; b.ID != last.ID || b.Action != copyCopied {
		t.Errorf("the new backup was not copied: %+v", out)
	}
	for _, b := range out.Backups {
		if v, ok, _ := p.open(1-side).Marks().Verification(t.Context(), b.ID); ok && !v.OK {
			t.Errorf("the intact store has the result %+v", v)
		}
	}
	ranges, err := p.open(1-side).Marks().VerifiedRanges(t.Context(), last.Timeline)
	p.check(err)
	for _, v := range ranges {
		if !v.OK {
			t.Errorf("the intact store has the result %+v", v)
		}
	}
	if out := p.copyTo(side); !out.OK {
		t.Errorf("the repair: %+v", out)
	}
	admits := key == "repository.json" || strings.HasPrefix(key, "successors/")
	if strings.HasPrefix(key, object.CoordinationPrefix) || admits && bad == nil && side == 0 {
		return // these are written again, not copied back
	}
	if !bytes.Equal(repotest.GetRaw(t, st, key), good) || !p.verifies(side) {
		t.Errorf("%s was not repaired", key)
	}
	kept := func(k string) bool { return bytes.Equal(repotest.GetRaw(t, st, k), bad) }
	if bad != nil && !slices.ContainsFunc(repotest.KeysOf(t, st), kept) {
		t.Errorf("the damaged bytes of %s are gone", key)
	}
}

// writeOnce is a bucket with the documented policy against overwriting.
type writeOnce struct{ store.Store }

func (w writeOnce) Put(ctx context.Context, key string, src store.Source, o store.PutOptions,
) (store.Info, error) {
	if !o.IfAbsent && !strings.Contains(key, object.CoordinationPrefix) {
		return store.Info{}, &store.Error{Op: "put", Key: key, Kind: store.Denied, Err: errors.New("policy")}
	}
	return w.Store.Put(ctx, key, src, o)
}

func (p storePair) explainForbiddenRepair() {
	t := p.t
	o := CopyOptions{From: p.open(1), To: open(t, writeOnce{p.store(0)})}
	c, err := o.To.Catalog(t.Context())
	p.check(err)
	key := c.Entries[0].Data.Key
	repotest.PutRaw(t, p.open(0).Store(), key, []byte("rotten"))
	out, err := Copy(t.Context(), o)
	if err != nil || out.OK || !strings.Contains(out.Backups[0].Problem, "forbids replacing it; move it away") {
		t.Fatalf("%+v, %v", out, err)
	}
	p.check(o.To.Store().Delete(t.Context(), key))
	if out, err = Copy(t.Context(), o); err != nil || !out.OK || !p.verifies(0) {
		t.Errorf("after the advice: %+v, %v", out, err)
	}
}

// TestCopyNewest checks that an emptied cluster's backup does not stand in for the established history.
func TestCopyNewest(t *testing.T) {
	r := newRig(t)
	want := repotest.TakeBackup(t, r.repo, object.Timeline{Cluster: testCluster, Cut: 1}, 21,
		time.Now().Add(-time.Hour))
	repotest.TakeBackup(t, r.repo, object.Timeline{Cluster: testCluster, Cut: 2}, 2, time.Now())
	out, err := Copy(t.Context(),
		CopyOptions{From: r.repo, To: open(t, repotest.StoreOf(t)), IDs: []object.SnapshotID{point.Newest}})
	if err != nil || len(out.Backups) != 1 || out.Backups[0].ID != want.ID {
		t.Errorf("%+v, %v; want %s", out, err, want.ID)
	}
}
