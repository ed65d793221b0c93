package main

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
)

// rig is what all parts share: one etcd member with the data, one S3 server over TLS, one age key pair.
type rig struct {
	etcd                *lab.Cluster
	s3                  *lab.S3
	dir                 string
	identity, recipient string
	cluster             string // of the repository; "" is bench
	directory           string // the store, in place of s3
	programs            string // their directory below the sources; "" is bin
}

// valueBytes is the size of one value; with its key and etcd's own fields a record takes about 100 bytes
// more.
const (
	valueBytes = 1024
	perKey     = 1200
)

// previousPrograms is the directory of the previous release, below the sources.
const previousPrograms = "bin/tools/previous"

func (b *bench) start() *rig {
	if b.rig == nil {
		b.rig = b.startFilled(false)
	}
	return b.rig
}

// startFilled starts a rig whose values compress 5:1, or 2:1 if they are dense.
func (b *bench) startFilled(dense bool) *rig {
	r := b.startEmpty()
	r.fill(b, 0, b.mb, dense)
	return r
}

func (b *bench) startEmpty() *rig {
	r := &rig{dir: b.TempDir()}
	r.etcd = lab.StartEtcd(b, lab.EtcdOptions{
		Version: "3.6", UnsafeNoFsync: true,
		ExtraArgs: []string{"--quota-backend-bytes=34359738368"},
	})
	r.etcd.AwaitClusterVersion(b)
	r.s3 = lab.StartS3(b, lab.S3Options{})
	r.newIdentity(b)
	return r
}

// fill lets the database grow from one size to another, in MB. It restarts etcd.
func (r *rig) fill(b *bench, from, to int, dense bool) {
	fmt.Fprintf(os.Stderr, "bench: loading %d MB into etcd\n", to-from)
	first := from * 1e6 / perKey
	r.etcd.Stop(0)
	lab.FillOffline(b, r.etcd.DataDir(0), lab.FillOptions{
		First: first, Keys: to*1e6/perKey - first, ValueSize: valueBytes, Seed: 1, Dense: dense,
	})
	r.etcd.Restart(b, 0)
	lab.Eventually(b, 5*time.Minute, "etcd has read its database", func() error { // over a minute at 8 GB
		return exec.Command(lab.Tool(b, "etcdctl"), "--endpoints", r.etcd.Endpoint(0), "endpoint", "health").Run()
	})
}

func (r *rig) newIdentity(b *bench) {
	r.identity = filepath.Join(r.dir, "identity.txt")
	out, err := exec.Command(lab.Tool(b, "age-keygen"), "-o", r.identity).CombinedOutput()
	if err != nil {
		b.Fatalf("age-keygen: %v: %s", err, out)
	}
	_, r.recipient, _ = strings.Cut(strings.TrimSpace(string(out)), "Public key: ")
}

// steward is a run of the program under test against the rig.
func (r *rig) steward(args ...string) *exec.Cmd {
	st := r.store()
	cmd := exec.Command(r.path("steward"), append(args,
		"--store", st.URL, "--cluster", cmp.Or(r.cluster, "bench"))...)
	cmd.Env = append(os.Environ(), "STATE_DIRECTORY="+r.dir)
	if r.s3 != nil {
		cmd.Args = append(cmd.Args, "--s3-endpoint", st.S3.Endpoint, "--s3-ca-file", st.S3.CAFile)
		cmd.Env = append(cmd.Env, "AWS_ACCESS_KEY_ID="+r.s3.Access, "AWS_SECRET_ACCESS_KEY="+r.s3.Secret)
	}
	return cmd
}

func (r *rig) path(program string) string {
	return filepath.Join(lab.Root(), cmp.Or(r.programs, "bin"), program)
}

func (r *rig) store() store.Config {
	if r.s3 == nil {
		return store.Config{URL: "file://" + r.directory}
	}
	return r.s3.StoreConfig()
}

// restore writes a data directory of one member.
func (r *rig) restore(target string, more ...string) *exec.Cmd {
	return r.steward(append([]string{
		"restore", "data-dir", "--identity", r.identity, "--data-dir", target, "--name", "default",
		"--initial-cluster", "default=http://localhost:2380", "--initial-advertise-peer-urls",
		"http://localhost:2380", "--yes",
	}, more...)...)
}

// memoryDir returns a temporary directory that is not on the disk.
func (b *bench) memoryDir() string {
	dir, err := os.MkdirTemp("/dev/shm", "steward-bench-")
	if err != nil {
		b.Fatalf("a directory for the store: %v", err)
	}
	b.Cleanup(func() { b.remove(dir) })
	return dir
}

func (b *bench) remove(path string) {
	if err := os.RemoveAll(path); err != nil {
		b.Fatalf("clean up: %v", err)
	}
}

// policy signs as steward does in the rig: a restore refuses a change log that nobody has signed.
func (r *rig) policy() (*trust.Policy, error) {
	own, err := trust.LoadOrCreateSigner(filepath.Join(r.dir, "signing-key"))
	if err != nil {
		return nil, err
	}
	ring := &trust.Ring{}
	ring.AddOwn(trust.Pin{Host: "bench", Key: own.Key()})
	return &trust.Policy{Ring: ring, Signer: func() (*trust.Signer, error) { return own, nil }}, nil
}

// curl moves one file to or from the S3 server, as a shell pipeline would.
func (r *rig) curl(args ...string) *exec.Cmd {
	return exec.Command("curl", append([]string{
		"-sSf", "--cacert", r.s3.CA.File, "--aws-sigv4", "aws:amz:us-east-1:s3",
		"--user", r.s3.Access + ":" + r.s3.Secret, "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD",
	}, args...)...)
}

// took runs commands one after the other and returns their wall time in seconds and the highest anonymous
// memory of any, in MB. The page cache is written back first, so that no command pays for the one before.
func (b *bench) took(cmds ...*exec.Cmd) (seconds, anonMB float64) {
	b.Helper()
	return b.tookExiting(fail.OK, cmds...)
}

// tookExiting is took for commands that must end with an exit code.
func (b *bench) tookExiting(exit fail.Code, cmds ...*exec.Cmd) (seconds, anonMB float64) {
	b.Helper()
	syscall.Sync()
	start := time.Now()
	for _, cmd := range cmds {
		var out strings.Builder
		if cmd.Stdout == nil {
			cmd.Stdout = &out
		}
		cmd.Stderr = &out
		if err := cmd.Start(); err != nil {
			b.Fatalf("%v: %v", cmd, err)
		}
		stop := make(chan struct{})
		peak := make(chan float64)
		go func() { peak <- watchAnon(cmd.Process.Pid, stop) }()
		err := cmd.Wait()
		close(stop)
		anonMB = max(anonMB, <-peak)
		if cmd.ProcessState.ExitCode() != int(exit) {
			b.Fatalf("%v: %v, want exit code %d: %s", cmd, err, exit, out.String())
		}
	}
	return time.Since(start).Seconds(), anonMB
}

// watchAnon samples a process's anonymous memory (RssAnon of proc(5)) until stop, and returns the highest, in
// MB.
func watchAnon(pid int, stop <-chan struct{}) float64 {
	var peak float64
	for {
		select {
		case <-stop:
			return peak
		case <-time.After(10 * time.Millisecond):
		}
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		if err != nil {
			continue
		}
		for line := range strings.Lines(string(status)) {
			if v, ok := strings.CutPrefix(line, "RssAnon:"); ok {
				kb, _ := strconv.ParseFloat(strings.TrimSuffix(strings.TrimSpace(v), " kB"), 64)
				peak = max(peak, kb/1000)
			}
		}
	}
}
