package tlscmd

import (
	"strings"
	"time"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/plancmd"
	"etcd-steward/internal/fail"
	"etcd-steward/membership/pki"
)

// answerIfCreated turns the refusal of a directory into success if it has the CA that the flags describe.
func (o *initOptions) answerIfCreated(s *command.Session, dir string, refusal error) error {
	at, err := pki.LocateCA(dir)
	if err != nil || at.Key == "" || strings.HasSuffix(at.Key, ".age") == s.Flags.NoEncryption || o.copyToStore {
		return refusal
	}
	ca, err := pki.LoadCA(dir, pki.KeyOptions{NoKey: true})
	if err != nil || time.Now().After(ca.Cert.NotAfter) || !o.describes(s.Call, ca) {
		return refusal
	}
	s.Note("its key stays as it is, with its earlier recipients; %s", fail.AdviceOf(refusal))
	return plancmd.AnswerReached(s, dir+" has a CA already")
}

func (o *initOptions) describes(c *command.Call, ca *pki.Authority) bool {
	cert := ca.Cert
	if c.Given(&o.ca.path) {
		adopted, err := pki.LoadCA(o.ca.path, pki.KeyOptions{NoKey: true})
		return err == nil && adopted.Cert.Equal(cert)
	}
	const backdated = 24 * time.Hour // at most
	validity, err := parseValidity(c, o.validity)
	return err == nil && (validity == 0 || (cert.NotAfter.Sub(cert.NotBefore)-validity).Abs() <= backdated) &&
		(o.name == "" || o.name == cert.Subject.CommonName) &&
		(o.keyType == "" || pki.KeyType(o.keyType) == pki.KeyTypeOf(cert.PublicKey))
}
