package survivor

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"syscall"
	"time"

	"github.com/coreos/go-semver/semver"
	"go.etcd.io/etcd/server/v3/embed"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/platform"
)

const (
	readyWithin = 10 * time.Minute // etcd replays its log, on a slow disk
	stopWithin  = 2 * time.Minute
	copyName    = "data" // of the copy in the working directory
)

// force runs etcd on the copy in dir until it leads a cluster of one and has applied the whole log, and stops
// it. etcd can reach nothing and nobody can reach it: it has a network namespace of its own if the kernel
// allows that, and it listens on sockets in dir.
func (e engine) force(ctx context.Context, dir, name string, log *os.File) error {
	ready, closeReady, err := listenReady(dir)
	if err != nil {
		return err
	}
	defer closeReady()
	p, err := e.start(ctx, dir, name, log)
	if err != nil {
		return fmt.Errorf("start etcd %s: %w", e.version, err)
	}
	late := time.NewTimer(readyWithin)
	defer late.Stop()
	select {
	case <-ready:
	case <-p.ended:
		if ctx.Err() != nil || p.err == nil && e.own != nil {
			return ctx.Err()
		}
		return fmt.Errorf("etcd %s ended on the copy: %s", e.version, p.cmd.ProcessState)
	case <-late.C:
		p.kill()
		return fmt.Errorf("etcd %s was not ready on the copy within %v", e.version, readyWithin)
	}
	return p.stop()
}

// listenReady returns a channel that is closed when etcd tells its init system that it is ready: it leads,
// and a request of its own went through the log.
func listenReady(dir string) (ready chan struct{}, closeAll func(), err error) {
	d, err := os.Open(dir)
	if err != nil {
		return nil, nil, err
	}
	defer func() { _ = d.Close() }()
	// The path of a socket must be short.
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{
		Name: platform.SocketPath(d, readySocket), Net: "unixgram",
	})
	if err != nil {
		return nil, nil, fmt.Errorf("listen in %s: %w", dir, err)
	}
	ready = make(chan struct{})
	go func() {
		text := make([]byte, 4096)
		for {
			n, err := conn.Read(text)
			if err != nil {
				return
			}
			if string(text[:n]) == "READY=1" {
				close(ready)
				return
			}
		}
	}()
	return ready, func() { _ = conn.Close() }, nil
}

const readySocket = "ready"

const (
	heartbeatMs = 10
	electionMs  = 100
)

// arguments returns etcd's flags. The paths are relative to the working directory.
func (e engine) arguments(name string) []string {
	if e.own != nil {
		return append(slices.Clone(e.own), name)
	}
	args := []string{
		"--name=" + name, "--data-dir=" + copyName, "--force-new-cluster",
		// Before 3.5.13, etcd wants a port in the name of a socket.
		"--listen-peer-urls=unix://peer:0", "--listen-client-urls=unix://client:0",
		"--advertise-client-urls=http://127.0.0.1:1", "--enable-grpc-gateway=false", "--unsafe-no-fsync",
		fmt.Sprintf("--heartbeat-interval=%d", heartbeatMs),
		fmt.Sprintf("--election-timeout=%d", electionMs), "--log-outputs=stderr",
	}
	if e.version != nil && e.version.Minor < 5 {
		// It notes how far it has applied the log only when it writes a key or a raft snapshot.
		args = append(args, "--snapshot-count=1")
	}
	return args
}

// process is an etcd that ends with this process.
type process struct {
	cmd   *exec.Cmd
	ended chan struct{}
	err   error // of its end
}

// isolations are the ways to take the network away, the best first. Root can create a network namespace,
// other users can within a user namespace, unless that is forbidden.
var isolations = []uintptr{platform.OwnNetwork, platform.OwnUsers | platform.OwnNetwork, 0}

func (e engine) start(ctx context.Context, dir, name string, log *os.File) (*process, error) {
	started := make(chan error)
	p := &process{ended: make(chan struct{})}
	go func() {
		// The kernel ends the child with the thread that started it.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		var err error
		for _, flags := range isolations {
			p.cmd = e.command(ctx, dir, name, log, flags)
			if err = p.cmd.Start(); err == nil {
				break
			}
		}
		started <- err
		if err == nil {
			p.err = p.cmd.Wait()
			close(p.ended)
		}
	}()
	return p, <-started
}

func (e engine) command(ctx context.Context, dir, name string, log *os.File, flags uintptr) *exec.Cmd {
	cmd := exec.CommandContext(ctx, e.path, e.arguments(name)...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, log, log
	const nowhere = "http://127.0.0.1:1" // a proxy for former peers, in case the network is there
	cmd.Env = []string{"NOTIFY_SOCKET=" + readySocket, "HTTP_PROXY=" + nowhere, "HTTPS_PROXY=" + nowhere}
	cmd.SysProcAttr = platform.Child(flags)
	return cmd
}

func (p *process) kill() {
	_ = p.cmd.Process.Kill()
	<-p.ended
}

// stop ends etcd in order, so that its database includes the whole log.
func (p *process) stop() error {
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		return fmt.Errorf("stop etcd: %w", err)
	}
	select {
	case <-p.ended:
		// The status tells nothing: stopped right after its start, etcd can close its database and then exit
		// with "listener failed". checkReplayed judges the database itself.
		return nil
	case <-time.After(stopWithin):
		p.kill()
		return fail.Hint(fmt.Errorf("etcd did not stop within %v", stopWithin), "check the disk")
	}
}

// engine is an etcd program.
type engine struct {
	path    string
	version *semver.Version
	own     []string // arguments with which this program calls Serve; nil for a stock etcd
}

// findEngine returns the first program that can read the log of an etcd of this version.
func findEngine(ctx context.Context, o Options, version string) (engine, error) {
	e, err := control.FindProgram(ctx, o.Programs, o.Own, version)
	return engine{e.Path, e.Version, e.Own}, err
}

// Boot starts etcd in quarantine on a disposable data directory, as a cluster of one, and stops it once it
// has committed a request. It uses the first of o.Programs that runs, or else o.Own, and returns its version.
// The directory must be called "data", and its parent must be private: it gets etcd's sockets and log.
func Boot(ctx context.Context, o Options, dataDir, member string) (version string, err error) {
	dir, name := filepath.Split(dataDir)
	if name != copyName {
		return "", fmt.Errorf("boot %s: the directory is not called %q", dataDir, copyName)
	}
	e, err := findEngine(ctx, o, "")
	if err != nil {
		return "", err
	}
	log, err := os.Create(filepath.Join(dir, "etcd.log"))
	if err != nil {
		return "", err
	}
	defer func() { _ = log.Close() }()
	if err := e.force(ctx, dir, member, log); err != nil {
		text, _ := os.ReadFile(log.Name())
		return "", fmt.Errorf("%w: %.300s", err, lastWords(text))
	}
	return e.version.String(), nil
}

// fatalLine matches the lines that a stack trace or the usage follows.
var fatalLine = regexp.MustCompile(`^panic: |"level":"fatal"|^invalid value |^flag provided but not defined`)

// lastWords returns the line of etcd's log that says why it ended.
func lastWords(log []byte) (last []byte) {
	for line := range bytes.Lines(log) {
		if line = bytes.TrimSpace(line); len(line) > 0 {
			last = line
		}
		if fatalLine.Match(line) {
			break
		}
	}
	return last
}

// Serve replays the log of the copy in the working directory with the etcd that is part of this program, and
// returns when its database includes all of it. etcd can end the process, so call it in a child process only:
// that of [Options.Own].
func Serve(ctx context.Context, name string) error {
	c := embed.NewConfig()
	c.Name, c.Dir, c.ForceNewCluster = name, copyName, true
	c.ListenPeerUrls, c.ListenClientUrls = nil, nil
	c.TickMs, c.ElectionMs, c.UnsafeNoFsync = heartbeatMs, electionMs, true
	c.LogOutputs = []string{"stderr"}
	e, err := embed.StartEtcd(c)
	if err != nil {
		return fmt.Errorf("start etcd: %w", err)
	}
	defer e.Close()
	select {
	case <-e.Server.ReadyNotify():
		return nil
	case <-e.Server.StopNotify():
		return errors.New("etcd stopped while it was starting")
	case <-ctx.Done():
		return ctx.Err()
	}
}
