package diagnosis

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/tools/txtar"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
)

const recordings = "testdata/outputs.txtar"

// A stage is one etcd with sound data, which is about to be started.
type stage struct {
	t            *testing.T
	version, dir string
	// command has the program, and whatever runs it. env and flags are added to it.
	command, env, flags []string
	client, peer        string
}

func (s *stage) flag(more ...string) { s.flags = append(s.flags, more...) }

func (s *stage) shell(script string) {
	cmd := exec.CommandContext(s.t.Context(), "sh", "-euc", script)
	cmd.Dir = s.dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.t.Fatalf("%s: %v: %s", script, err, out)
	}
}

func (s *stage) take(addr string) {
	l := forge.Must(net.Listen("tcp", addr))
	s.t.Cleanup(func() { _ = l.Close() })
}

// secure gives a side, "" or "peer-", a certificate in the files cert, key and ca.
func (s *stage) secure(side string) {
	ca := lab.NewCA(s.t)
	until := time.Now().Add(lab.Valid)
	pair, other := ca.Issue(s.t, "m1", until), ca.Issue(s.t, "m2", until)
	s.shell(fmt.Sprintf("cp %s cert; cp %s key; cp %s ca; cp %s other-key; chown %d cert key ca",
		pair.Cert, pair.Key, ca.File, other.Key, etcdUser))
	s.flag("--"+side+"cert-file="+s.dir+"/cert", "--"+side+"key-file="+s.dir+"/key",
		"--"+side+"trusted-ca-file="+s.dir+"/ca")
	if side == "" {
		s.flag("--listen-client-urls=https://"+s.client, "--advertise-client-urls=https://"+s.client)
	} else {
		s.flag("--listen-peer-urls=https://" + s.peer)
	}
}

// mount puts a copy of the data on a file system of its own, and runs a script on that.
func (s *stage) mount(size, script string) {
	s.shell(fmt.Sprintf("mv data was; mkdir data; mount -t tmpfs -o size=%s none data; rm -f was/member/wal/*.tmp; "+
		"cp -a --sparse=always was/. data; %s", size, script))
	s.t.Cleanup(func() { _ = syscall.Unmount(s.dir+"/data", syscall.MNT_DETACH) })
}

const etcdUser = 901

// run starts etcd, and returns its output once it has ended. With serve, it calls that and stops etcd.
func (s *stage) run(serve func()) string {
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	args := append(s.command[1:], "--name=m1", "--data-dir="+s.dir+"/data",
		"--listen-client-urls=http://"+s.client, "--advertise-client-urls=http://"+s.client,
		"--listen-peer-urls=http://"+s.peer)
	var out strings.Builder
	cmd := exec.CommandContext(ctx, s.command[0], append(args, s.flags...)...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append([]string{"GOMAXPROCS=1"}, s.env...), &out, &out
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: etcdUser, Gid: etcdUser}}
	forge.Must(0, cmd.Start())
	if serve != nil {
		serve()
		forge.Must(0, cmd.Process.Signal(syscall.SIGTERM))
	}
	_ = cmd.Wait()
	if ctx.Err() != nil {
		s.t.Fatalf("etcd has not ended:\n%s", &out)
	}
	return out.String()
}

// send waits until etcd has accepted a request.
func (s *stage) send(method, path, body string) {
	lab.Eventually(s.t, 30*time.Second, "etcd takes a write", func() error {
		request := forge.Must(http.NewRequest(method, "http://"+s.client+path, strings.NewReader(body)))
		answer, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		_ = answer.Body.Close()
		if answer.StatusCode >= http.StatusMultipleChoices {
			return fmt.Errorf("status %d", answer.StatusCode)
		}
		return nil
	})
}

func (s *stage) use(version string) {
	s.shell("cp " + lab.Tool(s.t, "etcd-"+version) + " etcd")
	s.command = []string{s.dir + "/etcd"}
}

// fill makes the data anew, with a version of etcd.
func (s *stage) fill(version string, serve func()) {
	s.shell(fmt.Sprintf("rm -rf data; install -d -m 700 -o %d -g %[1]d data", etcdUser))
	s.use(version)
	s.run(func() {
		s.send(http.MethodPost, "/v3/kv/put", `{"key": "YQ==", "value": "Yg=="}`)
		serve()
	})
}

func newStage(t *testing.T, version string) *stage {
	dir := forge.Must(os.MkdirTemp("", "stage-"))
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	forge.Must(0, os.Chmod(dir, 0o755))
	s := &stage{t: t, version: version, dir: dir, client: lab.FreeAddr(t), peer: lab.FreeAddr(t)}
	s.flag("--heartbeat-interval=10", "--election-timeout=100")
	s.fill(version, func() {})
	return s
}

var (
	stackTrace = regexp.MustCompile(`,"stacktrace":".*"\}`)
	timeStamp  = regexp.MustCompile(`"ts":"[^"]*",`)
)

// shorten keeps a recording small: the first lines of a stack or a usage, and of the routine only the end.
func (s *stage) shorten(output string) (kept string) {
	const routineKept, plainKept = 3, 8
	output = strings.NewReplacer(s.dir+"/data", "/var/lib/etcd", s.dir, "/etc/etcd", s.client, "127.0.0.1:2379",
		s.peer, "127.0.0.1:2380").Replace(output)
	output = timeStamp.ReplaceAllString(stackTrace.ReplaceAllString(output, "}"), "")
	routine, plain := strings.Count(output, `{"level":"info"`), 0
	for line := range strings.Lines(output) {
		switch {
		case strings.HasPrefix(line, `{"level":"info"`):
			routine--
			if routine >= routineKept || len(line) > 400 {
				continue
			}
		case !strings.HasPrefix(line, "{"):
			plain++
			if plain > plainKept {
				continue
			}
		}
		kept += line
	}
	return kept
}

// TestRecordOutputs starts real etcd with each breakage, and checks its output as TestOutputs does. With
// STEWARD_UPDATE=1 it writes the recordings: read the difference.
func TestRecordOutputs(t *testing.T) {
	lab.Soak(t)
	lab.NeedRoot(t)
	archive := &txtar.Archive{Comment: []byte("The output of real etcd, shortened. TestRecordOutputs writes it.\n")}
	for _, b := range breakages {
		for _, version := range b.versions() {
			t.Run(filepath.Join(b.name, version), func(t *testing.T) {
				s := newStage(t, version)
				b.cause(s)
				output := s.run(nil)
				b.check(t, output)
				file := txtar.File{Name: b.name + "/" + version, Data: []byte(s.shorten(output))}
				archive.Files = append(archive.Files, file)
			})
		}
	}
	if os.Getenv("STEWARD_UPDATE") != "" {
		forge.Must(0, os.WriteFile(recordings, txtar.Format(archive), 0o644))
	}
}
