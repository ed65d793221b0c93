package cluster

import (
	"crypto/tls"
	"crypto/x509"
	"errors"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/restore/datadir"
)

// checkLogin refuses data that the first machine could not verify, as after a change of steward's password.
// Otherwise that would show once all members are replaced.
func checkLogin(j *job, dataDir string) error {
	if j.Step.Party != j.whole.Parties()[0] {
		return nil
	}
	err := datadir.CheckLogin(dataDir, loginOf(j.site.Access))
	p := probe.SecondPasswordIn(j.site.Access.DialOptions)
	if p != nil && errors.Is(err, datadir.ErrLogin) {
		if second, unreadable := p.Read(); unreadable == nil {
			err = datadir.CheckLogin(dataDir, datadir.Login{User: j.site.Access.Username, Password: second})
		}
	}
	if !errors.Is(err, datadir.ErrLogin) {
		return err
	}
	advice := hint.F("pass a user of that time with the role root: --user NAME --password-file FILE; stewardd will need it too")
	if j.Plan.ID != "" {
		advice = hint.F("%s; or: {steward restore rollback}", advice)
	}
	return fail.Refused(err, advice)
}

// loginOf follows etcd, which looks at the certificate only if there is no password.
func loginOf(a probe.Access) datadir.Login {
	if a.Username != "" || a.TLS == nil {
		return datadir.Login{User: a.Username, Password: a.Password}
	}
	own := &tls.Certificate{}
	if len(a.TLS.Certificates) > 0 {
		own = &a.TLS.Certificates[0]
	}
	if a.TLS.GetClientCertificate != nil {
		own, _ = a.TLS.GetClientCertificate(&tls.CertificateRequestInfo{}) // etcd would see no user either
	}
	if own == nil || len(own.Certificate) == 0 {
		return datadir.Login{}
	}
	leaf, err := x509.ParseCertificate(own.Certificate[0])
	if err != nil {
		return datadir.Login{}
	}
	return datadir.Login{User: leaf.Subject.CommonName, Certified: true}
}
