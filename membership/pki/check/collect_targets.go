package check

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
)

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
