package certfile

import (
	"context"
	"crypto/tls"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"etcd-steward/backup/kit"
	"etcd-steward/integration/crash"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/host"
	"etcd-steward/membership/pki"
)

type swapJob struct {
	Root, Tag string
	Pair      Pair
	Chain     []byte // nil reverts
	Step      int    // at which the process dies
	crash.At
}

func (j swapJob) run(t *testing.T) {
	m := &host.Machine{Root: j.Root}
	if j.Chain == nil {
		ok(t, Revert(m, j.Pair, j.Tag))
	} else {
		ok(t, Install(t.Context(), m, j.Pair, must(pki.ParseCertificates(j.Chain)), j.Tag))
	}
}

func TestSwapChild(t *testing.T) {
	var j swapJob
	crash.Job(t, &j)
	reached = func(point string) {
		if j.Step--; j.Step < 0 {
			j.Reach(point)
		}
	}
	j.run(t)
}

// checkKit wants a node kit to have a matching pair, and no other key.
func (r *rig) checkKit(t *testing.T) {
	t.Helper()
	var files []string
	keys := 0
	for _, e := range must(kit.Collect(r.Machine, kit.Options{})).Entries {
		keys += strings.Count(string(e.Data), "BEGIN PRIVATE KEY")
		if e.Target != "" {
			files = append(files, e.Path, "-> "+e.Target)
		} else if !e.Mode.IsDir() {
			files = append(files, e.Path, string(e.Data))
		}
	}
	restored := &rig{Machine: machineWith(t, files...), pair: r.pair}
	if keys > 1 || !restored.loaded(t).Equal(r.loaded(t)) {
		t.Fatalf("the kit has %d keys, or another pair than the machine", keys)
	}
}

func (r *rig) checkSettled(t *testing.T) {
	t.Helper()
	for _, dir := range []string{path.Dir(r.pair.Cert), path.Dir(r.pair.Key)} {
		for _, name := range r.Tree().List(dir) {
			st, _, _ := r.Tree().Entry(path.Join(dir, name))
			if st.Mode()&fs.ModeSymlink != 0 || name[0] == '.' && !strings.HasPrefix(name, keptPrefix) {
				t.Fatalf("%s is left in %s", name, dir)
			}
		}
	}
}

// Install and Revert are killed after every change on disk, and then either repeated or undone.
func TestKilledAtEveryPoint(t *testing.T) {
	lab.System(t)
	lab.SkipShort(t)
	const dir = "/etc/kubernetes/pki/"
	for name, key := range map[string]string{
		"two files": "etcd/s.key", "one file": "etcd/s.crt", "two directories": "keys/s.crt",
		"new": "etcd/s.key",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t, dir+"etcd/s.crt", dir+key, "")
			if name != "new" {
				r.renew(t, "first")
			}
			old, kills := r.loaded(t), 0
			for step, before := 0, -1; kills > before; step++ {
				before = kills
				revert := swapJob{Root: r.Root, Tag: fmt.Sprint(step), Pair: r.pair, Step: step}
				install, chain := revert, r.sign(revert.Tag)
				install.Chain = pki.EncodeCertificates(chain...)
				rounds := [][2]swapJob{{install, revert}, {install, install}, {revert, revert}}
				if name != "two files" && !lab.Soaking() {
					rounds = rounds[:1]
				}
				for _, jobs := range rounds {
					jobs[0].At = crash.Fresh(t)
					if crash.Run(t, "membership/pki/certfile", "TestSwapChild", jobs[0]) {
						kills++
					}
					if got := r.loaded(t); !got.Equal(old) && !got.Equal(chain[0]) {
						t.Fatalf("killed at %v: neither the old pair nor the new one", jobs[0].Points())
					}
					r.checkKit(t)
					jobs[1].run(t)
					if got := r.loaded(t); got.Equal(old) != (jobs[1].Chain == nil) {
						t.Fatalf("killed at %v: the next call left the wrong pair", jobs[0].Points())
					}
					r.checkSettled(t)
				}
			}
			if t.Logf("%d kills", kills); kills < 5 {
				t.Error("too few kills")
			}
		})
	}
}

// A reader that opens the certificate just before the rename, and the key after it, gets a matching pair.
func TestReaderAcrossTheRename(t *testing.T) {
	r := usualRig(t)
	var wg sync.WaitGroup
	var cert []byte
	defer func(before func(string)) { reached = before }(reached)
	reached = func(point string) {
		if point == "linking live to new" {
			wg.Go(func() { cert, _ = os.ReadFile(r.Root + r.pair.Cert) })
			time.Sleep(readerGrace) // without the lease, the read ends before the rename
		}
	}
	r.renew(t, "second")
	wg.Wait()
	_, err := tls.X509KeyPair(cert, must(r.Tree().Read(r.pair.Key)))
	ok(t, err)
}

func TestSwapsUnderHandshakes(t *testing.T) {
	r := usualRig(t)
	cert, key := r.Path(r.pair.Cert), r.Path(r.pair.Key)
	c := lab.StartEtcd(t, lab.EtcdOptions{TLS: true, UnsafeNoFsync: true})
	r.ca = &pki.Authority{
		Cert: must(pki.ParseCertificates(must(os.ReadFile(c.CA.File))))[0],
		Key:  must(pki.ParseKey([]byte(c.CA.KeyPEM(t)))),
	}
	r.renew(t, "trusted")
	c.Stop(0)
	c.RestartWith(t, 0, "--cert-file", cert, "--key-file", key)
	c.WaitHealthy(t)
	addr, conf := strings.TrimPrefix(c.Endpoint(0), "https://"), c.TLSConfig(t)
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer func() { cancel(); wg.Wait() }()
	var good, mismatched atomic.Int64
	for range 2 {
		wg.Go(func() {
			for ctx.Err() == nil {
				began := time.Now()
				conn, err := tls.Dial("tcp", addr, conf)
				if err != nil {
					mismatched.Add(1)
					t.Logf("after %v: %v", time.Since(began), err)
					continue
				}
				good.Add(1)
				_ = conn.Close()
			}
		})
	}
	const swaps = 20
	for i := range swaps {
		want := r.renew(t, fmt.Sprint(i))
		conn := must(tls.Dial("tcp", addr, conf))
		if _ = conn.Close(); !conn.ConnectionState().PeerCertificates[0].Equal(want) {
			t.Error("etcd serves another certificate")
		}
	}
	t.Logf("%d swaps, %d handshakes, %d failed", swaps, good.Load(), mismatched.Load())
	// On a busy machine, etcd can lose the processor for longer than readerGrace between its two reads.
	if good.Load() < swaps || mismatched.Load() > swaps/4 {
		t.Error("too many handshakes failed")
	}
}
