package survivor

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/revision"
	"etcd-steward/integration/lab"
)

// A cutPlan says how a cutSite is written, and what its last commits are.
type cutPlan struct {
	name  string
	keys  int
	sizes []int
	// mixed adds leases, ranges and nested transactions to the writes of Kubernetes.
	mixed bool
	// plain sends them without conditions.
	plain bool
	auth  bool
	// ordinary cuts only harm pages of recent writes.
	ordinary bool
	// newFile means that each commit writes one, whose pages had nothing before.
	newFile bool
	// beside is done in each of the last commits, beside a write.
	beside func(*cutSite)
}

var kubernetesSizes = []int{300, 500, 800, 1200, 2500, 6000}

// A cutSite is the only member of a cluster. It began with a restore, so its log lacks the first writes, as
// that of any older cluster does.
type cutSite struct {
	cutPlan
	t        *testing.T
	rng      *rand.Rand
	c        *lab.Cluster
	cli      *clientv3.Client
	version  string
	modified map[string]int64
	pods     []string
	leases   []clientv3.LeaseID
	revision int64
	hash     uint32
	// The member was restored from the snapshot seed. ancient is an earlier one, and old a later one.
	ancient, seed, old string
	commits            []commit
}

// A commit is the member's state after one of its last writes.
type commit struct {
	db, log  []byte
	acked    contents
	settings contents
}

// contents has each key with its value, its revisions, its version and its lease.
type contents map[string]string

func contentsOf(t *testing.T, cli *clientv3.Client) contents {
	r, err := cli.Get(t.Context(), "", clientv3.WithPrefix())
	must(t, err)
	all := contents{}
	for _, kv := range r.Kvs {
		all.add(kv)
	}
	return all
}

// settingsOf has the leases and users.
func settingsOf(t *testing.T, cli *clientv3.Client) contents {
	leases, err := cli.Leases(t.Context())
	must(t, err)
	users, err := cli.UserList(t.Context())
	must(t, err)
	all := contents{}
	for _, l := range leases.Leases {
		all[fmt.Sprintf("lease %x", l.ID)] = "there"
	}
	for _, name := range users.Users {
		all["user "+name] = "there"
	}
	return all
}

func contentsOfFile(t *testing.T, path string) contents {
	all := contents{}
	must(t, dbfile.Read(path, func(f *dbfile.File) error {
		last, _, err := f.Revisions()
		return cmp.Or(err, f.Current(t.Context(), last, func(_ []byte, r revision.Record) error {
			var kv mvccpb.KeyValue
			err := proto.Unmarshal(r.Value, &kv)
			all.add(&kv)
			return err
		}))
	}))
	return all
}

func (all contents) add(kv *mvccpb.KeyValue) {
	all[string(kv.Key)] = fmt.Sprintf("created %d, modified %d, version %d, lease %x: %s",
		kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease, kv.Value)
}

// differences returns the keys that are missing, different, or too many.
func (want contents) differences(got contents) (keys []string) {
	all := maps.Clone(want)
	maps.Copy(all, got)
	for _, key := range slices.Sorted(maps.Keys(all)) {
		if want[key] != got[key] {
			keys = append(keys, fmt.Sprintf("%s is %.60q, not %.60q", key, got[key], want[key]))
		}
	}
	return keys
}

// startRestored starts etcd on what etcdutl makes of a snapshot.
func startRestored(t *testing.T, version, snapshot string, args ...string) *lab.Cluster {
	dir := filepath.Join(t.TempDir(), "etcd")
	lab.Etcdutl(t, "snapshot", "restore", snapshot, "--data-dir", dir)
	return lab.StartEtcdOn(t, version, dir, args...)
}

func newCutSite(t *testing.T, rng *rand.Rand, version string, p cutPlan) *cutSite {
	first, files := lab.StartEtcd(t, lab.EtcdOptions{Version: version, UnsafeNoFsync: true}), t.TempDir()
	s := &cutSite{
		cutPlan: p, t: t, rng: rng, cli: first.Client(t), version: version, modified: map[string]int64{},
		ancient: filepath.Join(files, "ancient.db"), old: filepath.Join(files, "old.db"),
		seed: filepath.Join(files, "seed.db"),
	}
	for i := range p.keys {
		key := fmt.Sprint("/registry/configmaps/", i)
		if i%5 == 0 {
			key = s.newPod()
		}
		s.replace(key, s.put(key), 0)
	}
	saveSnapshot(t, first, s.ancient)
	s.churn(p.keys / 4)
	saveSnapshot(t, first, s.seed)
	first.Kill(0)
	s.c = startRestored(t, version, s.seed, "--snapshot-count=100",
		"--backend-batch-interval=10ms", "--bcrypt-cost=4")
	s.cli = s.c.Client(t)
	if p.auth {
		lab.EnableAuth(t, s.cli)
		s.cli = s.c.ClientAs(t, "root", lab.RootPassword)
	}
	s.churn(p.keys / 4)
	s.save(s.old)
	s.churn(p.keys / 4)
	s.churn(p.keys / 4)
	for range 16 {
		s.write(1 + rng.IntN(2))
		if p.beside != nil {
			p.beside(s)
		}
		s.commits = append(s.commits, s.awaitCommit())
	}
	hash, err := s.cli.HashKV(t.Context(), s.c.Endpoint(0), 0)
	must(t, err)
	s.hash = hash.Hash
	s.c.Kill(0)
	return s
}

func (s *cutSite) save(path string) {
	r, err := s.cli.Snapshot(s.t.Context())
	must(s.t, err)
	var image bytes.Buffer
	_, err = image.ReadFrom(r)
	must(s.t, cmp.Or(err, r.Close(), os.WriteFile(path, image.Bytes(), 0o600)))
}

// churn writes, and then compacts what was there before, as an API server does.
func (s *cutSite) churn(n int) {
	before := s.revision
	s.write(n)
	_, err := s.cli.Compact(s.t.Context(), before, clientv3.WithCompactPhysical())
	must(s.t, err)
}

func (s *cutSite) newPod() string {
	s.pods = append(s.pods, fmt.Sprintf("/registry/pods/%08x", s.rng.Uint32()))
	return s.pods[len(s.pods)-1]
}

func (s *cutSite) put(key string, options ...clientv3.OpOption) clientv3.Op {
	size := s.sizes[s.rng.IntN(len(s.sizes))]
	return clientv3.OpPut(key, strings.Repeat(fmt.Sprintf("%016x", s.rng.Uint64()), size/16), options...)
}

// write makes at least n revisions. Some further requests have an outdated condition, and fail.
func (s *cutSite) write(n int) {
	for goal := s.revision + int64(n); s.revision < goal; {
		i, dice := s.rng.IntN(len(s.pods)), s.rng.IntN(100)
		switch pod := s.pods[i]; {
		case s.mixed && s.rng.IntN(2) == 0:
			s.writeOther()
		case dice < 60:
			key := fmt.Sprint("/registry/leases/", s.rng.IntN(5))
			s.replace(key, s.put(key), 0)
		case dice < 85:
			s.replace(pod, s.put(pod), int64(dice/83))
		default:
			s.replace(pod, clientv3.OpDelete(pod), 0)
			s.pods = slices.Delete(s.pods, i, i+1)
			pod = s.newPod()
			s.replace(pod, s.put(pod), 0)
		}
	}
}

func (s *cutSite) replace(key string, op clientv3.Op, outdated int64) {
	txn := s.cli.Txn(s.t.Context())
	if !s.plain {
		txn = txn.If(clientv3.Compare(clientv3.ModRevision(key), "=", s.modified[key]-outdated))
	}
	r, err := txn.Then(op).Commit()
	must(s.t, err)
	s.revision = r.Header.Revision
	switch {
	case !r.Succeeded:
	case op.IsDelete():
		delete(s.modified, key)
	default:
		s.modified[key] = s.revision
	}
}

// writeOther sends a request that Kubernetes does not. It may fail.
func (s *cutSite) writeOther() {
	ctx, key, other := s.t.Context(), fmt.Sprint("/app/", s.rng.IntN(30)), fmt.Sprint("/other/", s.rng.IntN(5))
	if len(s.leases) == 0 || s.rng.IntN(20) == 0 {
		granted, err := s.cli.Grant(ctx, 3000)
		must(s.t, err)
		s.leases = append(s.leases, granted.ID)
	}
	lease := s.leases[max(0, len(s.leases)-1-s.rng.IntN(3))]
	if s.rng.IntN(25) == 0 {
		_, _ = s.cli.Revoke(ctx, lease)
	}
	when := func(c clientv3.Cmp, then, otherwise clientv3.Op) clientv3.Op {
		return clientv3.OpTxn([]clientv3.Cmp{c}, []clientv3.Op{then, s.put(other)}, []clientv3.Op{otherwise})
	}
	ops := []clientv3.Op{
		s.put(key), clientv3.OpPut(key, "same"), clientv3.OpPut(key, ""), s.put(key, clientv3.WithLease(lease)),
		clientv3.OpPut(key, "", clientv3.WithIgnoreValue()), s.put(key, clientv3.WithIgnoreLease()),
		clientv3.OpDelete(key), clientv3.OpDelete(key, clientv3.WithPrefix()),
		when(clientv3.Compare(clientv3.Value(key), "=", "same"), s.put(key), clientv3.OpGet(key)),
		when(clientv3.Compare(clientv3.CreateRevision(key), "=", 0), s.put(key), clientv3.OpDelete(key)),
		when(clientv3.Compare(clientv3.Version(key).WithPrefix(), "<", 3), clientv3.OpDelete(key),
			when(clientv3.Compare(clientv3.LeaseValue(key), "!=", 0), s.put(key), clientv3.OpGet(key))),
	}
	_, _ = s.cli.Do(ctx, ops[s.rng.IntN(len(ops))])
	now, err := s.cli.Get(ctx, key)
	must(s.t, err)
	s.revision = now.Header.Revision
}

func (s *cutSite) files() files { return filesOf(s.c.DataDir(0), "") }

func (s *cutSite) segment() string {
	return filepath.Join(s.files().wal, "0000000000000000-0000000000000000.wal")
}

func (s *cutSite) awaitCommit() (c commit) {
	scratch := filepath.Join(s.t.TempDir(), "db")
	lab.Eventually(s.t, time.Minute, "etcd has committed", func() (err error) {
		c.db, err = os.ReadFile(s.files().db)
		must(s.t, cmp.Or(err, os.WriteFile(scratch, c.db, 0o600)))
		return dbfile.Read(scratch, func(f *dbfile.File) error {
			newest, _, err := f.Revisions()
			if err == nil && int64(newest) != s.revision {
				err = fmt.Errorf("it has revision %d", newest)
			}
			return cmp.Or(err, f.CheckRecords(s.t.Context(), func(revision.Record) {}))
		})
	})
	log, err := os.ReadFile(s.segment())
	must(s.t, err)
	c.log = slices.Concat(bytes.TrimRight(log, "\x00"), make([]byte, pageSize))
	c.acked = contentsOf(s.t, s.cli)
	c.settings = settingsOf(s.t, s.cli)
	return c
}

const pageSize = 4096

// cut returns a commit in which random pages have what they had in one of the commits before it.
func (s *cutSite) cut() commit {
	depth := []int{1, 4}[s.rng.IntN(2)]
	last := 4 + s.rng.IntN(len(s.commits)-4)
	c := s.commits[last]
	for c.db = slices.Clone(c.db); bytes.Equal(c.db, s.commits[last].db); {
		for at := 2 * pageSize; at+pageSize <= len(c.db); at += pageSize {
			var former [][]byte
			for _, earlier := range s.commits[last-depth : last] {
				page := make([]byte, pageSize)
				if !s.newFile {
					copy(page, earlier.db[min(at, len(earlier.db)):])
				}
				if !bytes.Equal(page, s.commits[last].db[at:at+pageSize]) {
					former = append(former, page)
				}
			}
			if len(former) > 0 && s.rng.Float64() < 0.4 {
				copy(c.db[at:], former[s.rng.IntN(len(former))])
			}
		}
	}
	return c
}

// last returns the last commit with another database.
func (s *cutSite) last(db []byte) commit {
	c := s.commits[len(s.commits)-1]
	c.db = db
	return c
}

// with puts a commit into the member's directory, and returns the options for that.
func (s *cutSite) with(c commit) Options {
	must(s.t, cmp.Or(os.WriteFile(s.files().db, c.db, 0o600), os.WriteFile(s.segment(), c.log, 0o600)))
	o := options(s.t, s.c.DataDir(0))
	o.Programs = []string{lab.Tool(s.t, "etcd-"+s.version)}
	return o
}

// restart starts etcd on the directory up to three times, as a kubelet does, and reports whether it stays up.
func (s *cutSite) restart(t *testing.T) (up bool) {
	for i := 0; i < 3 && !up; i++ {
		url := "http://" + lab.FreeAddr(t)
		p := lab.Start(t, "etcd", exec.CommandContext(t.Context(), lab.Tool(t, "etcd-"+s.version),
			"--data-dir", s.c.DataDir(0), "--listen-client-urls", url, "--advertise-client-urls", url,
			"--listen-peer-urls", "http://"+lab.FreeAddr(t), "--unsafe-no-fsync", "--heartbeat-interval=10",
			"--election-timeout=50"))
		// On some pages, etcd neither starts nor ends.
		for end := time.Now().Add(5 * time.Second); !p.Ended() && !up && time.Now().Before(end); {
			time.Sleep(10 * time.Millisecond)
			up = strings.Contains(p.Printed(), "ready to serve client requests")
		}
		p.Kill()
	}
	return up
}
