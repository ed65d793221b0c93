package datadir

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/etcdutl/v3/snapshot"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/plaintext"
)

// Served describes the data that a booted etcd serves: Keys and HashKV at the requested revision, and the
// newest one, which grows when leases expire.
type Served struct {
	object.Database
	Seconds float64 // of etcdutl's restore and etcd's start
}

// startWithin bounds etcd's start. Reading its keys takes about two seconds per GiB, on a slow disk ten times
// that.
const startWithin = 10 * time.Minute

// Boot proves that a snapshot can be restored without this program: stock etcdutl restores it as a single
// member into a directory below scratch, and a stock etcd there says what it serves at the given revision.
// The directory is removed afterwards.
//
// etcd runs in this process and listens nowhere, so the data is not exposed. It is asked directly, so a
// snapshot with authentication needs no password. A damaged database can make etcd panic or end the process:
// where that matters, run Boot in a separate process.
func Boot(ctx context.Context, dbPath, scratch string, at revision.Revision) (s Served, err error) {
	dir, err := os.MkdirTemp(scratch, "boot-")
	if err != nil {
		return s, err
	}
	owned := plaintext.OwnPath(dir)
	defer func() { err = errors.Join(err, owned.Release()) }()
	st, err := os.Stat(dbPath)
	if err != nil {
		return s, err
	}
	began := time.Now()
	dataDir := filepath.Join(dir, "data")
	if err := stockRestore(dbPath, dataDir, st.Size()); err != nil {
		return s, fmt.Errorf("etcdutl snapshot restore: %w", err)
	}
	if err := ctx.Err(); err != nil {
		return s, err
	}
	e, err := embed.StartEtcd(bootConfig(dataDir, st.Size()))
	if err != nil {
		return s, fmt.Errorf("start etcd on the restored directory: %w", err)
	}
	defer e.Close()
	if err := awaitReady(ctx, e); err != nil {
		return s, err
	}
	s, err = readServed(ctx, e, at)
	s.Seconds = time.Since(began).Seconds()
	return s, err
}

func awaitReady(ctx context.Context, e *embed.Etcd) error {
	late := time.NewTimer(startWithin)
	defer late.Stop()
	select {
	case <-e.Server.ReadyNotify():
		return nil
	case <-e.Server.StopNotify():
		return errors.New("etcd stopped while it was starting on the restored directory")
	case <-late.C:
		return fmt.Errorf("etcd was not ready within %v on the restored directory", startWithin)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// bootURL is a placeholder in the restored membership. Nothing listens there.
const bootURL = "http://127.0.0.1:2380"

// stockRestore is `etcdutl snapshot restore` with its defaults.
func stockRestore(dbPath, dataDir string, size int64) error {
	return snapshot.NewV3(zap.NewNop()).Restore(snapshot.RestoreConfig{
		SnapshotPath: dbPath, Name: "boot", OutputDataDir: dataDir, PeerURLs: []string{bootURL},
		InitialCluster:      "boot=" + bootURL,
		InitialClusterToken: "steward-boot",
		SkipHashCheck:       size%512 != 32, // a file without its trailer
		InitialMmapSize:     uint64(size) + 64<<20,
	})
}

func bootConfig(dataDir string, size int64) *embed.Config {
	c := embed.NewConfig()
	c.Name, c.Dir = "boot", dataDir
	c.ListenPeerUrls, c.ListenClientUrls = nil, nil
	c.UnsafeNoFsync = true
	// a full quota would raise an alarm that the snapshot does not have
	c.QuotaBackendBytes = max(8<<30, 4*size)
	// On a fatal message etcd would end this process, so it becomes a panic.
	quiet := zap.New(zapcore.NewNopCore(), zap.WithFatalHook(zapcore.WriteThenPanic))
	c.ZapLoggerBuilder = embed.NewZapLoggerBuilder(quiet)
	return c
}

// readServed reads from etcd's store directly, past its network and authentication.
func readServed(ctx context.Context, e *embed.Etcd, at revision.Revision) (s Served, err error) {
	kv := e.Server.KV()
	hash, current, err := kv.HashStorage().HashByRev(int64(at))
	if err != nil {
		return s, fmt.Errorf("compute HashKV at revision %d (current revision %d): %w", at, current, err)
	}
	s.HashKV, s.Revision = hash.Hash, revision.Revision(current)
	s.CompactRevision = revision.Revision(max(0, hash.CompactRevision)) // etcd says -1 for never
	all, err := kv.Range(ctx, []byte{0}, []byte{}, mvcc.RangeOptions{Rev: int64(at), CountOnly: true})
	if err != nil {
		return s, fmt.Errorf("count the keys at revision %d: %w", at, err)
	}
	s.Keys = int64(all.Count)
	leases, err := e.Server.LeaseLeases(e.Server.AuthStore().WithRoot(ctx),
		&etcdserverpb.LeaseLeasesRequest{})
	if err != nil {
		return s, fmt.Errorf("list leases: %w", err)
	}
	s.Leases = len(leases.Leases)
	for _, a := range e.Server.Alarms() {
		s.Alarms = append(s.Alarms, a.Alarm.String())
	}
	slices.Sort(s.Alarms)
	s.Alarms = slices.Compact(s.Alarms)
	s.AuthEnabled, s.AuthRevision = e.Server.AuthStore().IsAuthEnabled(), e.Server.AuthStore().Revision()
	return s, nil
}

// Scratch is an etcd on a disposable data directory, which runs in this process.
type Scratch struct{ etcd *embed.Etcd }

// StartScratch starts etcd on the directory of a single member, and waits until it is ready. It listens only
// on the Unix socket, whose name must end with ":0" and whose directory must be private. A damaged database
// can end the process.
func StartScratch(ctx context.Context, dataDir, socket string) (*Scratch, error) {
	st, err := os.Stat(DBPath(dataDir))
	if err != nil {
		return nil, err
	}
	c := bootConfig(dataDir, st.Size())
	c.ListenClientUrls, c.EnableGRPCGateway = []url.URL{{Scheme: "unix", Host: socket}}, false
	c.TickMs, c.ElectionMs = 10, 100 // or it would wait up to a second to elect itself
	e, err := embed.StartEtcd(c)
	if err != nil {
		return nil, fmt.Errorf("start etcd on the restored directory: %w", err)
	}
	if err := awaitReady(ctx, e); err != nil {
		e.Close()
		return nil, err
	}
	return &Scratch{e}, nil
}

// Inspect returns what etcd serves at a revision. Then it disables authentication, so that clients of the
// socket need no password.
func (s *Scratch) Inspect(ctx context.Context, at revision.Revision) (Served, error) {
	served, err := readServed(ctx, s.etcd, at)
	s.etcd.Server.AuthStore().AuthDisable()
	return served, err
}

// Wait returns when etcd stops or ctx ends, and closes etcd.
func (s *Scratch) Wait(ctx context.Context) error {
	defer s.etcd.Close()
	select {
	case <-s.etcd.Server.StopNotify():
		return errors.New("etcd has stopped")
	case <-ctx.Done():
		return nil
	}
}
