package survivor

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/lab"
)

// TestOneLostPage: a directory that is called intact serves every acknowledged key, lease and user. The soak
// makes 300 cuts, half of them with authentication.
func TestOneLostPage(t *testing.T) {
	t.Parallel()
	cuts := 5
	if lab.Soaking() {
		cuts = 50
	}
	for _, version := range lab.SoakVersions() {
		for _, auth := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s auth %t", version, auth), func(t *testing.T) {
				t.Parallel()
				plan := cutPlan{
					keys: 60, sizes: []int{300, 1500, 9000}, plain: true, auth: auth,
					beside: (*cutSite).session,
				}
				s := newCutSite(t, rand.New(rand.NewPCG(lab.Seed(t), 0)), version, plan)
				// Most cuts break the structure. Only the others are hard to find, so only they count.
				states := map[string]int{}
				for tries := 0; states["intact"]+states["damaged"] < cuts && tries < 30*cuts; tries++ {
					states[s.tryOnePage()]++
				}
				t.Logf("%v", states)
				for i := 0; i < len(s.commits); i += 3 {
					s.with(s.commits[i])
					wantNoDoubt(t, fmt.Sprint("commit ", i), s.c.DataDir(0))
				}
			})
		}
	}
}

// session begins a session and ends another. There are enough leases and users for pages of their own.
func (s *cutSite) session() {
	ctx := s.t.Context()
	for first := true; first || len(s.leases) < 80; first = false {
		granted, err := s.cli.Grant(ctx, 3000)
		must(s.t, err)
		s.leases = append(s.leases, granted.ID)
		s.replace("session", s.put(fmt.Sprint("/sessions/", granted.ID), clientv3.WithLease(granted.ID)), 0)
		if s.auth && s.rng.IntN(3) == 0 {
			_, err = s.cli.UserAdd(ctx, fmt.Sprint("user", granted.ID), "password")
			must(s.t, err)
		}
	}
	_, err := s.cli.Revoke(ctx, s.leases[0])
	must(s.t, err)
	s.leases = s.leases[1:]
	s.replace("last", s.put("last"), 0)
}

// tryOnePage gives one page of a commit its former content, and returns what the directory is called.
func (s *cutSite) tryOnePage() (state string) {
	t, last := s.t, 2+s.rng.IntN(len(s.commits)-2)
	c := s.commits[last]
	former := make([]byte, len(c.db))
	copy(former, s.commits[last-1].db)
	var written []int
	for at := 2 * pageSize; at+pageSize <= len(c.db); at += pageSize {
		if !bytes.Equal(former[at:at+pageSize], c.db[at:at+pageSize]) {
			written = append(written, at)
		}
	}
	at := written[s.rng.IntN(len(written))]
	c.db = slices.Clone(c.db)
	copy(c.db[at:], former[at:at+pageSize])
	s.with(c)
	d, err := read(t.Context(), checker, "etcd", s.files())
	must(t, err)
	if d.state() != "intact" {
		return d.state()
	}
	started := lab.StartEtcdOn(t, s.version, s.c.DataDir(0), "--heartbeat-interval=10", "--election-timeout=50")
	defer started.Kill(0)
	cli := started.Client(t)
	if s.auth {
		cli = started.ClientAs(t, "root", lab.RootPassword)
	}
	wrong := c.acked.differences(contentsOf(t, cli))
	wrong = append(wrong, c.settings.differences(settingsOf(t, cli))...)
	if len(wrong) > 0 {
		t.Errorf("commit %d without page %d is intact, but %q", last, at/pageSize, wrong)
	}
	return d.state()
}

// TestLostEndOfLog: a disk that has lost some writes may have lost the end of the log too.
func TestLostEndOfLog(t *testing.T) {
	t.Parallel()
	s := newCutSite(t, rand.New(rand.NewPCG(lab.Seed(t), 0)), "3.6", cutPlan{keys: 20, sizes: []int{300}})
	wantProof := func(what string, want bool, from ...Source) {
		o := s.with(s.commits[0])
		o.From = append(o.From, from...)
		if len(from) > 0 {
			must(t, os.Truncate(s.files().db, 0))
		}
		c, err := Examine(t.Context(), o)
		must(t, err)
		if c.Complete != want || strings.Contains(c.Proof(), "may be lost too") == want {
			t.Errorf("%s: %s", what, c.Proof())
		}
		must(t, c.Close())
	}
	wantProof("no sign of a loss", true)
	wantProof("a lost database", false, Source{Path: s.old})
	must(t, os.WriteFile(filepath.Join(s.files().snap(), "0000000000000002-0000000000010000.snap"), nil, 0o600))
	wantProof("a raft snapshot after the log's end", false)
}

// TestTooLargeToSalvage: no larger disk would help.
func TestTooLargeToSalvage(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f := filesOf(dir, "")
	must(t, os.MkdirAll(f.snap(), 0o700))
	must(t, os.WriteFile(f.db, nil, 0o600))
	must(t, os.Truncate(f.db, 1<<40))
	_, err := recoverFrom(t, dir)
	if err == nil || !strings.Contains(err.Error(), "more than 64 GiB") {
		t.Errorf("got %v", err)
	}
}

// TestRefusedLastWrite: etcd logs a request before it checks it.
func TestRefusedLastWrite(t *testing.T) {
	t.Parallel()
	s := newCutSite(t, rand.New(rand.NewPCG(lab.Seed(t), 0)), "3.6", cutPlan{keys: 20, sizes: []int{300}})
	s.c.Restart(t, 0)
	s.c.WaitHealthy(t)
	cli := s.c.Client(t)
	_, compacted := cli.Txn(t.Context()).Then(clientv3.OpGet("a", clientv3.WithRev(2)), clientv3.OpPut("a", "v")).Commit()
	_, unknown := cli.Put(t.Context(), "b", "v", clientv3.WithLease(7))
	if compacted == nil || unknown == nil {
		t.Fatalf("etcd has answered %v and %v", compacted, unknown)
	}
	s.c.Stop(0)
	db, err := os.ReadFile(s.files().db)
	must(t, err)
	clear(db[:2*pageSize])
	must(t, os.WriteFile(s.files().db, db, 0o600))
	r, err := recoverFrom(t, s.c.DataDir(0))
	must(t, err)
	wrong := s.commits[len(s.commits)-1].acked.differences(contentsOfFile(t, r.File))
	if len(wrong) > 0 || r.Info.Leases > 0 {
		t.Errorf("%q, and %d leases: %+v", wrong, r.Info.Leases, r.Best().Salvage)
	}
}
