package change

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"

	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/host/control"
	"etcd-steward/membership"
	"etcd-steward/membership/pki"
	"etcd-steward/membership/pki/certfile"
)

// requested has a new machine's signing requests, in DER. Their keys never leave it.
type requested struct {
	Requests [][]byte `json:"requests,omitempty"`
}

// signed is the answer. Each list of certificates is in concatenated DER.
type signed struct {
	Chains    [][]byte `json:"chains,omitempty"`
	ClientCAs []byte   `json:"client_cas,omitempty"`
	PeerCAs   []byte   `json:"peer_cas,omitempty"`
}

// futureFiles returns the new member's etcd, and where its certificates belong. No other machine's result
// names a path.
func (l *local) futureFiles() (*host.Workload, certfile.Layout, error) {
	w, err := l.wanted(l.basis, "", l.etcd)
	if err != nil && !errors.Is(err, control.ErrNoPKI) {
		return nil, certfile.Layout{}, err
	}
	layout, err := certfile.Find(l.Machine, w.etcd, l.Daemon)
	admin := conf.KubeadmCerts(conf.KubeadmCertDir).Admin
	if _, found := layout.Of(certfile.Admin); !found && layout.Trusted(certfile.Server) == admin.CA {
		layout.Pairs = append(layout.Pairs, // steward and kubeadm expect it
			certfile.Pair{Roles: []certfile.Role{certfile.Admin}, Cert: admin.Cert, Key: admin.Key})
	}
	return w.etcd, layout, err
}

// requestCertificates stages a key for each certificate that does not exist.
func (l *local) requestCertificates(ctx context.Context) error {
	e, layout, err := l.futureFiles()
	if err != nil || !leadsHere(l.basis.Adds.PeerURL) {
		return cmp.Or(l.checkMachine(ctx), err) // with the machine's other problems
	}
	var peers []string
	for _, m := range l.basis.Members {
		peers = append(peers, m.PeerURLs...)
	}
	var out requested
	for _, pair := range layout.Pairs {
		if l.Machine.Tree().Exists(pair.Cert) {
			continue
		}
		if pair, err = certfile.Prove(l.Machine, pair, nil, false); err != nil {
			return err
		}
		csr, err := certfile.Request(l.Machine, e, pair, certfile.Hosts(l.Machine, e, peers), l.Plan.ID)
		if err != nil {
			return err
		}
		out.Requests = append(out.Requests, csr.Raw)
	}
	l.Output = out
	return nil
}

// installCertificates writes the missing bundles, and the certificates for the staged keys.
func (l *local) installCertificates(ctx context.Context) error {
	var answer signed
	if _, err := l.Result(membership.ActionSignCertificates, &answer); err != nil || len(answer.Chains) == 0 {
		return err
	}
	_, layout, err := l.futureFiles()
	if err != nil {
		return err
	}
	if err := errors.Join(l.installBundle(layout.Trusted(certfile.Server), answer.ClientCAs),
		l.installBundle(layout.Trusted(certfile.Peer), answer.PeerCAs)); err != nil {
		return err
	}
	for _, pair := range layout.Pairs {
		if err := l.installPair(ctx, pair, answer.Chains); err != nil {
			return err
		}
	}
	if l.site.Certified == nil {
		return nil
	}
	return l.site.Certified()
}

func (l *local) installBundle(file string, der []byte) error {
	if file == "" || l.Machine.Tree().Exists(file) {
		return nil
	}
	cas, err := x509.ParseCertificates(der)
	if err != nil {
		return fmt.Errorf("read the CAs for %s: %w", file, err)
	}
	return certfile.WriteBundle(l.Machine, file, cas, l.Plan.ID)
}

func (l *local) installPair(ctx context.Context, pair certfile.Pair, chains [][]byte) error {
	key, err := certfile.Staged(l.Machine, pair, l.Plan.ID)
	if err != nil || key == nil {
		return err
	}
	pair.Proof = &certfile.Proof{} // a key file that was left there does not choose the new one's owner
	for _, der := range chains {
		chain, err := x509.ParseCertificates(der)
		if err == nil && len(chain) > 0 && pki.HasKey(chain[0], key.Public()) {
			l.Say("writing %s", pair.Cert)
			return certfile.Install(ctx, l.Machine, pair, chain, l.Plan.ID)
		}
	}
	return nil // the check of the machine reports it if it is still missing
}

// uninstallCertificates moves the plan's certificates and bundles aside.
func (l *local) uninstallCertificates(context.Context) error {
	var answer signed
	if _, err := l.Result(membership.ActionSignCertificates, &answer); err != nil || len(answer.Chains) == 0 {
		return err
	}
	_, layout, err := l.futureFiles()
	for _, pair := range slices.Backward(layout.Pairs) {
		err = errors.Join(err, certfile.Revert(l.Machine, pair, l.Plan.ID))
	}
	for _, file := range layout.Bundles() {
		err = errors.Join(err, certfile.RevertBundle(l.Machine, file, l.Plan.ID))
	}
	return err
}
