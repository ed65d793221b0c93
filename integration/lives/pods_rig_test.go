package lives

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"filippo.io/age"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// A podLayout is how a life's members are set up.
type podLayout struct {
	version string
	// spelling is where etcd's settings are: flags, variables or file.
	spelling string
	// namesAll is false if the settings name only the first member, as after a StatefulSet has grown.
	namesAll, tls, password, walApart bool
	// slowDNS makes each lookup take most of a second. wrapped puts a script between steward and etcd.
	slowDNS, wrapped bool
	// previous begins with the programs of the previous release.
	previous bool
}

// A statefulSet has three members behind `steward member start`, each in a network of its own, and one
// stewardd.
type statefulSet struct {
	podLayout
	t      *testing.T
	random *rand.Rand
	wires  *wires
	dir    string
	ca     *lab.CA
	client lab.Pair
	pods   []*pod
	// spare is the only pod of a second installation.
	spare  *pod
	daemon *lab.Process
	// hurried is this tree's steward for the pods.
	hurried string
	// store is the URL of the store, and bucket its directory.
	store, bucket string
	env           []string
	// namespace is the index of the pods' domain.
	namespace atomic.Int32

	mu sync.Mutex
	// acknowledged are the keys that etcd has confirmed, and clusters the IDs of those that have.
	acknowledged []string
	clusters     []uint64
	// foundings is how many clusters the life has allowed so far.
	foundings int
	// writing is held during each write.
	writing sync.Mutex
	login   bool
}

// A pod is started again whenever it ends, as by a kubelet.
type pod struct {
	name, dir, address, endpoint, peerURL string
	steward                               string
	enter, command, env                   []string
	cli                                   *clientv3.Client

	mu     sync.Mutex
	pid    int
	remove func() // nil while it is not scheduled
}

const podConfig = `store: %s
s3: {endpoint: %q, region: us-east-1}
encryption: {recipients: [%s], identity_file: %s}
trust: {key_file: %[5]s/signing-key}
listen: %[6]s
clusters:
- name: main
  endpoints: [%[7]s]
  changes: {flush: 1s}
  snapshot: {spool: %[5]s/spool}
  heal: {promote: true}
`

func newStatefulSet(t *testing.T, layout podLayout, random *rand.Rand) *statefulSet {
	lab.NeedRoot(t)
	s := &statefulSet{podLayout: layout, t: t, random: random, wires: newWires(t, 4), dir: t.TempDir()}
	s.foundings, s.hurried = 1, machines.HurriedSteward(t)
	s3 := lab.StartS3(t, lab.S3Options{Host: s.wires.address(testHost), PlainHTTP: true})
	s.env = []string{
		"AWS_ACCESS_KEY_ID=" + s3.Access, "AWS_SECRET_ACCESS_KEY=" + s3.Secret, "AWS_EC2_METADATA_DISABLED=true",
		"HOME=" + s.dir, "PATH=" + os.Getenv("PATH"), lab.Threads(), lab.Collections(),
	}
	scheme := "http"
	if s.tls {
		scheme, s.ca = "https", lab.NewCA(t)
		s.client = s.ca.Issue(t, "root", time.Now().Add(lab.Valid))
	}
	s.store, s.bucket = s3.URL(), filepath.Join(s3.Dir, s3.Bucket)
	s.serveNames()
	var endpoints []string
	for i := range 4 {
		p := &pod{name: fmt.Sprint("etcd-", i), address: s.wires.address(i), enter: s.enterPod(i)}
		p.dir, p.steward = filepath.Join(s.dir, p.name), s.program("steward")
		p.endpoint = fmt.Sprintf("%s://%s:2379", scheme, p.address)
		p.peerURL = fmt.Sprintf("%s://%s.%s:2380", scheme, p.name, namespaces[0])
		s.pods = append(s.pods, p)
		endpoints = append(endpoints, p.endpoint)
	}
	s.pods, s.spare, endpoints = s.pods[:3], s.pods[3], endpoints[:3]
	identity, err := age.GenerateX25519Identity()
	check(t, err)
	config := fmt.Sprintf(podConfig, s3.URL(), s3.Endpoint, identity.Recipient(), s.file("identity", identity.String()),
		s.dir, lab.FreeAddr(t), strings.Join(endpoints, ", "))
	if s.password {
		config += "  username: root\n  password_file: " + s.file("password", lab.RootPassword) + "\n"
	}
	s.env = append(s.env, "STEWARD_CONFIG="+s.file("steward.yaml", config))
	if s.tls { // the members take their own certificates
		config += fmt.Sprintf("  tls: {ca: %s, cert: %s, key: %s}\n", s.ca.File, s.client.Cert, s.client.Key)
	}
	s.file("stewardd.yaml", config)
	s.startDaemon()
	for _, p := range s.pods {
		s.configure(p, s.pods)
	}
	s.connect()
	t.Cleanup(s.close)
	return s
}

func (s *statefulSet) program(name string) string {
	if s.previous {
		path, err := filepath.EvalSymlinks(lab.Tool(s.t, "previous/"+name)) // as its hints name it
		check(s.t, err)
		return path
	}
	if name == "steward" {
		return s.hurried
	}
	return lab.Built(name)
}

func (s *statefulSet) startDaemon() {
	daemon := exec.Command(s.program("stewardd"), "--config", filepath.Join(s.dir, "stewardd.yaml"))
	daemon.Env = append(slices.Clone(s.env), "STATE_DIRECTORY="+s.t.TempDir(), "CACHE_DIRECTORY="+s.t.TempDir())
	s.daemon = lab.Start(s.t, "stewardd", daemon)
}

func (s *statefulSet) file(name, text string) string {
	path := filepath.Join(s.dir, name)
	check(s.t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// An etcdFlag has a name without dashes.
type etcdFlag struct{ flag, value string }

func (s *statefulSet) settings(p *pod, peers []*pod) []etcdFlag {
	if !s.namesAll {
		peers = peers[:1]
	}
	var members []string
	for _, peer := range peers {
		members = append(members, peer.name+"="+peer.peerURL)
	}
	all := []etcdFlag{
		{"name", p.name},
		{"data-dir", filepath.Join(p.dir, "data")},
		{"listen-peer-urls", strings.Replace(p.endpoint, "2379", "2380", 1)},
		{"initial-advertise-peer-urls", p.peerURL},
		{"listen-client-urls", p.endpoint},
		{"advertise-client-urls", p.endpoint},
		{"initial-cluster", strings.Join(members, ",")},
		{"initial-cluster-state", "new"},
		{"log-level", "warn"},
		{"bcrypt-cost", "4"}, // or a login takes longer than the writer waits
	}
	if s.walApart {
		all = append(all, etcdFlag{"wal-dir", s.walOf(p)})
	}
	if s.tls {
		pair := s.ca.IssueFor(s.t, p.name, time.Now().Add(lab.Valid), p.address, p.name+"."+namespaces[0],
			p.name+"."+namespaces[1])
		for _, port := range []string{"", "peer-"} {
			all = append(all, etcdFlag{port + "cert-file", pair.Cert}, etcdFlag{port + "key-file", pair.Key},
				etcdFlag{port + "trusted-ca-file", s.ca.File}, etcdFlag{port + "client-cert-auth", "true"})
		}
	}
	return all
}

func (s *statefulSet) walOf(p *pod) string {
	if s.walApart {
		return filepath.Join(p.dir, "wal")
	}
	return filepath.Join(p.dir, "data", "member", "wal")
}

func (s *statefulSet) configure(p *pod, peers []*pod, flags ...string) {
	p.command = slices.Concat([]string{p.steward, "member", "start", "--new", "--restore"}, flags, []string{"--"})
	if s.wrapped {
		p.command = append(p.command, "sh", "-c", `exec "$0" "$@"`)
	}
	p.command = append(p.command, lab.Tool(s.t, "etcd-"+s.version))
	p.env = slices.Clone(s.env)
	text := ""
	for _, x := range s.settings(p, peers) {
		text += x.flag + ": " + x.value + "\n"
		switch s.spelling {
		case "flags":
			p.command = append(p.command, "--"+x.flag+"="+x.value)
		case "variables":
			p.env = append(p.env, "ETCD_"+strings.ToUpper(strings.ReplaceAll(x.flag, "-", "_"))+"="+x.value)
		}
	}
	if s.spelling == "file" {
		p.command = append(p.command, "--config-file", s.file(p.name+".yaml", text))
	}
}

// connect gives each pod a client that leads only to it.
func (s *statefulSet) connect() {
	for _, p := range s.pods {
		s.connectTo(p)
	}
}

func (s *statefulSet) connectTo(p *pod) {
	config := clientv3.Config{Endpoints: []string{p.endpoint}, Logger: zap.NewNop()}
	config.DialTimeout = 5 * time.Second
	if s.tls {
		config.TLS = lab.ClientTLS(s.t, s.ca, s.client)
	}
	if s.login {
		config.Username, config.Password = "root", lab.RootPassword
	}
	var cli *clientv3.Client
	lab.Eventually(s.t, 3*time.Minute, "a client of "+p.name, func() (err error) {
		cli, err = clientv3.New(config)
		return err
	})
	s.t.Cleanup(func() { _ = cli.Close() })
	p.cli = cli
}

func (s *statefulSet) logOf(p *pod) string { return filepath.Join(s.dir, p.name+".log") }

// schedule runs pods until they are removed.
func (s *statefulSet) schedule(pods ...*pod) {
	for _, p := range pods {
		ctx, cancel := context.WithCancel(context.Background())
		var done sync.WaitGroup
		emptyDir := s.t.TempDir()
		p.remove = func() { cancel(); done.Wait() }
		done.Go(func() {
			for ctx.Err() == nil {
				s.runOnce(ctx, p, emptyDir)
				time.Sleep(300 * time.Millisecond)
			}
		})
	}
}

func (s *statefulSet) runOnce(ctx context.Context, p *pod, emptyDir string) {
	log, err := os.OpenFile(s.logOf(p), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		s.t.Error(err)
		return
	}
	defer func() { _ = log.Close() }()
	words := slices.Concat(p.enter, p.command)
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(slices.Clone(p.env), "STATE_DIRECTORY="+emptyDir), log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	runtime.LockOSThread() // the child ends with the thread that has started it
	defer runtime.UnlockOSThread()
	if cmd.Start() != nil {
		return // it was removed meanwhile
	}
	p.setPID(cmd.Process.Pid)
	_ = cmd.Wait()
	p.kill() // a container ends with all its processes
	p.setPID(0)
}

func (p *pod) setPID(pid int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pid = pid
}

func (p *pod) kill() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.pid != 0 {
		_ = syscall.Kill(-p.pid, syscall.SIGKILL)
	}
}

func (s *statefulSet) unschedule(pods ...*pod) {
	for _, p := range pods {
		if p.remove != nil {
			p.remove()
		}
		p.remove = nil
	}
}

func (s *statefulSet) close() {
	all := append(slices.Clip(s.pods), s.spare)
	s.unschedule(all...)
	for _, p := range all {
		if s.t.Failed() {
			log := s.said(p)
			s.t.Logf("--- %s\n%s", p.name, log[max(0, len(log)-6000):])
		}
	}
}

// said returns a pod's log without what etcd survives.
func (s *statefulSet) said(p *pod) (log string) {
	text, _ := os.ReadFile(s.logOf(p))
	for line := range strings.Lines(string(text)) {
		if !strings.HasPrefix(line, `{"level":"`) || strings.HasPrefix(line, `{"level":"fatal"`) ||
			strings.HasPrefix(line, `{"level":"panic"`) {
			log += line[:min(len(line)-1, 2000)] + "\n"
		}
	}
	return log
}

// write keeps writing through each member, so that a second cluster would acknowledge something.
func (s *statefulSet) write(ctx context.Context) {
	for n := 0; ctx.Err() == nil; n++ {
		s.writing.Lock()
		limited, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
		key := fmt.Sprint("/written/", n)
		answer, err := s.pods[n%3].cli.Put(limited, key, "value")
		cancel()
		if err == nil {
			s.note(key, answer.Header.GetClusterId())
		}
		s.writing.Unlock()
		time.Sleep(100 * time.Millisecond)
	}
}

func (s *statefulSet) note(key string, cluster uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.acknowledged = append(s.acknowledged, key)
	if len(s.clusters) == 0 || s.clusters[len(s.clusters)-1] != cluster {
		s.clusters = append(s.clusters, cluster)
	}
}

// settle waits for some voters, and checks both promises.
func (s *statefulSet) settle(voters int) {
	s.t.Helper()
	lab.Eventually(s.t, 3*time.Minute, fmt.Sprint(voters, " voters"), func() error { return s.areVoters(voters) })
	s.mu.Lock()
	clusters := slices.Clone(s.clusters)
	s.mu.Unlock()
	if len(clusters) > s.foundings {
		s.t.Fatalf("the clusters %x have acknowledged writes, want at most %d in turn", clusters, s.foundings)
	}
	for _, p := range s.pods[:voters] {
		s.checkWrites(p)
	}
}

func (s *statefulSet) checkWrites(p *pod) {
	s.t.Helper()
	s.mu.Lock()
	acknowledged := slices.Clone(s.acknowledged)
	s.mu.Unlock()
	var got *clientv3.GetResponse
	lab.Eventually(s.t, time.Minute, "a read", func() (err error) {
		got, err = p.cli.Get(s.t.Context(), "/written/", clientv3.WithPrefix(), clientv3.WithKeysOnly())
		return err
	})
	has := map[string]bool{}
	for _, kv := range got.Kvs {
		has[string(kv.Key)] = true
	}
	lost := slices.DeleteFunc(slices.Clone(acknowledged), func(key string) bool { return has[key] })
	if len(lost) > 0 {
		s.t.Fatalf("%s lacks %d of %d acknowledged writes: %v", p.name, len(lost), len(acknowledged), lost)
	}
}

func (s *statefulSet) areVoters(n int) error {
	ctx, cancel := context.WithTimeout(s.t.Context(), 3*time.Second)
	defer cancel()
	var ids []uint64
	for _, p := range s.pods[:n] {
		list, err := p.cli.MemberList(ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", p.name, err)
		}
		voters := 0
		for _, m := range list.Members {
			if !m.GetIsLearner() && m.GetName() != "" {
				voters++
			}
		}
		if voters != n || len(list.Members) != n {
			return fmt.Errorf("%s has %v", p.name, list.Members)
		}
		ids = append(ids, list.Header.GetClusterId())
	}
	if len(slices.Compact(ids)) != 1 {
		return errors.New("the members are of different clusters")
	}
	return nil
}
