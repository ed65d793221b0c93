package rollout

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/certs"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/host/control"
	"etcd-steward/membership/pki"
	"etcd-steward/membership/pki/certfile"
	"etcd-steward/membership/rolling"
)

// A machine is this one at one moment.
type machine struct {
	*host.Machine
	control *control.Control
	daemon  certfile.DaemonClusters
	basis   *Basis
	// changes is false on a machine that only signs.
	changes    bool
	member     Member
	etcd       *host.Workload // nil without a member
	apiServers []*host.Workload
}

func (s *Site) detect(b *Basis, party string) (*machine, error) {
	control := *s.Control
	control.Machine = host.Detect(s.Control.Machine.Root)
	m := &machine{
		daemon:  s.Daemon,
		Machine: control.Machine, control: &control, basis: b, changes: slices.Contains(b.Machines(), party),
	}
	if member, ok := b.MemberOf(party); ok {
		if m.member, m.etcd = member, rolling.EtcdOf(m.Machine, b.ClusterID, member.ID); m.etcd == nil {
			return nil, fail.Refused(fmt.Errorf("no etcd on this machine has the data of %s", member.Spec),
				hint.F("run this as root on that member's machine; {steward config show} lists what runs here").Elsewhere())
		}
	}
	if b.Covers(ClientSide) {
		m.apiServers = certfile.APIServers(m.Machine, m.etcd)
	}
	return m, nil
}

// leadsHere reports whether client URLs lead to the plan's cluster.
func (m *machine) leadsHere(urls []string) bool {
	return m.basis.Serves(urls) || m.etcd != nil && m.etcd.Serves(urls)
}

func sideOf(role certfile.Role) Side {
	if role == certfile.Peer || role == certfile.PeerClient {
		return PeerSide
	}
	return ClientSide
}

// inspect returns what the plan changes on this machine, or why it cannot. It changes nothing.
func (m *machine) inspect() (*record, error) {
	r, err := m.planChanges()
	if r == nil || err != nil {
		return r, err
	}
	cas := certificates(m.basis.Authority.Certificates())
	if cas = cas.with(pki.AnchorsOf(cas, r.Issuers)...); m.basis.Kind == RotateCA {
		cas = cas.with(r.Issuers...)
	}
	for i, pair := range r.Renewed.Pairs {
		if r.Renewed.Pairs[i], err = certfile.Prove(m.Machine, pair, cas, false); err != nil {
			return nil, fail.Hint(err,
				hint.F("rename the file if it is unused; if its subject is right: {steward tls issue --trust-subject --role %s}",
					pair.Roles[0]))
		}
	}
	return r, nil
}

func (m *machine) planChanges() (*record, error) {
	if !m.changes {
		return nil, nil
	}
	if err := m.checkWorkloads(); err != nil {
		return nil, err
	}
	inUse, err := certfile.Find(m.Machine, m.etcd, m.daemon)
	if err != nil {
		return nil, err
	}
	r := &record{Layout: inUse, Bundles: map[string]certificates{}, Ports: rolling.ClientPorts(m.etcd)}
	for _, file := range inUse.Bundles() {
		if r.Bundles[file], err = certfile.ReadBundle(m.Machine, file); err != nil {
			return nil, fail.Refused(err, hint.F("{steward tls check}"))
		}
	}
	for _, pair := range inUse.Pairs {
		if slices.ContainsFunc(pair.Roles, func(r certfile.Role) bool { return m.basis.Covers(sideOf(r)) }) {
			if err := certfile.CheckReplaceable(m.Machine, pair); err != nil {
				return nil, err
			}
			r.Renewed.Pairs = append(r.Renewed.Pairs, pair)
		}
	}
	for _, role := range append([]certfile.Role{certfile.Server, certfile.Peer}, clientRoles...) {
		if file := inUse.Trusted(role); file != "" && m.basis.Covers(sideOf(role)) &&
			!slices.Contains(r.Rewritten, file) {
			r.Rewritten = append(r.Rewritten, file)
		}
	}
	if err := m.checkIssuers(r); err != nil {
		return nil, err
	}
	switch {
	case m.basis.Kind == Enable:
		return r, m.planSettings(r)
	case len(r.Renewed.Pairs) == 0:
		return nil, fail.Refused(errors.New("this machine has no certificates to rotate"),
			hint.F("{steward tls enable}"))
	case m.basis.Kind == RotateCA:
		r.OldKeys = m.oldKeys(r)
		return r, m.planSharing(r)
	}
	return r, nil
}

func (m *machine) checkWorkloads() error {
	if err := m.Refuse(host.Other); err != nil {
		return err
	}
	switch {
	case m.etcd == nil && len(m.apiServers) == 0:
		return fail.Refused(errors.New("this machine runs neither a member nor an API server"),
			hint.F("{steward config show}"))
	case m.etcd == nil, m.basis.Kind == RotateLeaf:
		return nil
	}
	return checkRestartable(m.etcd)
}

func checkRestartable(e *host.Workload) error {
	if forced := e.Settings["force-new-cluster"]; forced.On() {
		return fail.Refused(fmt.Errorf("%s has force-new-cluster set, so a restart is unsafe", e.Label()),
			"remove it from "+forced.Source)
	}
	return e.CheckWritable()
}

// checkIssuers sets r.Issuers, and refuses certificates that the plan's CA cannot replace in this kind of
// plan.
func (m *machine) checkIssuers(r *record) error {
	ca, kind := m.basis.Authority, m.basis.Kind
	var trusted certificates
	for _, file := range r.Layout.Bundles() {
		trusted = trusted.with(r.Bundles[file]...)
	}
	var foreign error // told after separate CAs, with which its advice leads in a circle
	bySide := map[Side]certificates{}
	for _, pair := range r.Renewed.Pairs {
		chain, err := certfile.ReadBundle(m.Machine, pair.Cert)
		if err != nil {
			return fail.Refused(err, hint.F("{steward tls check}"))
		}
		issuers := trusted.issuersOf(chain)
		sameCA := chain[0].CheckSignatureFrom(ca.Cert) == nil || ca.TrustedBy(issuers)
		switch {
		case kind != RotateLeaf && time.Now().After(chain[0].NotAfter):
			return fail.Refused(fmt.Errorf("%s has expired, so a restart is unsafe", pair.Cert),
				hint.F("restart nothing; run: {steward tls recover}"))
		case kind != RotateCA && !sameCA && foreign == nil:
			foreign = fail.Refused(fmt.Errorf("%s was issued by another CA (%s)", pair.Cert, chain[0].Issuer),
				hint.F("pass that CA with --ca, or replace it with: {steward tls rotate ca}"))
		}
		r.Issuers = r.Issuers.with(issuers...)
		for _, role := range pair.Roles {
			bySide[sideOf(role)] = bySide[sideOf(role)].with(issuers...)
		}
	}
	peers, others := bySide[PeerSide], bySide[ClientSide]
	if len(peers) > 0 && len(others) > 0 && !slices.ContainsFunc(peers, others.hasKeyOf) {
		return fail.Refused(errors.New("peers and clients have separate CAs, which must not be merged"),
			"rotate each to its own CA, with --only peer and --only client")
	}
	if foreign != nil {
		return foreign
	}
	r.Issuers = r.Issuers.with(m.basis.Retired...)
	if kind == RotateCA && len(r.Issuers) == 1 && r.Issuers[0].Equal(ca.Anchor()) {
		return fail.Refused(
			fmt.Errorf("%w: the certificates are from the CA %s already", certs.ErrRotated, ca.Cert.Subject),
			hint.F("pass a new CA ({steward tls init DIR}) with --ca, or name an old one with --retire FILE"))
	}
	return nil
}

func settingsOf(w *host.Workload) Settings {
	s := Settings{}
	for flag, setting := range w.Settings {
		s[flag] = setting.Value
	}
	return s
}

// planSettings records the files and settings of `tls enable`.
func (m *machine) planSettings(r *record) (err error) {
	if r.Layout, err = certfile.Propose(m.Machine, m.etcd, m.daemon); err != nil {
		return err
	}
	r.Renewed, r.Rewritten, r.APIServers = r.Layout, r.Layout.Bundles(), map[string]Settings{}
	r.PeerBundle = r.Layout.Trusted(certfile.Peer)
	for _, file := range r.Rewritten {
		if other, err := certfile.ReadBundle(m.Machine, file); err == nil && r.Bundles[file] == nil {
			if r.Bundles[file] = other; !m.basis.Authority.TrustedBy(other) {
				return fail.Refused(fmt.Errorf("%s exists, and has another CA (%s)", file, other[0].Subject),
					"use it with --ca "+file+", or rename it")
			}
		}
	}
	for _, w := range m.apiServers {
		pair, _ := r.Layout.Of(certfile.APIServer)
		files := Settings{
			"etcd-cafile": pair.CA, "etcd-certfile": pair.Cert,
			"etcd-keyfile": pair.Key,
		}
		if !m.leadsHere(w.EtcdServers()) {
			return refuseOtherEtcd(w, w.EtcdServers())
		}
		r.APIServers[w.Name] = APIServerChanges(settingsOf(w), files, m.leadsHere)
		if err := control.CheckTLS(m.Machine, w, r.APIServers[w.Name]); err != nil {
			return err
		}
	}
	if m.etcd == nil {
		return nil
	}
	was, files := settingsOf(m.etcd), Settings{}
	for _, flag := range conf.VitalSettings {
		was[flag] = m.etcd.Value(flag)
	}
	for prefix, role := range map[string]certfile.Role{"": certfile.Server, "peer-": certfile.Peer} {
		pair, _ := r.Layout.Of(role)
		files[prefix+"cert-file"], files[prefix+"key-file"] = pair.Cert, pair.Key
		files[prefix+"trusted-ca-file"] = pair.CA
	}
	r.Etcd, r.Anonymous = m.basis.EtcdChanges(was, files), was.ServesAnonymousTLS()
	for _, changes := range r.Etcd {
		if err := control.CheckTLS(m.Machine, m.etcd, changes); err != nil {
			return err
		}
	}
	if r.SelfSigned, err = m.selfSigned(); err != nil {
		return err
	}
	return m.checkFree(conf.SplitList(r.Etcd[ActionServe]["listen-peer-urls"]))
}

// selfSigned returns the certificate that peer-auto-tls has made, if it is in use.
func (m *machine) selfSigned() (certificates, error) {
	if !m.etcd.Settings["peer-auto-tls"].On() || m.etcd.Value("peer-cert-file") != "" ||
		!strings.Contains(m.etcd.Value("listen-peer-urls"), "https://") {
		return nil, nil
	}
	dir, err := m.etcd.DataDir()
	if err != nil {
		return nil, err
	}
	dir = path.Join(dir, "fixtures", "peer")
	chain, err := certfile.ReadBundle(m.Machine, path.Join(dir, "cert.pem"))
	if err != nil {
		return nil, err
	}
	// The first member with a real certificate verifies the others, which auto-TLS never did.
	for _, raw := range m.member.PeerURLs {
		u, err := url.Parse(raw)
		if err != nil || chain[0].VerifyHostname(u.Hostname()) != nil || time.Now().After(chain[0].NotAfter) {
			return nil, fail.Refused(fmt.Errorf("the certificate in %s has expired or is not valid for %s",
				dir,
				raw), "use one IP address in both of its peer URLs, rename the directory, and restart it")
		}
	}
	return chain[:1], nil
}

// checkFree returns an error unless etcd can open the peer URLs that it does not have yet.
func (m *machine) checkFree(urls []string) error {
	for _, raw := range urls {
		u, err := url.Parse(raw)
		if err != nil || slices.Contains(m.etcd.URLs("listen-peer-urls"), raw) {
			continue
		}
		l, err := new(net.ListenConfig).Listen(context.Background(), "tcp", u.Host)
		if err != nil {
			return fail.Refused(fmt.Errorf("the second peer port is not free: %w", err),
				"choose another one with --peer-port")
		}
		_ = l.Close()
	}
	return nil
}
