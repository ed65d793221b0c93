package snapshot

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lab"
)

// TestStream: for every version, with and without TLS and encryption, stock etcdutl restores a snapshot that
// was taken during writes, and the member that starts on it has the hash and the number of keys that were
// read from the spool.
func TestStream(t *testing.T) {
	lab.System(t)
	slow(t)
	for _, tc := range []struct {
		version        string
		tls, encrypted bool
	}{{"3.5", true, true}, {"3.6", false, true}, {"3.7", true, false}} {
		t.Run(tc.version, func(t *testing.T) {
			t.Parallel()
			c := filled(t, lab.EtcdOptions{Version: tc.version, TLS: tc.tls}, 20000)
			cli := c.Client(t)
			o := SpoolOptions{Dir: filepath.Join(t.TempDir(), "a", "spool")}
			var id age.Identity
			if tc.encrypted {
				x, err := age.GenerateX25519Identity()
				if err != nil {
					t.Fatal(err)
				}
				id, o.Recipients = x, []age.Recipient{x.Recipient()}
			}
			var done, total int64
			o.Progress = func(d, n int64) { done, total = d, n }
			m := choose(t, cluster(t, c))
			before, stop := write(t, cli)
			s, err := Stream(t.Context(), cluster(t, c), m, o)
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			after := stop()
			if int64(s.Revision) < before || int64(s.Revision) >= after {
				t.Errorf("revision %d, want one between %d, before the stream, and %d, after it", s.Revision,
					before, after)
			}
			if done != s.Size || total != s.Size || s.Seconds <= 0 ||
				!strings.HasPrefix(s.EtcdVersion, tc.version) {
				t.Errorf("got progress %d of %d, %v s, etcd %s; want %d bytes and etcd %s", done, total,
					s.Seconds, s.EtcdVersion, s.Size, tc.version)
			}
			private(t, s, o.Dir)
			info, err := s.Prove(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if info.Revision != s.Revision || info.CompactRevision != s.CompactRevision ||
				info.Size != s.Size {
				t.Errorf("the walk returned %+v, the stream %d, %d and %d bytes", info, s.Revision,
					s.CompactRevision, s.Size)
			}
			whole := content(t, s)
			checkSealed(t, s, id, whole)
			restored(t, tc.version, whole, info.HashKV, info.Keys, s.Revision)
			if err := s.Close(); err != nil {
				t.Error(err)
			}
			noFiles(t, o.Dir)
		})
	}
}

// write changes the cluster until stop, which returns the last revision.
func write(t *testing.T, cli *clientv3.Client) (rev int64, stop func() int64) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var joined sync.WaitGroup
	put := func(i int) int64 {
		r, err := cli.Put(t.Context(), fmt.Sprintf("busy-%d", i%50), fmt.Sprint(i))
		if err != nil {
			t.Error(err)
			return 0
		}
		return r.Header.Revision
	}
	rev = put(0)
	joined.Go(func() {
		for i := 1; ctx.Err() == nil; i++ {
			put(i)
		}
	})
	return rev, func() int64 {
		cancel()
		joined.Wait()
		return put(0)
	}
}

// private checks that only this user can access the spool.
func private(t *testing.T, s *Spool, dir string) {
	t.Helper()
	if st, err := os.Stat(dir); err != nil || st.Mode().Perm() != 0o700 {
		t.Errorf("the spool directory has mode %v, want 0700 (%v)", st.Mode().Perm(), err)
	}
	for _, f := range []*os.File{s.raw, s.object} {
		if st, err := f.Stat(); err != nil || st.Mode().Perm() != 0o600 {
			t.Errorf("a spool file has mode %v, want 0600 (%v)", st.Mode().Perm(), err)
		}
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("the spool's files have names: %v (%v)", left, err)
	}
}

// restored starts a member on a snapshot and compares what it serves.
func restored(t *testing.T, version string, whole []byte, hash uint32, keys int64, rev object.Revision) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "snapshot.db")
	if err := os.WriteFile(file, whole, 0o600); err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(t.TempDir(), "restored")
	lab.Etcdutl(t, "snapshot", "restore", file, "--data-dir", dir)
	r := lab.StartEtcdOn(t, version, dir)
	if got := r.HashKV(t, 0, int64(rev)); got.Hash != hash || got.Header.Revision != int64(rev) {
		t.Errorf("the restored member has hash %d at revision %d, want %d at %d", got.Hash,
			got.Header.Revision, hash, rev)
	}
	count, err := r.Client(t).Get(t.Context(), "\x00", clientv3.WithFromKey(), clientv3.WithCountOnly())
	if err != nil || count.Count != keys {
		t.Errorf("the restored member has %v keys, want %d (%v)", count, keys, err)
	}
}

// TestMemberDies: if a member is killed during the stream, the stream ends at once with the member's name.
func TestMemberDies(t *testing.T) {
	slow(t)
	c := filled(t, lab.EtcdOptions{}, 30000)
	p := startProxy(t, c.Endpoint(0), 8<<20, func() { c.Kill(0) })
	dir := t.TempDir()
	begun := time.Now()
	_, err := Stream(t.Context(), through(t, c, p), choose(t, through(t, c, p)), SpoolOptions{Dir: dir})
	wantError(t, err, p.url+": snapshot stream interrupted after", "see its log")
	if took := time.Since(begun); took > lab.Busy(15*time.Second) {
		t.Errorf("it took %v to notice", took)
	}
	nothingLeft(t, dir)
}

// TestMemberHangs: a stream without progress is aborted when the watchdog's timeout has passed, and not
// earlier.
func TestMemberHangs(t *testing.T) {
	slow(t)
	c := filled(t, lab.EtcdOptions{Version: "3.7", TLS: true}, 30000)
	var hung time.Time
	p := startProxy(t, c.Endpoint(0), 8<<20, func() {
		c.Pause(t, 0)
		hung = time.Now()
	})
	dir := t.TempDir()
	m := choose(t, through(t, c, p))
	const timeout = 5 * time.Second
	_, err := Stream(t.Context(), through(t, c, p), m, SpoolOptions{Dir: dir, StallTimeout: timeout})
	took := time.Since(hung)
	wantError(t, err, "has sent nothing for 5s", "another member")
	if took < timeout || took > lab.Busy(timeout+10*time.Second) {
		t.Errorf("given up %v after it hung, want soon after %v", took, timeout)
	}
	nothingLeft(t, dir)
}

// TestCancel: a cancelled stream returns the context's error.
func TestCancel(t *testing.T) {
	slow(t)
	c := filled(t, lab.EtcdOptions{}, 30000)
	ctx, cancel := context.WithCancel(t.Context())
	p := startProxy(t, c.Endpoint(0), 8<<20, cancel)
	dir := t.TempDir()
	_, err := Stream(ctx, through(t, c, p), choose(t, through(t, c, p)), SpoolOptions{Dir: dir})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want it cancelled", err)
	}
	nothingLeft(t, dir)
}

// TestAnotherMember: if an endpoint leads to another member than before, nothing is streamed.
func TestAnotherMember(t *testing.T) {
	slow(t)
	c := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	m := choose(t, cluster(t, c))
	m.ID++
	dir := t.TempDir()
	_, err := Stream(t.Context(), cluster(t, c), m, SpoolOptions{Dir: dir})
	wantError(t, err, "leads to member", "load balancer")
	nothingLeft(t, dir)
}

// TestWatchdog: a stream without progress is aborted after the timeout, with the side that stalled; one with
// progress never is.
func TestWatchdog(t *testing.T) {
	for name, tc := range map[string]struct {
		local       bool
		words, hint string
	}{
		"member": {false, "the member has sent nothing for 30s", "another member"},
		"disk":   {true, "writing to the spool has stalled for 30s", "disk"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancelCause(t.Context())
				w := startWatchdog(30*time.Second, cancel)
				defer w.timer.Stop()
				for range 100 { // 40 minutes of one message every 25 s
					time.Sleep(25 * time.Second)
					w.progress(false)
				}
				w.progress(tc.local)
				begun := time.Now()
				if err := context.Cause(ctx); err != nil {
					t.Fatalf("aborted in spite of progress: %v", err)
				}
				<-ctx.Done()
				if took := time.Since(begun); took < 30*time.Second || took > 40*time.Second {
					t.Errorf("aborted after %v, want about 30 s", took)
				}
				wantError(t, context.Cause(ctx), tc.words, tc.hint)
			})
		})
	}
}
