package backup

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/integration/lab"
)

// A trio is a cluster with a store, whose snapshot streams are counted.
type trio struct {
	*lab.Cluster
	CreateOptions

	t        *testing.T
	streams  []string
	warnings []string
	// before runs when a member is asked for its snapshot.
	before func(ctx context.Context, member int)
}

func newTrio(t *testing.T, options lab.EtcdOptions) *trio {
	t.Helper()
	options.Members, options.UnsafeNoFsync = 3, true
	c := &trio{Cluster: lab.StartEtcd(t, options), t: t}
	must(c.Client(t).Put(t.Context(), "key", "the-right-value"))
	c.newStore()
	return c
}

func (c *trio) newStore() {
	st := must(store.Open(c.t.Context(), store.Config{URL: "file://" + c.t.TempDir()}))
	c.CreateOptions = createOptions(c.t, st, c.Cluster)
	c.Differs = func(warning string) { c.warnings = append(c.warnings, warning) }
	c.CreateOptions.Cluster.DialOptions = []grpc.DialOption{grpc.WithChainStreamInterceptor(
		func(ctx context.Context, d *grpc.StreamDesc, conn *grpc.ClientConn, method string,
			next grpc.Streamer, opts ...grpc.CallOption,
		) (grpc.ClientStream, error) {
			if method == pb.Maintenance_Snapshot_FullMethodName {
				port := conn.Target()[strings.LastIndex(conn.Target(), ":"):]
				i := slices.IndexFunc(c.Endpoints(),
					func(e string) bool { return strings.HasSuffix(e, port) })
				if c.streams = append(c.streams, c.Members[i].Name); c.before != nil {
					c.before(ctx, i)
				}
			}
			return next(ctx, d, conn, method, opts...)
		})}
}

func (c *trio) history() *timeline.History {
	return must(timeline.ReadHistory(c.t.Context(), c.Repo, must(c.Repo.Catalog(c.t.Context()))))
}

// expect takes a backup, and checks the number of streams unless that is 0.
func (c *trio) expect(when string, want object.Confirmation, streams, variants int) *object.Manifest {
	c.t.Helper()
	c.streams, c.warnings = nil, nil
	m, err := Create(c.t.Context(), c.CreateOptions)
	if err != nil {
		c.t.Fatalf("%s: %v", when, err)
	}
	h := c.history()
	if m.Confirmation != want || h.Confirmation(m.ID) != want || streams > 0 && len(c.streams) != streams ||
		len(h.Imports()) != variants || len(h.Open()) > 0 || (variants > 0) != (len(c.warnings) > 0) {
		c.t.Fatalf("%s: %v (stored: %v) after streams of %v; variants %v, breaks %v, warnings %q", when,
			m.Confirmation, h.Confirmation(m.ID), c.streams, h.Imports(), h.Open(), c.warnings)
	}
	return m
}

func TestLargeMemberIsOutvoted(t *testing.T) {
	t.Parallel()
	c := newTrio(t, lab.EtcdOptions{})
	c.FillLarge(t)
	c.Diverge(t, 0, "the-right-value")
	right := c.HashKV(t, 2, 0).Hash
	computed := c.ComputedHashes(t)
	var spooled int64
	c.before = func(context.Context, int) {
		for _, fd := range must(filepath.Glob("/proc/self/fd/*")) {
			if name, _ := os.Readlink(fd); strings.HasPrefix(name, c.Spool.Dir) {
				spooled = max(spooled, must(os.Stat(fd)).Size())
			}
		}
	}
	for _, when := range []string{"in an empty store", "again"} {
		m := c.expect(when, object.Proven, 0, 1)
		if m.Database.HashKV != right || !c.history().Comparison().Differs() {
			t.Fatalf("%s: the backup is of %s; noted: %v", when, m.Source.MemberName, c.history().Comparison())
		}
	}
	c.CreateOptions.Cluster.Local = true
	if m := c.expect("that member is asked for", object.Unconfirmed, 0, 2); !timeline.IsVariant(m) {
		t.Error("its data is the cluster's backup")
	}
	if n := c.ComputedHashes(t) - computed; n != 0 {
		t.Errorf("members have stalled for %d hashes", n)
	}
	if spooled == 0 || spooled > 5<<20 {
		t.Errorf("the largest spool file has %d bytes; a copy of the database would have 50 MiB", spooled)
	}

	c.Stop(2)
	c.WaitHealthy(t, 0, 1)
	c.newStore()
	m := c.expect("without a third", object.Unconfirmed, 0, 1)
	if other := c.history().Imports()[0].Member; other == m.Source.MemberName {
		t.Errorf("%s is stored twice", other)
	}
}

func TestStoredHistoryOutweighsLargeMajority(t *testing.T) {
	t.Parallel()
	c := newTrio(t, lab.EtcdOptions{})
	c.FillLarge(t)
	c.expect("all agree", object.Proven, 2, 0)
	must(c.Client(t).Put(t.Context(), "last", "the-newest-value"))
	c.Diverge(t, 0, "the-newest-value")
	before := c.expect("all continue the backups, and one differs", object.Proven, 0, 1)
	if before.Database.HashKV != c.HashKV(t, 2, 0).Hash {
		t.Fatalf("the backup is of %s", before.Source.MemberName)
	}
	c.Diverge(t, 1, "the-newest-value")
	m := c.expect("most differ", object.Unconfirmed, 0, 1)
	if m.Timeline != before.Timeline || m.Database.HashKV != before.Database.HashKV {
		t.Errorf("the backup is of %s, on timeline %s", m.Source.MemberName, m.Timeline)
	}
}

// Writes, leases and compactions between and during the streams raise no alarm, and all members get a turn.
func TestBusyMembersAgree(t *testing.T) {
	t.Parallel()
	for _, version := range []string{lab.Early, "3.7"} {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			ctx, random := t.Context(), rand.New(rand.NewPCG(lab.Seed(t), 0))
			c := newTrio(t, lab.EtcdOptions{Version: version, TLS: true, ExtraArgs: []string{"--bcrypt-cost=4"}})
			c.FillLarge(t)
			must(c.Client(t).RoleAdd(ctx, "root"))
			c.RequireLogin(t)
			access, cli := &c.CreateOptions.Cluster.Access, c.ClientAs(t, "root", lab.RootPassword)
			access.TLS, access.Username, access.Password = c.TLSConfig(t), "root", lab.RootPassword
			c.Now = func() time.Time { return time.Now().Add(2 * time.Hour) } // no compaction is recent
			writing, stop := context.WithCancel(ctx)
			var writer sync.WaitGroup
			defer writer.Wait()
			defer stop()
			writer.Go(func() {
				for i := 0; writing.Err() == nil; i++ {
					if lease, err := cli.Grant(writing, 60); err == nil {
						_, _ = cli.Put(writing, fmt.Sprint("key", i%7), "v", clientv3.WithLease(lease.ID))
						_, _ = cli.Put(writing, fmt.Sprint("key", i%11), "w")
						_, _ = cli.Revoke(writing, lease.ID-clientv3.LeaseID(i%2))
					}
				}
			})
			asked, compacted := map[string]bool{}, int64(0)
			for round := range 3 {
				reached := must(cli.Get(ctx, "key0")).Header.Revision
				c.before = func(context.Context, int) {
					if at := compacted + 1 + random.Int64N(max(1, reached-compacted)); at <= reached {
						compacted = at
						must(cli.Compact(ctx, at))
					}
				}
				c.expect(fmt.Sprint("round ", round), object.Proven, 2, 0)
				asked[c.streams[0]], asked[c.streams[1]] = true, true
			}
			if len(asked) != 3 {
				t.Errorf("only %v were compared", asked)
			}
		})
	}
}

func TestSecondTransferIsOnlyTheLastResort(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	c := newTrio(t, lab.EtcdOptions{})
	cli := c.Client(t)
	for i := range 5 {
		must(cli.Put(ctx, fmt.Sprint("medium", i), strings.Repeat(".", 1<<20)))
	}
	c.expect("small members", object.Proven, 1, 0)
	c.FillLarge(t)
	compact := func() {
		must(cli.Compact(ctx, must(cli.Put(ctx, "key", "v")).Header.Revision, clientv3.WithCompactPhysical()))
	}

	c.Spool.StallTimeout = 2 * time.Second
	hangs := func(streams ...int) func(context.Context, int) {
		return func(ctx context.Context, _ int) {
			if slices.Contains(streams, len(c.streams)) {
				<-ctx.Done()
			}
		}
	}
	c.before = hangs(2)
	c.expect("the second hangs", object.Proven, 3, 0)
	c.before = hangs(2, 3)
	c.expect("both others hang", object.Unconfirmed, 3, 0)
	c.Spool.StallTimeout = 0
	c.before = func(context.Context, int) {
		if len(c.streams) == 2 {
			compact()
		}
	}
	c.expect("the snapshot's revision is compacted meanwhile", object.Unconfirmed, 0, 0)

	c.before = nil
	lab.Eventually(t, time.Minute, "the compaction's hashes spare the transfer", func() error {
		if c.expect("after a compaction", object.Proven, 0, 0); len(c.streams) > 1 {
			return fmt.Errorf("streams of %v", c.streams)
		}
		return nil
	})
	c.Now = func() time.Time { return time.Now().Add(2 * time.Hour) }
	c.expect("long after it", object.Proven, 2, 0)
}
