package check

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/certs"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// loadBundle returns the CAs that load from a file; none if the file is of no use.
func (j *judge) loadBundle(f File) []*x509.Certificate {
	if !j.isReadable(f) {
		return nil
	}
	certs, stray := Load(f.Data)
	if stray != nil && !j.Foreign {
		j.failf("bundle-block", hint.Plain("remove the block from the file before the next restart"),
			"etcd and its clients do not start with CA file %s: %v", f.Path, stray)
		return nil
	}
	cause, next := explainEncoding(f, "certificate")
	if begun := countBegun(f.Data); len(certs) == 0 {
		j.failf("bundle-empty", next, "no CA loads from %s: the file %s", f.Path, cause)
	} else if len(certs) < begun && j.Kind == Bundle {
		j.notef(Warning, "bundle-short", next, "%s loads only %d of %d CAs: the file %s", f.Path, len(certs),
			begun, cause)
	}
	return certs
}

// judgeBundle judges a CA file by the CA that lasts longest. A leaf that needs another one reports that.
func (j *judge) judgeBundle() {
	certs := j.loadBundle(j.File)
	if len(certs) == 0 {
		return
	}
	j.dependOn(longestLived(certs, j.now))
	j.sawf("%s loads %s", j.File.Path, term.Counted(len(certs), "CA", "CAs"))
	for _, p := range j.Probes {
		if len(p.Served) > 0 && !sameSubjects(certs, p.Trusted) {
			j.notef(Warning, "not-loaded", j.nextRestart(), "%s is not loaded: the running %s trusts %s",
				j.File.Path, j.Holder, describeSubjects(p.Trusted))
			return
		}
	}
	j.judgeLoaded()
}

func (r Role) nextRestart() hint.Text {
	next := hint.F("restart %s, on one machine at a time", r.Holder)
	if r.Foreign {
		next = hint.F("%s: {steward tls recover --kubernetes}", next)
	}
	return next
}

// judgeLoaded reports a file that is newer than the process that has read it.
func (j *judge) judgeLoaded() {
	// The start of a process is known to a clock tick. A time in the future is from before the clock was set
	// back.
	if !j.Started.IsZero() && j.File.Modified.Sub(j.Started) > 20*time.Millisecond &&
		!j.File.Modified.After(j.now) {
		j.notef(Warning, "not-loaded", j.nextRestart(), "%s is not loaded: it changed %s after %s started",
			j.File.Path, term.Age(j.File.Modified.Sub(j.Started)), j.Holder)
	}
}

// sameSubjects reports whether a pool of the certificates has these subjects, each as often.
func sameSubjects(bundle []*x509.Certificate, subjects [][]byte) bool {
	own := certs.Pool(bundle...).Subjects() //nolint:staticcheck // only deprecated for the system's pool
	slices.SortFunc(own, bytes.Compare)
	return slices.EqualFunc(own, slices.SortedFunc(slices.Values(subjects), bytes.Compare), bytes.Equal)
}

// loadCRL returns the serials that an etcd of a version reads from a CRL. etcd checks neither the list's
// signature nor its issuer or dates.
func (j *judge) loadCRL(f File, version string) []*big.Int {
	if f.Path == "" || !j.isReadable(f) {
		return nil
	}
	serials, legacy, err := parseCRL(f.Data)
	form, next := "of version 1", hint.Plain("issue the CRL again, as DER and with a CRL number")
	if bytes.HasPrefix(f.Data, []byte("-----")) {
		form = "PEM"
		next = hint.F("replace it with the output of: {openssl crl -outform DER -in %s}", f.Path)
	}
	switch {
	case err != nil:
		j.failf("crl", next, "%s is not a CRL: etcd rejects every certificate", f.Path)
	case !legacy:
	case version != "" && !strings.HasPrefix(version, "3.5") && !strings.HasPrefix(version, "3.4"):
		j.failf("crl", next, "CRL %s is %s: etcd %s rejects every certificate", f.Path, form, version)
	case j.Kind == CRL:
		j.notef(Warning, "crl", next, "CRL %s is %s: etcd 3.6 and later reject every certificate", f.Path,
			form)
	}
	return serials
}

func (j *judge) judgeCRL() {
	if serials := j.loadCRL(j.File, j.Version); j.File.Err == nil && !j.result.Fails() {
		j.sawf("%s revokes %s", j.File.Path, term.Counted(len(serials), "serial", "serials"))
	}
}

// judgeRevocation compares serials alone, as etcd does: the list of one CA can hit a certificate of another.
func (j *judge) judgeRevocation(chain []*x509.Certificate, v Verifier) {
	for _, serial := range j.loadCRL(v.CRL, v.Version) {
		for _, c := range chain {
			if c.SerialNumber.CmpAbs(serial) == 0 {
				j.failf("revoked", j.reissue(), "certificate %q is revoked: %s lists serial %x", nameOf(c),
					v.CRL.Path, serial)
			}
		}
	}
}

// judgeChain verifies a chain as crypto/tls does, and explains a failure.
func (j *judge) judgeChain(chain []*x509.Certificate, v Verifier) {
	roots, where := v.System, "the system's CAs"
	var anchors []*x509.Certificate
	if v.CA.Path != "" {
		if anchors = j.loadBundle(v.CA); len(anchors) == 0 {
			return
		}
		roots, where = certs.Pool(anchors...), v.CA.Path
	}
	if roots == nil {
		return
	}
	usage, _ := j.Kind.extendedUsage()
	paths, err := certs.Verify(chain, roots, j.now, usage)
	if err == nil {
		j.dependOn(slices.MaxFunc(paths,
			func(a, b []*x509.Certificate) int { return endOf(a).Compare(endOf(b)) })...)
		return
	}
	path := tracePath(chain, anchors, j.now)
	valid := j.dependOn(path...)
	if top := path[len(path)-1]; !slices.ContainsFunc(anchors, top.Equal) {
		j.failf("untrusted", hint.F("add the missing CA or intermediate, or replace the certificate; %s", j.vouch()),
			"certificate %q is not trusted by %s: %s", nameOf(chain[0]), where, explainStranger(top, anchors))
	} else if valid && allows(chain[0], usage) { // those two have their own sentences
		j.failf("chain", j.reissue(), "certificate %q has no valid chain to %s: %v", nameOf(chain[0]), where,
			err)
	}
}

// maxDepth bounds the work on a hostile file.
const maxDepth = 8

// tracePath follows signatures from a leaf towards an anchor, regardless of dates and constraints.
func tracePath(chain, anchors []*x509.Certificate, now time.Time) []*x509.Certificate {
	path, known := []*x509.Certificate{chain[0]}, slices.Concat(anchors, chain[1:])
	for top := chain[0]; len(path) < maxDepth && !slices.ContainsFunc(anchors, top.Equal); {
		var issuers []*x509.Certificate
		for _, c := range known {
			if bytes.Equal(c.RawSubject, top.RawIssuer) && !slices.ContainsFunc(path, c.Equal) &&
				c.CheckSignature(top.SignatureAlgorithm, top.RawTBSCertificate, top.Signature) == nil {
				issuers = append(issuers, c)
			}
		}
		if len(issuers) == 0 {
			break
		}
		top = longestLived(issuers, now)
		path = append(path, top)
	}
	return path
}

func explainStranger(top *x509.Certificate, anchors []*x509.Certificate) string {
	if top.SignatureAlgorithm == x509.MD5WithRSA {
		return "MD5 signatures are insecure"
	}
	for _, a := range anchors {
		if bytes.Equal(a.RawSubject, top.RawIssuer) {
			return fmt.Sprintf("the CA %q there has the issuer's name but another key", nameOf(a))
		}
	}
	return fmt.Sprintf("issuer %q is missing", top.Issuer.String())
}
