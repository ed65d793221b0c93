package renew

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/probe"
	"etcd-steward/membership/pki/certfile"
)

// A Site is an etcd and its clients on this machine, with the changes that were prepared for their files.
type Site struct {
	// AllowNewNames accepts a certificate without the common name or the hosts of the present one.
	AllowNewNames bool
	// TrustSubject accepts the present certificates that [certfile.Prove] would refuse.
	TrustSubject bool
	// DryRun prepares changes without staging keys on the disk. They cannot be installed.
	DryRun bool

	machine *host.Machine
	etcd    *host.Workload // nil on a machine with API servers only
	control *control.Control
	daemon  certfile.DaemonClusters
	say     func(format string, a ...any)
	layout  certfile.Layout
	// proposed reports that no setting names the files yet.
	proposed bool
	pairs    []*pair
	// bundles have the content after the changes, by path.
	bundles        map[string][]*x509.Certificate
	changedBundles []string
	bundleTag      string
	members        []probe.Member // the best known list
	listed         bool           // whether a member has returned it
}

// A pair is a certificate file with its present chain, and the one that replaces it.
type pair struct {
	certfile.Pair
	present []*x509.Certificate
	next    *answer
}

// requestTag follows from the present certificate. So a request keeps its key until it is answered.
func (p *pair) requestTag() string {
	if p.present == nil {
		return "csr-first"
	}
	return "csr-" + fingerprint(p.present[0])
}

func fingerprint(c *x509.Certificate) string { return fmt.Sprintf("%.6x", sha256.Sum256(c.Raw)) }

// OpenSite reads the files of the etcd of that name, or the only one. A machine without TLS gets the
// conventional paths. say receives progress and warnings.
func OpenSite(m *host.Machine, etcd string, daemon certfile.DaemonClusters, say func(string, ...any),
) (s *Site, err error) {
	s = &Site{
		machine: m, control: control.New(m), daemon: daemon, say: say,
		bundles:   map[string][]*x509.Certificate{},
		bundleTag: "ca-" + time.Now().UTC().Format("20060102-150405"),
	}
	if len(m.Etcds)+len(m.Missed) > 0 || etcd != "" {
		s.etcd, err = m.Etcd(etcd)
	}
	if err = cmp.Or(m.Refuse(host.Other), err); err != nil {
		return nil, err
	}
	if err := s.findFiles(); err != nil {
		return nil, err
	}
	read := func(file string) []*x509.Certificate {
		all, bad := certfile.ReadBundle(m, file)
		if errors.Is(bad, fs.ErrPermission) {
			err = fail.Hint(bad, "run the command as root")
		} else if bad != nil && !errors.Is(bad, fs.ErrNotExist) {
			err = fail.Refused(bad, hint.F("{steward tls check}"))
		}
		return all
	}
	for _, p := range s.layout.Pairs {
		s.pairs = append(s.pairs, &pair{Pair: p, present: read(p.Cert)})
	}
	for _, file := range s.layout.Bundles() {
		s.bundles[file] = read(file)
	}
	s.members = s.configuredMembers()
	return s, err
}

func (s *Site) findFiles() (err error) {
	if s.layout, err = certfile.Find(s.machine, s.etcd, s.daemon); err != nil || len(s.layout.Pairs) > 0 {
		return err
	}
	s.proposed = true
	if s.layout, err = certfile.Propose(s.machine, s.etcd, s.daemon); err != nil || len(s.layout.Pairs) > 0 {
		return err
	}
	// The static pod of a future member does not exist yet.
	for _, r := range []certfile.Role{certfile.Server, certfile.Peer, certfile.Admin} {
		f := filesOf(certfile.ConventionOf(s.machine, nil), r)
		s.layout.Pairs = append(s.layout.Pairs,
			certfile.Pair{Roles: []certfile.Role{r}, Cert: f.Cert, Key: f.Key, CA: f.CA})
	}
	return nil
}

func filesOf(c conf.CertConvention, r certfile.Role) conf.CertFiles {
	return map[certfile.Role]conf.CertFiles{
		certfile.Server: c.Server, certfile.Peer: c.Peer, certfile.Admin: c.Admin,
		certfile.APIServer: c.APIServer,
	}[r]
}

// pairsOf returns the pairs of the roles; none means all.
func (s *Site) pairsOf(roles []string) (all []*pair, err error) {
	var known []certfile.Role
	for _, p := range s.pairs {
		known = append(known, p.Roles...)
		if len(roles) == 0 ||
			slices.ContainsFunc(roles, func(r string) bool { return p.Has(certfile.Role(r)) }) {
			all = append(all, p)
		}
	}
	for _, r := range roles {
		if !slices.Contains(known, certfile.Role(r)) {
			return nil, fail.New(fail.Usage, fmt.Errorf("no certificate of this machine has the role %q", r),
				fmt.Sprintf("pass one of %s", known))
		}
	}
	return all, nil
}

// provePair binds a pair to its present files. The first proof counts.
func (s *Site) provePair(p *pair, cas []*x509.Certificate) error {
	if p.Proof != nil {
		return nil
	}
	proven, err := certfile.Prove(s.machine, p.Pair, cas, s.TrustSubject)
	if err != nil {
		return err
	}
	if proven.Proof != nil && !bytes.Equal(proven.Proof.Cert, p.presentDER()) {
		return fail.Refused(fmt.Errorf("%s has changed since it was read", p.Cert), "repeat the command")
	}
	p.Pair = proven
	return nil
}

func (p *pair) presentDER() []byte {
	if p.present == nil {
		return nil
	}
	return p.present[0].Raw
}

// knownCAs returns the content of all bundles.
func (s *Site) knownCAs() (all []*x509.Certificate) {
	for _, file := range s.layout.Bundles() {
		all = append(all, s.bundles[file]...)
	}
	return all
}

func isExpired(c *x509.Certificate) bool { return time.Now().After(c.NotAfter) }

func isCurrent(c *x509.Certificate) bool { return !isExpired(c) && !time.Now().Before(c.NotBefore) }
