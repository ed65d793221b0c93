package lives

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/lab"
)

// LeaseSeconds is the TTL of every lease, which no life reaches.
const LeaseSeconds = 100_000_000

// inUse names the disks on which etcd runs.
const inUse = "in-use"

type realEtcd struct {
	t          testing.TB
	disks      string // has a directory for each set of disks
	token      string
	cluster    *lab.Cluster
	clusterIDs map[string]bool // all that it has had

	mu        sync.Mutex
	used      []int // the members that clients use
	connected *clientv3.Client
}

func startRealEtcd(t testing.TB, l Life, w *wires) *realEtcd {
	e := &realEtcd{t: t, disks: t.TempDir(), token: "life", clusterIDs: map[string]bool{}}
	o := lab.EtcdOptions{Members: l.Masters(), Dir: e.diskDir(inUse), UnsafeNoFsync: true, Token: e.token}
	for _, event := range l {
		if event.Verb == "version" {
			o.Version = fmt.Sprint("3.", event.N)
		}
	}
	if w != nil {
		e.startApart(l, w, o)
		return e
	}
	e.cluster = lab.StartEtcd(t, o)
	e.connected = e.cluster.Client(t)
	return e
}

// client connects only when it is needed, since a login waits for a quorum.
func (e *realEtcd) client() *clientv3.Client {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.connected == nil {
		e.connected = e.cluster.ClientOf(e.t, e.used...)
	}
	return e.connected
}

func (e *realEtcd) diskDir(name string) string { return filepath.Join(e.disks, name) }

// ask repeats a request until it succeeds, or fails with final. An attempt that timed out may have worked.
func (e *realEtcd) ask(final error, request func(context.Context) error) {
	e.t.Helper()
	lab.Eventually(e.t, patience, "etcd answers", func() error {
		ctx, cancel := context.WithTimeout(e.t.Context(), 30*time.Second)
		defer cancel()
		err := request(ctx)
		if errors.Is(rpctypes.Error(err), final) {
			return nil
		}
		return err
	})
}

func errorOf[T any](_ T, err error) error { return err }

func (e *realEtcd) Put(key, value string, lease int64) {
	if lease != 0 {
		e.ask(rpctypes.ErrLeaseExist, func(ctx context.Context) error {
			grant := &pb.LeaseGrantRequest{ID: lease, TTL: LeaseSeconds}
			return errorOf(clientv3.RetryLeaseClient(e.client()).LeaseGrant(ctx, grant))
		})
	}
	// The condition keeps a repeated request from making a second revision.
	written := clientv3.Compare(clientv3.Value(key), "=", value)
	put := clientv3.OpPut(key, value, clientv3.WithLease(clientv3.LeaseID(lease)))
	e.ask(nil, func(ctx context.Context) error {
		return errorOf(e.client().Txn(ctx).If(written).Else(put).Commit())
	})
}

func (e *realEtcd) Delete(key string) {
	e.ask(nil, func(ctx context.Context) error { return errorOf(e.client().Delete(ctx, key)) })
}

func (e *realEtcd) Revoke(lease int64) {
	e.ask(rpctypes.ErrLeaseNotFound, func(ctx context.Context) error {
		return errorOf(e.client().Revoke(ctx, clientv3.LeaseID(lease)))
	})
}

func (e *realEtcd) SetUser(name string, exists bool) {
	if exists {
		e.ask(rpctypes.ErrUserAlreadyExist, func(ctx context.Context) error {
			return errorOf(e.client().UserAddWithOptions(ctx, name, "", &clientv3.UserAddOptions{NoPassword: true}))
		})
		return
	}
	e.ask(rpctypes.ErrUserNotFound, func(ctx context.Context) error {
		return errorOf(e.client().UserDelete(ctx, name))
	})
}

func (e *realEtcd) Compact(rev int64) {
	e.ask(rpctypes.ErrCompacted, func(ctx context.Context) error {
		return errorOf(e.client().Compact(ctx, rev, clientv3.WithCompactPhysical()))
	})
}

func (e *realEtcd) Read(rev int64) (s State, held bool) {
	e.ask(rpctypes.ErrCompacted, func(ctx context.Context) error {
		keys, err := e.client().Get(ctx, "/", clientv3.WithPrefix(), clientv3.WithRev(rev))
		if err != nil {
			return err
		}
		users, err := e.client().UserList(ctx)
		if err != nil {
			return err
		}
		e.clusterIDs[fmt.Sprintf("%016x", keys.Header.ClusterId)] = true
		slices.Sort(users.Users)
		s, held = State{Revision: cmp.Or(rev, keys.Header.Revision), Keys: keys.Kvs, Users: users.Users}, true
		return nil
	})
	return s, held
}

func (e *realEtcd) Save() string {
	path := filepath.Join(e.t.TempDir(), "saved.db")
	e.ask(nil, func(ctx context.Context) error {
		resp, err := e.client().SnapshotWithVersion(ctx)
		if err != nil {
			return err
		}
		data, err := io.ReadAll(resp.Snapshot)
		return errors.Join(err, resp.Snapshot.Close(), os.WriteFile(path, data, 0o600))
	})
	return path
}

func (e *realEtcd) Halt() {
	for i := range e.cluster.Members {
		e.cluster.Kill(i)
	}
}

func (e *realEtcd) Boot() {
	for i := range e.cluster.Members {
		e.cluster.RestartWith(e.t, i, "--initial-cluster-token", e.token)
	}
	e.cluster.WaitHealthy(e.t)
}

// CopyDisks uses cp, which skips the 64 MB that etcd reserves for each file of its log.
func (e *realEtcd) CopyDisks(name string) {
	check(e.t, os.RemoveAll(e.diskDir(name)))
	check(e.t, exec.Command("cp", "-a", "--sparse=always", e.diskDir(inUse), e.diskDir(name)).Run())
}

func (e *realEtcd) UseDisks(name string) {
	e.Wipe()
	check(e.t, os.Rename(e.diskDir(name), e.diskDir(inUse)))
}

func (e *realEtcd) Wipe() { check(e.t, os.RemoveAll(e.diskDir(inUse))) }

func (e *realEtcd) Etcdutl(file string, bump int64, newToken bool) {
	e.Wipe()
	if newToken {
		e.token += "x"
	}
	var peers []string
	for _, m := range e.cluster.Members {
		peers = append(peers, m.Name+"="+m.PeerURL)
	}
	for _, m := range e.cluster.Members {
		lab.Etcdutl(e.t, "snapshot", "restore", file, "--data-dir", m.DataDir, "--name", m.Name,
			"--initial-cluster", strings.Join(peers, ","), "--initial-advertise-peer-urls", m.PeerURL,
			"--initial-cluster-token", e.token, fmt.Sprint("--bump-revision=", bump),
			fmt.Sprint("--mark-compacted=", bump > 0))
	}
}

func (e *realEtcd) EditDatabase(edit func(path string) error) {
	check(e.t, edit(DatabaseIn(e.cluster.DataDir(0))))
}
