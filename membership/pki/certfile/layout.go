package certfile

import (
	"cmp"
	"os"
	"path"
	"slices"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
)

// A Role is a use of a certificate.
type Role string

// The roles.
const (
	Server     Role = "server"      // cert-file
	Gateway    Role = "gateway"     // client-cert-file
	Peer       Role = "peer"        // peer-cert-file
	PeerClient Role = "peer-client" // peer-client-cert-file
	APIServer  Role = "apiserver"   // etcd-certfile
	Admin      Role = "admin"       // health checks and etcdctl, unless they borrow the server's pair
	Daemon     Role = "stewardd"    // only if it has a pair of its own
)

// A Pair is a certificate and its key. They can be the same file.
type Pair struct {
	Roles     []Role
	Cert, Key string
	// CA is the bundle that its holder trusts, or "".
	CA string
	// UID, GID and the supplementary Groups are those of the process that reads the pair.
	UID, GID int
	Groups   []int
	// Proof is set by [Prove] if another user can replace the files.
	Proof *Proof `json:",omitempty"`
}

// Has reports whether the pair is used in a role.
func (p Pair) Has(r Role) bool { return slices.Contains(p.Roles, r) }

// A Layout has one pair for each certificate file.
type Layout struct {
	Pairs []Pair
	// trusted are the bundles by role: roles that share a pair need not share a bundle.
	trusted map[Role]string
}

// Of returns the pair of a role, with the bundle that is trusted in that role.
func (l Layout) Of(r Role) (Pair, bool) {
	for _, p := range l.Pairs {
		if p.Has(r) {
			if ca, ok := l.trusted[r]; ok {
				p.CA = ca
			}
			return p, true
		}
	}
	return Pair{}, false
}

// Trusted returns the bundle of a role, also if the role has no pair of its own; "" if there is none.
func (l Layout) Trusted(r Role) string { return l.trusted[r] }

// Bundles returns the sorted paths of all trust bundles.
func (l Layout) Bundles() (all []string) {
	for _, p := range l.Pairs {
		all = append(all, p.CA)
	}
	for _, ca := range l.trusted {
		all = append(all, ca)
	}
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(ca string) bool { return ca == "" })
}

// Find returns the files that an etcd and its clients on this machine use. Auto-TLS has none. On a machine
// with API servers only, e is nil.
func Find(m *host.Machine, e *host.Workload, daemon DaemonClusters) (Layout, error) {
	return findLayout(m, e, daemon, false)
}

// Propose is [Find] with conventional paths for the missing files of mutual TLS. The result stays the same
// while those paths are configured one by one.
func Propose(m *host.Machine, e *host.Workload, daemon DaemonClusters) (Layout, error) {
	return findLayout(m, e, daemon, true)
}

// finder collects a layout.
type finder struct {
	Layout
	machine *host.Machine
	daemon  DaemonClusters
	propose bool
	err     error // the first one
}

func findLayout(m *host.Machine, e *host.Workload, daemon DaemonClusters, propose bool) (Layout, error) {
	f := &finder{Layout: Layout{trusted: map[Role]string{}}, machine: m, daemon: daemon, propose: propose}
	c := ConventionOf(m, e)
	if e != nil {
		f.addConfigured(Server, e, "cert-file", "key-file", "trusted-ca-file", c.Server)
		f.addConfigured(Gateway, e, "client-cert-file", "client-key-file", "trusted-ca-file",
			conf.CertFiles{CA: c.Server.CA})
		f.addConfigured(Peer, e, "peer-cert-file", "peer-key-file", "peer-trusted-ca-file", c.Peer)
		f.addConfigured(PeerClient, e, "peer-client-cert-file", "peer-client-key-file",
			"peer-trusted-ca-file", conf.CertFiles{CA: c.Peer.CA})
	}
	for _, w := range APIServers(m, e) {
		f.addConfigured(APIServer, w, "etcd-certfile", "etcd-keyfile", "etcd-cafile", c.APIServer)
	}
	if e != nil {
		f.addAdmin(e, c.Admin)
	}
	f.addDaemon(e)
	return f.Layout, f.err
}

// APIServers returns the API servers of this machine that are clients of e's cluster.
func APIServers(m *host.Machine, e *host.Workload) []*host.Workload {
	return slices.DeleteFunc(m.Part("kube-apiserver"), func(w *host.Workload) bool {
		return e != nil && len(m.Etcds) > 1 && !e.Serves(w.EtcdServers())
	})
}

// addConfigured adds the files that three settings of a workload name.
func (f *finder) addConfigured(r Role, w *host.Workload, cert, key, ca string, usual conf.CertFiles) {
	files := conf.CertFiles{Cert: f.settingPath(w, cert), Key: f.settingPath(w, key)}
	files.CA = f.settingPath(w, ca)
	if f.propose {
		files.CA = cmp.Or(files.CA, usual.CA)
		if files.Cert == "" || files.Key == "" {
			files.Cert, files.Key = usual.Cert, usual.Key
		}
	}
	f.trusted[r] = files.CA
	if files.Cert != "" && files.Key != "" {
		p, err := readerOf(f.machine, w)
		f.err = cmp.Or(f.err, err)
		f.addPair(r, files, p)
	}
}

func (f *finder) settingPath(w *host.Workload, flag string) string {
	if w.Value(flag) == "" {
		return ""
	}
	file, err := w.HostPath(w.Value(flag))
	f.err = cmp.Or(f.err, fail.Refused(err, "mount the directory of --"+flag+" from this machine"))
	return file
}

// addPair adds a role to the pair with these files. p has the reader of a new pair.
func (f *finder) addPair(r Role, files conf.CertFiles, p Pair) {
	f.trusted[r] = files.CA
	for i := range f.Pairs {
		if known := &f.Pairs[i]; sameFile(f.machine, known.Cert, files.Cert) {
			if r != Daemon && !known.Has(r) {
				known.Roles = append(known.Roles, r)
			}
			return
		}
	}
	p.Roles, p.Cert, p.Key, p.CA = []Role{r}, files.Cert, files.Key, files.CA
	f.Pairs = append(f.Pairs, p)
}

func (f *finder) addAdmin(e *host.Workload, files conf.CertFiles) {
	if _, ok := f.Of(Server); !ok {
		return
	}
	t := f.machine.Tree()
	if beside := conf.KubeadmCerts(path.Dir(f.trusted[Server])).Admin; t.Exists(beside.Cert) {
		files = beside
	}
	files.CA = f.trusted[Server]
	if own := etcdctlFiles(e); own.Cert != "" && own.Key != "" && t.Exists(own.Cert) {
		files = conf.CertFiles{Cert: own.Cert, Key: own.Key, CA: cmp.Or(own.CA, files.CA)}
	}
	if f.propose || t.Exists(files.Cert) {
		f.addPair(Admin, files, ownReader())
	}
}

func etcdctlFiles(e *host.Workload) conf.CertFiles {
	return conf.EtcdctlCerts(func(variable string) string { return e.Etcdctl[variable].Value })
}

func ownReader() Pair { return Pair{UID: os.Geteuid(), GID: os.Getegid()} }

// ConventionOf returns the file names of the installer that has set up a machine. e can be nil.
func ConventionOf(m *host.Machine, e *host.Workload) conf.CertConvention {
	kubeadm := conf.KubeadmCerts(conf.KubeadmCertDir)
	if e == nil {
		if kops := conf.KOpsCerts(); m.Tree().Exists(path.Dir(kops.APIServer.Cert)) {
			return kops
		}
		return kubeadm
	}
	for _, flag := range []string{"cert-file", "peer-cert-file"} {
		file, _ := e.HostPath(e.Value(flag))
		node := strings.TrimSuffix(strings.TrimPrefix(path.Base(file), "member-"), ".pem")
		for _, c := range conf.CertConventions(node) {
			if file == c.Server.Cert || file == c.Peer.Cert {
				return c
			}
		}
	}
	switch {
	case !isFirstEtcd(m, e) && e.Kind == host.StaticPod:
		own := conf.KubeadmCerts(path.Join(path.Dir(conf.KubeadmCertDir), e.Name))
		own.APIServer = kubeadm.APIServer
		return own
	case !isFirstEtcd(m, e):
		return conf.PlainCerts(path.Join(conf.PlainCertDir, e.Name))
	case e.Kind == host.StaticPod:
		return kubeadm
	case slices.Contains(e.Files, "/etc/etcd.env"):
		return conf.KubesprayCerts(m.Hostname)
	}
	return conf.PlainCerts(conf.PlainCertDir)
}

// isFirstEtcd reports whether a machine's default files belong to e, and not to another etcd beside it.
func isFirstEtcd(m *host.Machine, e *host.Workload) bool {
	return e == nil || len(m.Etcds) < 2 || e.Name == "etcd"
}
