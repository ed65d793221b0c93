package health

import (
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"slices"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/membership/pki/check"
)

// Certificate is one of a file, or the reason why the file has none.
type Certificate struct {
	Where string // for people: the path
	Leaf  *x509.Certificate
	Err   error
	// Foreign reports that another tool renews it, as with the certificates of Kubernetes itself.
	Foreign bool
}

// OfRoles returns the certificates on which the roles of this machine depend. No client is ever shown those
// for peers; when they expire, all members answer and none leads.
func OfRoles(roles []check.Result) (all []Certificate) {
	var issuers []Certificate // last, so that a CA is named by its own file if it has one
	for _, r := range roles {
		for i, c := range r.Chain {
			if i == 0 {
				all = append(all, Certificate{Where: r.Where, Leaf: c, Foreign: r.Foreign})
			} else {
				issuers = append(issuers,
					Certificate{Where: "issuer of " + r.Where, Leaf: c, Foreign: r.Foreign})
			}
		}
	}
	return append(all, issuers...)
}

// OfFiles returns the certificates in files, without CAs that were renewed there. Empty paths are skipped.
func OfFiles(paths ...string) (all []Certificate) {
	for _, path := range paths {
		if path == "" {
			continue
		}
		found, err := probe.ReadCertificates(path)
		if err != nil {
			all = append(all, Certificate{Where: path, Err: err})
		}
		for _, c := range found {
			if !check.Superseded(c, found) {
				all = append(all, Certificate{Where: path, Leaf: c})
			}
		}
	}
	return all
}

// certificates judges when each certificate expires that was seen or is configured.
func (j *judge) certificates() {
	seen := map[[sha256.Size]byte]bool{}
	add := func(where string, member uint64, c *x509.Certificate, foreign bool) {
		if c != nil && !seen[sha256.Sum256(c.Raw)] {
			seen[sha256.Sum256(c.Raw)] = true
			j.certificate(where, member, c, foreign)
		}
	}
	if j.View != nil {
		for _, a := range j.View.Answers {
			for _, c := range a.Certificates {
				add("shown by "+a.Endpoint, cmp.Or(a.MemberID, a.Named), c, false)
			}
		}
	}
	for _, c := range j.Certificates {
		switch {
		case c.Err != nil:
			j.add(Warning, "certificate", 0, draft{
				Member: c.Where, Text: "a configured certificate cannot be read", Evidence: c.Err.Error(),
				Next: hint.F("{steward config show}"),
			})
		default:
			add(c.Where, 0, c.Leaf, c.Foreign)
		}
	}
	if j.View != nil {
		for _, c := range j.View.Shown {
			add("shown by this client", 0, c, false)
		}
	}
}

func (j *judge) certificate(where string, member uint64, c *x509.Certificate, foreign bool) {
	p, due := check.Dates(c, foreign, j.Now)
	if !due {
		return
	}
	what, text, moment, at := "a certificate", " expires in "+span(c.NotAfter.Sub(j.Now)), "until", c.NotAfter
	if c.IsCA {
		what = "a certificate authority"
	}
	if j.Now.Before(c.NotBefore) {
		text, moment, at = " is not valid yet", "from", c.NotBefore
	} else if p.Fails {
		text = " has expired"
	}
	f := draft{Text: what + text, Next: p.Next, Evidence: fmt.Sprintf("%q, %s, %s %s",
		cmp.Or(c.Subject.CommonName, c.Subject.String()), where, moment, at.UTC().Format(time.RFC3339))}
	if f.Next.Has("tls rotate") && !allVote(j.View) {
		if f.Next = hint.F("on the machine that holds it: {steward tls issue}"); c.IsCA {
			f.Next = hint.F("rotate the CA once all members are healthy; {steward tls check}")
		}
	}
	if member == 0 {
		f.Member = where
	}
	if j.Now.After(c.NotAfter) && (!foreign || !c.IsCA) { // only its own tool replaces a foreign CA
		f.Cause, j.kubernetesExpired = CauseExpired, j.kubernetesExpired || foreign
	}
	j.add(severityOf[p.Level], "certificate", member, f)
}

// allVote reports whether every member answers and votes, as a rotation requires.
func allVote(v *probe.View) bool {
	return v != nil && v.Agreed().Leader != 0 && !slices.ContainsFunc(v.Agreed().Members,
		func(m probe.Member) bool { return m.Learner || v.ByID(m.ID) == nil })
}

var severityOf = map[check.Level]Severity{check.Info: Info, check.Warning: Warning, check.Critical: Critical}

// judgeRoles reports what else is wrong with the roles. A problem that does not endanger the cluster is
// info here, and plaintext is left to `steward tls check`.
func judgeRoles(j *judge) {
	for _, r := range j.Roles {
		for _, p := range r.Problems {
			if p.OfDates() || p.Level == check.Info || p.Code == "plaintext" {
				continue
			}
			if p.Code == "not-loaded" && slices.Contains(j.Rejected, r.Holder) {
				j.kubernetesExpired = true
				j.add(Critical, "tls", 0, draft{
					Member: r.Holder, Text: "still uses its old certificate, and is rejected", Evidence: p.Text,
					Cause: CauseExpired,
				})
				continue
			}
			severity, text := Info, "has a TLS problem as "
			if p.Level == check.Critical {
				severity, text = Critical, "does not work as "
			}
			j.add(severity, "tls", 0, draft{
				Member: r.Where, Text: text + r.Role, Evidence: p.Text, Next: hint.F("{steward tls check}"),
			})
		}
	}
}

// installer gives no warning: the key may have been removed on purpose, and only one host needs it.
func (j *judge) installer() {
	if j.InstallerKey == "" {
		return
	}
	j.add(Info, "installer-ca-key", 0, draft{
		Text:     "if kubespray lists this etcd host first, its next run locks all clients out",
		Evidence: j.InstallerKey + " is missing, or is not the key of ca.pem",
		Next: hint.F("before kubespray runs, copy the key of etcd's CA to that file (docs/operate/tls.md); " +
			"then: {steward backup kit}"),
	})
}

// unrestorable gives no warning: the backups are sound, and can be restored by hand.
func (j *judge) unrestorable() {
	if j.Unrestorable == nil {
		return
	}
	j.add(Info, "restore-refused", 0, draft{
		Text: "a restore would refuse this machine", Evidence: j.Unrestorable.Error(),
		Next: fail.AdviceOf(j.Unrestorable).Or(hint.F("{steward config show}")),
	})
}
