package check

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

const day = 24 * time.Hour

// The steps that fix a certificate.
var (
	nextIssue   = hint.F("on the machine that holds it: {steward tls issue}")
	nextForeign = hint.F("issue it again with the same names; if kubeadm issued it: {kubeadm certs renew all}; then restart the programs that use it, on one machine at a time: {steward tls recover --kubernetes}")
	nextExpired = hint.F("on one machine at a time: {steward tls recover --kubernetes}")
	nextAdmin   = hint.F("if kubeadm issued it: {kubeadm certs renew admin.conf}; {cp /etc/kubernetes/admin.conf /root/.kube/config}")
	nextNode    = hint.F("issue it again with the same names; if the kubelet should have renewed it: {journalctl -u kubelet}")
)

// Dates judges the validity period of a certificate: info from 30 days before its end, a warning from 14,
// critical from 7. It returns false if more time is left. foreign is as in Role.
func Dates(c *x509.Certificate, foreign bool, now time.Time) (Problem, bool) {
	p := Problem{Code: "expires", Next: hint.F("{steward tls rotate leaf}")}
	what, verb, at := "certificate", "expires at", c.NotAfter
	if c.IsCA {
		what, p.Next = "CA", hint.F("{steward tls init new-ca}; {steward tls rotate ca --ca new-ca}")
	}
	switch left := c.NotAfter.Sub(now); {
	case now.Before(c.NotBefore):
		p = Problem{
			Level: Critical, Code: "not-yet-valid", Next: hint.F("check the clocks: {timedatectl}"),
			Fails: true,
		}
		verb, at, foreign = "is not valid before", c.NotBefore, false
	case left < 0:
		p = Problem{
			Level: Critical, Code: "expired", Next: hint.F("restart nothing: {steward tls recover}"),
			Fails: true,
		}
		verb = "expired at"
	case left <= 7*day:
		p.Level = Critical
	case left <= 14*day:
		p.Level = Warning
	case left > 30*day:
		return Problem{}, false
	}
	if foreign {
		if p.Next = nextForeign; c.IsCA {
			p.Next = hint.Plain("replace the CA by the procedure of the tool that created it")
		} else if strings.HasPrefix(c.Subject.CommonName, "system:node:") { // kubeadm does not renew these
			p.Next = nextNode
		} else if p.Fails {
			p.Next = nextExpired
		}
	}
	p.Text = fmt.Sprintf("%s %q %s %s", what, nameOf(c), verb, at.UTC().Format(time.RFC3339))
	return p, true
}

// Superseded reports whether a bundle also has a renewal of a CA: the same subject and key, with a later end.
func Superseded(c *x509.Certificate, bundle []*x509.Certificate) bool {
	return c.IsCA && slices.ContainsFunc(bundle, func(other *x509.Certificate) bool {
		return other.NotAfter.After(c.NotAfter) && bytes.Equal(other.RawSubject, c.RawSubject) &&
			bytes.Equal(other.RawSubjectPublicKeyInfo, c.RawSubjectPublicKeyInfo)
	})
}

// dependOn adds certificates to the role's chain and judges their dates. It reports whether all are valid.
func (j *judge) dependOn(certs ...*x509.Certificate) bool {
	valid := true
	for _, c := range certs {
		if !slices.ContainsFunc(j.result.Chain, c.Equal) {
			j.result.Chain = append(j.result.Chain, c)
		}
		if p, ok := Dates(c, j.Foreign, j.now); ok {
			if j.Kind == AutoTLS { // peers do not verify it
				p.Next, p.Fails = nextEnable, false
			}
			if j.File.Path == "/root/.kube/config" && p.Next.Equal(nextForeign) { // kubeadm never touches it
				p.Next = nextAdmin
			}
			if j.isKubeletsOwn(c) {
				p.Level, p.Fails = Info, false
				p.Text += "; it is self-signed, and the API server does not verify it by default"
				p.Next = hint.F("rename %s and kubelet.key beside it; {systemctl restart kubelet}",
					term.ShellWord(j.File.Path))
			}
			j.addProblem(p)
			valid = valid && !p.Fails
		}
	}
	return valid
}

// isKubeletsOwn reports whether a kubelet has made a certificate for itself, with a CA called HOST-ca@TIME or
// without one. It makes another only if both the certificate and the key are missing.
func (r Role) isKubeletsOwn(c *x509.Certificate) bool {
	return r.Holder == "" && strings.HasSuffix(r.File.Path, "/pki/kubelet.crt") &&
		(strings.Contains(c.Issuer.CommonName, "-ca@") || !c.IsCA && bytes.Equal(c.RawIssuer, c.RawSubject) ||
			r.Kind == Bundle)
}

func validAt(c *x509.Certificate, now time.Time) bool {
	return !now.Before(c.NotBefore) && !now.After(c.NotAfter)
}

// longestLived returns the certificate that expires last, and prefers those that are valid now.
func longestLived(certs []*x509.Certificate, now time.Time) *x509.Certificate {
	valid := slices.DeleteFunc(slices.Clone(certs),
		func(c *x509.Certificate) bool { return !validAt(c, now) })
	if len(valid) > 0 {
		certs = valid
	}
	return slices.MaxFunc(certs, byEnd)
}

func byEnd(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }

// endOf returns when the first certificate of a chain expires.
func endOf(chain []*x509.Certificate) time.Time { return slices.MinFunc(chain, byEnd).NotAfter.UTC() }

func nameOf(c *x509.Certificate) string { return cmp.Or(c.Subject.CommonName, c.Subject.String()) }
