package api

import (
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	_ "k8s.io/client-go/plugin/pkg/client/auth/oidc" // the one auth-provider that kubectl still has
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"
	"k8s.io/klog/v2"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/input"
	"etcd-steward/internal/rootdir"
	"etcd-steward/internal/term"
	"etcd-steward/internal/version"
)

// ErrNoKubeconfig is returned if no kubeconfig was named and none exists.
var ErrNoKubeconfig = errors.New("no kubeconfig found")

// adminKubeconfigs are where kubeadm, kubespray, RKE2, k3s and k0s leave credentials on a master.
var adminKubeconfigs = []string{
	"/etc/kubernetes/admin.conf", "/etc/kubernetes/super-admin.conf", "/etc/kubernetes/admin.kubeconfig",
	"/etc/rancher/rke2/rke2.yaml", "/etc/rancher/k3s/k3s.yaml", "/var/lib/k0s/pki/admin.conf",
}

var renewHint = hint.F("pass another one with --kubeconfig FILE, or renew it: {kubeadm certs renew admin.conf}")

// Options choose the credentials. The zero value searches for them.
type Options struct {
	Kubeconfig string
	Context    string // "" is the current one
	// Master prefers the admin kubeconfig of this machine to the user's, which may be of any cluster.
	Master bool
}

// An origin is where credentials are from.
type origin struct {
	path, context string
	usual         bool // kubectl finds it without a flag; the path may be a list
}

func (o origin) kubectlFlags() (flags []string) {
	if !o.usual {
		flags = append(flags, "--kubeconfig", o.path)
	}
	if o.context != "" {
		flags = append(flags, "--context", o.context)
	}
	return flags
}

// silenceKlog keeps client-go from logging the errors that it also returns.
var silenceKlog = sync.OnceFunc(func() { klog.SetSlogLogger(slog.New(slog.DiscardHandler)) })

// Connect returns a client without contacting a server. It uses o.Kubeconfig, else $KUBECONFIG, else the
// first usable of ~/.kube/config and the admin kubeconfigs of a master, else the service account of its pod.
func Connect(o Options) (*Client, error) {
	silenceKlog()
	if o.Kubeconfig != "" {
		return origin{o.Kubeconfig, o.Context, false}.connect()
	}
	if list := os.Getenv("KUBECONFIG"); list != "" {
		return origin{list, o.Context, true}.connect()
	}
	var first error
	for _, from := range o.candidates() {
		err := from.checkFound()
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil {
			var c *Client
			if c, err = from.connect(); err == nil {
				return c, nil
			}
		}
		first = cmp.Or(first, err)
	}
	if first != nil {
		return nil, first
	}
	if config, err := rest.InClusterConfig(); err == nil && o.Context == "" {
		return origin{usual: true}.client(config)
	}
	return nil, fail.New(fail.Usage, fmt.Errorf("%w in $KUBECONFIG, ~/.kube or /etc/kubernetes",
		ErrNoKubeconfig), "pass --kubeconfig FILE")
}

func (o Options) candidates() []origin {
	var user, admin []origin
	if home, err := os.UserHomeDir(); err == nil {
		user = append(user, origin{filepath.Join(home, ".kube", "config"), o.Context, true})
	}
	for _, path := range adminKubeconfigs {
		admin = append(admin, origin{path, o.Context, false})
	}
	if o.Master {
		return append(admin, user...)
	}
	return append(user, admin...)
}

// checkFound checks a kubeconfig that nobody has named. Root rejects one that another user can change: a
// kubeconfig can run commands, and sudo can keep $HOME. The owner of a master's files can already run pods.
func (o origin) checkFound() error {
	if _, err := os.Stat(o.path); err != nil {
		return fail.Hint(fmt.Errorf("read kubeconfig: %w", err), "run as root, or pass --kubeconfig FILE")
	}
	if !o.usual || os.Geteuid() != 0 {
		return nil
	}
	if _, err := rootdir.TrustedFile(o.path); err != nil {
		return fail.Refused(fmt.Errorf("kubeconfig %s is not trusted: %w", o.path, err),
			"to use it anyway, pass --kubeconfig "+term.ShellWord(o.path))
	}
	return nil
}

func (o origin) connect() (*Client, error) {
	file, err := o.loadFiles()
	if err == nil {
		err = input.Check(input.MaxFile, filesOfContext(file, cmp.Or(o.context, file.CurrentContext))...)
	}
	if errors.Is(err, fs.ErrPermission) {
		return nil, fail.Hint(fmt.Errorf("read kubeconfig %s: %w", o.path, fs.ErrPermission),
			"run as root, or pass --kubeconfig FILE")
	}
	if err != nil {
		// The parser can quote the whole file.
		return nil, fail.New(fail.Usage, fmt.Errorf("read kubeconfig: %.300s", err.Error()),
			"pass --kubeconfig FILE")
	}
	config, err := clientcmd.NewNonInteractiveClientConfig(*file, o.context, &clientcmd.ConfigOverrides{},
		o.loadingRules()).ClientConfig()
	if clientcmd.IsEmptyConfig(err) {
		err = errors.New("no context is selected")
	}
	if err != nil {
		o.context = ""
		return nil, fail.New(fail.Usage, fmt.Errorf("kubeconfig %s: %w", o.path, err),
			(&Client{origin: o}).Kubectl("config", "get-contexts"))
	}
	if input.IsPipe(o.path) {
		config.AuthConfigPersister = unsavedTokens{}
	}
	if end := certificateEnd(config); !end.IsZero() && time.Now().After(end) {
		return nil, fail.Hint(fmt.Errorf("the client certificate of kubeconfig %s expired at %s", o.path,
			term.Time(end)), renewHint)
	}
	return o.client(config)
}

func (o origin) client(config *rest.Config) (*Client, error) {
	config.UserAgent = "steward/" + version.Get().Version
	config.QPS = -1 // callers bound their concurrency, and the server has its own flow control
	config.WarningHandler = rest.NoWarnings{}
	transport, err := rest.TransportFor(config)
	if err != nil {
		return nil, fail.Hint(fmt.Errorf("kubeconfig %s: %w", o.path, err), "pass --kubeconfig FILE")
	}
	return newClient(config, o, &patientTransport{next: transport})
}

// certificateEnd returns when the client certificate expires, or zero. The server would say only 401.
func certificateEnd(config *rest.Config) (end time.Time) {
	loaded := rest.CopyConfig(config)
	if rest.LoadTLSFiles(loaded) != nil {
		return end
	}
	if block, _ := pem.Decode(loaded.CertData); block != nil {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			end = cert.NotAfter
		}
	}
	return end
}

// maxKubeconfig has room for some 700 clusters with embedded certificates.
const maxKubeconfig = 4 << 20

// loadFiles reads the kubeconfig, or merges a list of them. client-go itself reads files of any size.
func (o origin) loadFiles() (*clientcmdapi.Config, error) {
	if input.IsPipe(o.path) {
		text, err := input.ReadFile(o.path, maxKubeconfig)
		if err != nil {
			return nil, err
		}
		return clientcmd.Load(text)
	}
	rules := o.loadingRules()
	if err := input.Check(maxKubeconfig, rules.GetLoadingPrecedence()...); err != nil {
		return nil, err
	}
	return rules.Load()
}

// loadingRules also say where refreshed OIDC tokens are saved. An issuer may accept each refresh token only
// once, so kubectl needs the new one.
func (o origin) loadingRules() *clientcmd.ClientConfigLoadingRules {
	if list := filepath.SplitList(o.path); o.usual && len(list) > 1 {
		return &clientcmd.ClientConfigLoadingRules{Precedence: list}
	}
	return &clientcmd.ClientConfigLoadingRules{ExplicitPath: o.path}
}

// unsavedTokens is for a kubeconfig that came through a pipe.
type unsavedTokens struct{}

func (unsavedTokens) Persist(map[string]string) error { return nil }

// filesOfContext returns the certificates, keys and tokens that a context names.
func filesOfContext(file *clientcmdapi.Config, name string) (paths []string) {
	chosen := file.Contexts[name]
	if chosen == nil {
		return nil
	}
	if cluster := file.Clusters[chosen.Cluster]; cluster != nil {
		paths = append(paths, cluster.CertificateAuthority)
	}
	if user := file.AuthInfos[chosen.AuthInfo]; user != nil {
		paths = append(paths, user.ClientCertificate, user.ClientKey, user.TokenFile)
		if user.AuthProvider != nil {
			paths = append(paths, user.AuthProvider.Config["idp-certificate-authority"])
		}
	}
	return paths
}

// ContextNamespace returns the namespace that kubectl would use without -n; "" if the context has none, or
// cannot be read. It runs no plugin, and leaves a kubeconfig in a pipe to Connect.
func ContextNamespace(o Options) string {
	silenceKlog()
	from := o.candidates()[0]
	if named := cmp.Or(o.Kubeconfig, os.Getenv("KUBECONFIG")); named != "" {
		from = origin{path: named, usual: o.Kubeconfig == ""}
	}
	if input.IsPipe(from.path) {
		return ""
	}
	if file, err := from.loadFiles(); err == nil {
		if chosen := file.Contexts[cmp.Or(o.Context, file.CurrentContext)]; chosen != nil {
			return chosen.Namespace
		}
	}
	return ""
}
