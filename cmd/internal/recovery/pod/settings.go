package pod

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.uber.org/zap"

	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/internal/address"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/input"
	"etcd-steward/internal/probe"
)

// mark is in the environment of an etcd that this package has started. wrapperMark precedes the name of a
// wrapper between the two, unless the user has vouched for it.
const (
	mark        = "STEWARD_MEMBER_START=1"
	wrapperMark = "STEWARD_MEMBER_WRAPPER="
)

// An etcd is a command line with its environment, and the settings that follow from them.
type etcd struct {
	process
	patience
	// binary is etcd itself; "" if the program is a wrapper that has not shown it.
	binary string
	// wrapper is the program's name unless it is etcd itself, or vouched for.
	wrapper  string
	route    route
	settings conf.Settings
	// config is the text of its YAML file; nil without one.
	config []byte

	name        string
	dir, walDir string // walDir is "" unless it is apart
	peerURLs    []string
	configured  []recovery.Member
}

// readEtcd takes relative paths to be below workDir.
func readEtcd(args, environ []string, workDir string) (*etcd, error) {
	e := &etcd{process: process{args: args, environ: environ}}
	given := conf.Given{Args: conf.FromScript("etcd's command", flagsIn(args)), Env: conf.Settings{}}
	for _, pair := range environ {
		name, value, _ := strings.Cut(pair, "=")
		given.Env[name] = conf.Setting{Value: value, Source: "the environment"}
	}
	below := func(path string) string {
		if path == "" || filepath.IsAbs(path) {
			return path
		}
		return filepath.Join(workDir, path)
	}
	var err error
	e.settings, _, err = given.Settings(func(path string) (_ conf.Settings, err error) {
		e.config, err = input.ReadFile(below(path), input.MaxFile)
		if err != nil {
			return nil, err
		}
		return conf.ReadEtcdYAML(e.config, path)
	})
	if err != nil {
		return nil, fail.New(fail.Usage, fmt.Errorf("read etcd's settings: %w", err), "")
	}
	e.name = e.value("name")
	e.dir = below(cmp.Or(e.settings["data-dir"].Value, e.name+".etcd"))
	e.walDir = below(e.settings["wal-dir"].Value)
	e.peerURLs = conf.SplitList(e.value("initial-advertise-peer-urls"))
	for _, pair := range conf.SplitList(e.settings["initial-cluster"].Value) {
		name, url, _ := strings.Cut(pair, "=")
		e.configured = append(e.configured, recovery.Member{Name: name, PeerURL: url})
	}
	return e, fail.New(fail.Usage, e.check(), hint.Plain("see docs/operate/pods.md"))
}

// flagsIn leaves out the words with which a wrapper begins, as in "tini -- etcd --name a" or "sh -c SCRIPT".
func flagsIn(args []string) []string {
	rest := args[1:]
	isFlag := func(arg string) bool { return len(arg) > 2 && strings.HasPrefix(arg, "--") }
	if etcdName.MatchString(filepath.Base(args[0])) {
		return rest
	}
	last := 0
	for i, arg := range rest {
		isValue := i > 0 && len(rest[i-1]) > 2 && rest[i-1][0] == '-' && !strings.Contains(rest[i-1], "=")
		if arg == "--" || (!strings.HasPrefix(arg, "-") && !isValue) {
			last = i + 1
		}
		if isFlag(arg) && last > 0 {
			break
		}
	}
	return rest[last:]
}

func (e *etcd) value(flag string) string {
	return cmp.Or(e.settings[flag].Value, conf.FlagDefault(flag))
}

func (e *etcd) check() error {
	for _, flag := range []string{"discovery", "discovery-srv", "discovery-endpoints"} {
		if e.settings[flag].Value != "" {
			return fmt.Errorf("etcd has --%s: name the members with --initial-cluster instead", flag)
		}
	}
	urls := slices.Clone(e.peerURLs)
	for _, m := range e.configured {
		urls = append(urls, m.PeerURL)
	}
	for _, url := range urls {
		isURL := strings.HasPrefix(url, "http://") || strings.HasPrefix(url, "https://")
		if !isURL || strings.ContainsAny(url, "$ ") {
			return fmt.Errorf("%q in etcd's settings is no peer URL such as https://HOST:2380", url)
		}
	}
	switch {
	case len(e.peerURLs) == 0:
		return errors.New("etcd lacks --initial-advertise-peer-urls")
	case e.settings["force-new-cluster"].On():
		return errors.New("etcd has --force-new-cluster, and would leave the others at every start")
	}
	return nil
}

// checkFlags has etcd parse its flags, and stop.
func (e *etcd) checkFlags(ctx context.Context) error {
	if e.binary != e.program {
		return nil
	}
	line := control.TryFlags(ctx, e.program, e.args[1:])
	if line == "" {
		return nil
	}
	return fail.New(fail.Usage, fmt.Errorf("etcd refuses its flags: %.300s", line), "")
}

// minor returns etcd's minor version; 0 if it is unknown.
func (e *etcd) minor(ctx context.Context) int64 {
	const limit = 30 * time.Second // a large program on a cold disk
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, e.binary, "--version") //nolint:gosec // the user's own etcd
	cmd.Env = []string{}
	out, _ := cmd.Output() // then there is no version in it
	_, version, _ := strings.Cut(string(out), "etcd Version: ")
	return minorOf(version)
}

func minorOf(version string) (minor int64) {
	_, _ = fmt.Sscanf(version, "3.%d", &minor) // it stays 0
	return minor
}

// maxLearners returns 0 unless it is set.
func (e *etcd) maxLearners() int {
	n, _ := strconv.Atoi(cmp.Or(e.settings["max-learners"].Value, e.settings["experimental-max-learners"].Value))
	return n
}

func (e *etcd) isOwn(url string) bool { return address.In(e.peerURLs, url) }

// A bootstrap has the settings that etcd reads only at its first start.
type bootstrap struct{ cluster, state, token string }

// become replaces this process by etcd. It returns only an error.
func (e *etcd) become(first bootstrap) error {
	args, environ, err := e.command(first)
	if err != nil {
		return err
	}
	if e.wrapper != "" {
		environ = append(environ, wrapperMark+e.wrapper)
	}
	err = syscall.Exec(e.program, args, append(environ, mark)) //nolint:gosec // the user's own command
	return fmt.Errorf("run %s: %w", e.program, err)
}

// command returns etcd's arguments and environment. The last of equal flags counts, but etcd refuses a flag
// beside its variable, and ignores both beside a YAML file.
func (e *etcd) command(first bootstrap) (args, environ []string, err error) {
	args, environ = slices.Clone(e.args), slices.Clone(e.environ)
	set := func(flag, value string) {
		isIts := func(pair string) bool { return strings.HasPrefix(pair, conf.FlagVariable(flag)+"=") }
		environ = slices.DeleteFunc(environ, isIts)
		if e.route == byVariables {
			environ = append(environ, conf.FlagVariable(flag)+"="+value)
		} else {
			args = append(args, "--"+flag+"="+value)
		}
	}
	config := e.config
	for i, value := range []string{first.cluster, first.state, first.token} {
		switch {
		case value == "" || err != nil:
		case config != nil:
			config, err = conf.SetEtcdYAML(config, bootstrapFlags[i], value)
		default:
			set(bootstrapFlags[i], value)
		}
	}
	if err != nil || config == nil || first == (bootstrap{}) {
		return args, environ, err
	}
	file := filepath.Join(e.own(), "etcd.yaml")
	set("config-file", file)
	err = os.MkdirAll(e.own(), 0o700)
	if err == nil {
		err = atomicfile.Write(file, config, 0o600)
	}
	return args, environ, err
}

// files returns those of etcd's client port, or with the prefix "peer-" those of its peer port.
func (e *etcd) files(prefix string) transport.TLSInfo {
	of := func(flag string) string { return e.settings[prefix+flag].Value }
	return transport.TLSInfo{
		CertFile: of("cert-file"), KeyFile: of("key-file"), TrustedCAFile: of("trusted-ca-file"),
		ClientCertFile: of("client-cert-file"), ClientKeyFile: of("client-key-file"),
		ClientCertAuth:     e.settings[prefix+"client-cert-auth"].On(),
		InsecureSkipVerify: of("cert-file") == "" && e.settings[prefix+"auto-tls"].On(), // as etcd does then
	}
}

type pairFiles struct{ cert, key string }

// clientPairs returns etcd's own certificates that may serve a client. A peer's certificate always does, so
// it comes first.
func (e *etcd) clientPairs() (all []pairFiles) {
	for _, f := range []transport.TLSInfo{e.files("peer-"), e.files("")} {
		if cert := cmp.Or(f.ClientCertFile, f.CertFile); cert != "" {
			all = append(all, pairFiles{cert, cmp.Or(f.ClientKeyFile, f.KeyFile)})
		}
	}
	return all
}

func (e *etcd) peerClientTLS() (*tls.Config, error) { return e.files("peer-").ClientConfig() }

func (e *etcd) peerServerTLS() (*tls.Config, error) {
	files := e.files("peer-")
	if !files.InsecureSkipVerify {
		return files.ServerConfig()
	}
	var hosts []string
	for _, raw := range conf.SplitList(e.value("listen-peer-urls")) {
		u, err := url.Parse(raw)
		if err != nil {
			return nil, err
		}
		hosts = append(hosts, u.Host)
	}
	const years = 1
	files, err := transport.SelfCert(zap.NewNop(), filepath.Join(e.own(), "tls"), hosts, years)
	if err != nil {
		return nil, err
	}
	return files.ServerConfig()
}

// access returns how the members at some client URLs are asked. What steward's configuration leaves open
// comes from etcd's own files.
func (e *etcd) access(configured probe.Access, endpoints []string) (probe.Access, error) {
	a := probe.Access{
		Endpoints: endpoints, Username: configured.Username, Password: configured.Password,
		Timeout: e.forSurvey(), DialOptions: configured.DialOptions,
	}
	isSecure := func(u string) bool { return strings.HasPrefix(u, "https://") }
	if !slices.ContainsFunc(endpoints, isSecure) {
		return a, nil
	}
	a.Endpoints = slices.DeleteFunc(slices.Clone(endpoints), func(u string) bool { return !isSecure(u) })
	server := e.files("")
	own, err := transport.TLSInfo{
		TrustedCAFile: server.TrustedCAFile, InsecureSkipVerify: server.InsecureSkipVerify,
	}.ClientConfig()
	if err != nil {
		return a, err
	}
	a.TLS = cmp.Or(configured.TLS, own).Clone()
	if a.TLS.RootCAs == nil {
		a.TLS.RootCAs, a.TLS.InsecureSkipVerify = own.RootCAs, own.InsecureSkipVerify
	}
	// Unless one is configured, the first is shown whose authority the server accepts.
	for _, files := range e.clientPairs() {
		pair, missing := tls.LoadX509KeyPair(files.cert, files.key)
		if missing == nil {
			a.TLS.Certificates = append(a.TLS.Certificates, pair)
		}
	}
	return a, nil
}
