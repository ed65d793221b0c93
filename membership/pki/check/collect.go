package check

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/probe"
)

// CollectOptions choose what is collected in addition to the files that the machine's settings name.
type CollectOptions struct {
	// Etcd restricts the roles of etcds to this one; nil: all.
	Etcd *host.Workload
	// View has the members and their versions. Without it, they come from the settings and the program.
	View *probe.View
	// Endpoints and TLS are steward's own, as a client.
	Endpoints []string
	TLS       host.ClientTLS
	// Thorough also examines routes, DNS, the owners of files, and files that no setting names.
	Thorough bool
	// Handshakes bounds each new connection; with 0, none is made.
	Handshakes time.Duration
}

// CollectMachine returns the roles of a machine.
func CollectMachine(ctx context.Context, m *host.Machine, o CollectOptions) []Role {
	c := newCollector(m, o)
	c.addMachine(ctx)
	return c.probeAll(ctx)
}

// ForHealth judges the files of a machine, unless all its etcds belong to other clusters than the view's. It
// opens no connection, so it can be repeated without filling etcd's log.
func ForHealth(ctx context.Context, m *host.Machine, v *probe.View, now time.Time) []Result {
	var asked []string
	for _, a := range v.Answers {
		asked = append(asked, a.Endpoint)
	}
	o := CollectOptions{View: v, Etcd: m.EtcdAt(asked)}
	for i := range m.Etcds {
		if _, ok := memberOf(v, &m.Etcds[i]); ok {
			o.Etcd = &m.Etcds[i]
		}
	}
	if o.Etcd == nil && len(m.Etcds) > 0 {
		return nil
	}
	return Judge(CollectMachine(ctx, m, o), now)
}

// memberOf returns the ID of an etcd in a view.
func memberOf(v *probe.View, e *host.Workload) (id uint64, ok bool) {
	if v == nil {
		return 0, false
	}
	for _, member := range v.Agreed().Members {
		if slices.ContainsFunc(e.URLs("initial-advertise-peer-urls"),
			func(u string) bool { return address.In(member.PeerURLs, u) }) {
			return member.ID, true
		}
	}
	return 0, false
}

// A collector builds the roles of one machine.
type collector struct {
	CollectOptions
	reader
	roles []Role
	dials map[*Probe]dial
}

func newCollector(m *host.Machine, o CollectOptions) *collector {
	return &collector{CollectOptions: o, reader: reader{m, o.Thorough}, dials: map[*Probe]dial{}}
}

// addMachine adds all roles of the machine, and returns its etcds.
func (c *collector) addMachine(ctx context.Context) (members []*member) {
	for i := range c.m.Etcds {
		if e := &c.m.Etcds[i]; c.Etcd == nil || e == c.Etcd {
			members = append(members, c.newMember(ctx, e))
		}
	}
	clients := c.findClients(members)
	for _, e := range members {
		e.addClientSide(clients)
		e.addPeerSide(ctx)
	}
	for _, k := range clients {
		c.addClient(k, members)
	}
	c.addControlPlane()
	c.addUnnamed(members)
	for _, p := range c.m.Problems {
		if errors.Is(p.Err, fs.ErrPermission) {
			c.addRole(Role{Name: "settings", File: File{Path: p.Path, Err: p.Err, Hidden: true}})
		}
	}
	return members
}

func (c *collector) addRole(r Role) { c.roles = append(c.roles, r) }

// hasRoleAt reports whether a file or a URL already has a role.
func (c *collector) hasRoleAt(where string) bool {
	return slices.ContainsFunc(c.roles, func(r Role) bool { return r.Where() == where })
}

// A reader reads the files of a machine.
type reader struct {
	m      *host.Machine
	owners bool // whether to check that programs can read their files
}

func (r reader) fileAt(path string) File {
	f := File{Path: path}
	if path == "" {
		return f
	}
	f.Data, f.Err = r.m.Tree().Read(path)
	f.Hidden = errors.Is(f.Err, fs.ErrPermission)
	if st, err := r.m.Tree().Stat(path); err == nil {
		f.Modified = st.ModTime()
	}
	return f
}

// fileIn reads the file that a setting names.
func (r reader) fileIn(w *host.Workload, flag string) File {
	s := w.Settings[flag]
	if s.Unclear != "" {
		return File{Path: "--" + flag, Hidden: true, Err: errors.New("it depends on " + s.Unclear)}
	}
	if s.Value == "" {
		return File{}
	}
	path, err := w.HostPath(s.Value)
	if err != nil {
		return File{Path: s.Value, Hidden: true, Err: errors.New("only " + w.Name + " sees that path")}
	}
	f := r.fileAt(path)
	if r.owners && r.isDenied(w, path) {
		f.DeniedTo = w.User
	}
	return f
}

// isDenied reports whether a workload certainly cannot read a file. A supplementary group or an ACL can grant
// the permissions of the file's group: then only a handshake tells.
func (r reader) isDenied(w *host.Workload, path string) bool {
	st, err := r.m.Tree().Stat(path)
	if err != nil || w.User == "" || w.Container {
		return false
	}
	uid, gid, err := control.RunsAs(r.m, w)
	owner, ok := st.Sys().(*syscall.Stat_t)
	return err == nil && ok && control.Unreadable(r.m, uid, gid, path) != "" &&
		control.Unreadable(r.m, uid, int(owner.Gid), path) != ""
}

// startOf returns when the process of a workload started; zero if it does not run.
func (r reader) startOf(w *host.Workload) (at time.Time) {
	if pid := w.ProcessOn(r.m); pid != 0 {
		at, _ = r.m.StartedAt(pid)
	}
	return at
}

// trusting returns a verifier with a CA file, or with the system's CAs if none is set.
func trusting(ca File) Verifier {
	v := Verifier{CA: ca}
	if ca.Path == "" {
		v.System, _ = x509.SystemCertPool()
	}
	return v
}

// withScheme returns the URLs that have a scheme.
func withScheme(scheme string, urls []string) []string {
	return slices.DeleteFunc(slices.Clone(urls),
		func(u string) bool { return !strings.HasPrefix(u, scheme+"://") })
}

// hostsOf returns the hosts of the https URLs, without wildcard addresses.
func hostsOf(urls ...string) (hosts []string) {
	for _, raw := range withScheme("https", urls) {
		if u, err := url.Parse(raw); err == nil && !net.ParseIP(u.Hostname()).IsUnspecified() {
			hosts = append(hosts, u.Hostname())
		}
	}
	return hosts
}

// CollectTargets returns the roles of files, directories and listeners (HOST:PORT or a URL). A file that the
// machine uses has all its roles there. With strict, every other certificate must be trusted by o.TLS.CA, and
// every listener is approached with o.TLS.
func CollectTargets(ctx context.Context, m *host.Machine, o CollectOptions, strict bool, names []string,
) ([]Role, error) {
	t := targets{collector: newCollector(m, o), strict: strict}
	t.members = t.addMachine(ctx)
	t.known, t.roles = t.roles, nil
	for _, name := range names {
		if err := t.addTarget(name); err != nil {
			return nil, fail.New(fail.Usage, err,
				"pass a certificate, a kubeconfig, a directory or HOST:PORT")
		}
	}
	return t.probeAll(ctx), nil
}

// targets selects from the roles of a machine, and adds others.
type targets struct {
	*collector
	strict  bool
	members []*member
	known   []Role
}

func (t *targets) addTarget(name string) error {
	path, err := filepath.Abs(name)
	if err != nil {
		return err
	}
	st, err := t.m.Tree().Stat(path)
	addr := strings.TrimSuffix(strings.TrimPrefix(strings.TrimPrefix(name, "https://"), "http://"), "/")
	_, port, notAddr := net.SplitHostPort(addr)
	switch f := t.fileAt(path); {
	case err != nil && notAddr == nil && !strings.Contains(addr, "/"):
		t.addEndpoint("https://"+addr, port)
	case err == nil && st.IsDir():
		for _, entry := range t.m.Tree().List(path) {
			f := t.fileAt(filepath.Join(path, entry))
			if slices.Contains([]string{".crt", ".cer", ".der", ".crl"}, filepath.Ext(entry)) ||
				filepath.Ext(entry) == ".pem" && bytes.Contains(f.Data, []byte("BEGIN CERTIFICATE-")) {
				t.addFile(f)
			} else {
				t.addKubeconfigInUse(f)
			}
		}
	case err != nil && !f.Hidden:
		return fmt.Errorf("%s: %w", name, err)
	default:
		f.Hidden = false // the user has asked for this very file
		t.addFile(f)
	}
	return nil
}

// addKubeconfigInUse is addKubeconfig, with the programs of this machine that have loaded the file.
func (t *targets) addKubeconfigInUse(f File) bool {
	if !t.hasRoleAt(f.Path) {
		for _, r := range t.known {
			if r.Name == "kubeconfig" && r.Holder != "" && r.File.Path == f.Path {
				t.addRole(r)
			}
		}
	}
	return t.addKubeconfig(f, nil)
}

func (t *targets) addFile(f File) {
	if t.hasRoleAt(f.Path) || t.addKubeconfigInUse(f) {
		return
	}
	first := len(t.roles)
	for _, r := range t.known {
		if f.Err == nil && r.Holder != "" && (r.File.Path == f.Path || r.Key.Path == f.Path) {
			t.addRole(r)
		}
	}
	if len(t.roles) > first {
		return
	}
	r := t.guessRole(f, t.members)
	if ca := t.fileAt(t.TLS.CA); t.strict || r.Verifiers == nil && namesIssuer(ca, f) {
		r.Verifiers = []Verifier{{CA: ca}}
	}
	t.addRole(r)
}

// addEndpoint approaches a listener as a client, or as a peer if the port is that of this machine's
// peers.
func (t *targets) addEndpoint(url, port string) {
	k := t.newClient("server", "", nil, t.TLS)
	for _, e := range t.members {
		if !t.strict && slices.ContainsFunc(e.listOf("listen-peer-urls"),
			func(u string) bool { return strings.HasSuffix(u, ":"+port) }) {
			k = client{role: "peer server", pair: e.dialsWith(peerSide), ca: e.fileOf("peer-trusted-ca-file")}
		}
	}
	t.addRole(Role{
		Name: k.role, Kind: Endpoint, URL: strings.TrimPrefix(url, "https://"), Required: true,
		Verifiers: []Verifier{k.verifierOf(url)}, Probes: t.planProbes(dial{pair: k.pair}, url),
	})
}
