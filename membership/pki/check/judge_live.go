package check

import (
	"cmp"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"strconv"
	"strings"

	"etcd-steward/internal/address"
	"etcd-steward/internal/hint"
)

var nextDoctor = hint.F("on the machine of that etcd: {steward doctor}")

func (j *judge) sawf(format string, a ...any) {
	j.result.Seen = append(j.result.Seen, fmt.Sprintf(format, a...))
}

func (j *judge) judgePlaintext() {
	if j.Optional || address.IsLoopback(j.URL) {
		j.sawf("%s does not use TLS", j.URL)
		return
	}
	j.notef(Warning, "plaintext", nextEnable, "%s does not use TLS", j.URL)
}

// judgeEndpoint judges a listener by what it served.
func (j *judge) judgeEndpoint() {
	for _, p := range j.Probes {
		if len(p.Served) > 0 {
			j.judgeLeaf(p.Served)
		}
		switch {
		case j.Required && p.Outcome == Unreachable:
			j.failf("handshake", nextDoctor, "%s is unreachable: %v", j.URL, p.Err)
		case j.Required && p.Outcome == NoTLS:
			j.notef(Warning, "plaintext", nextEnable, "%s does not use TLS", j.URL)
		default:
			j.judgeListener(p, nil)
		}
		if j.Required && p.Asked {
			j.judgeAcceptance(p)
		}
	}
}

// judgeListener compares what a listener served with the certificates of its file, if any.
func (j *judge) judgeListener(p *Probe, file []*x509.Certificate) {
	switch {
	case p.Outcome == Unreachable:
		j.notef(Info, "unchecked", hint.Text{}, "%s does not answer", p.URL)
	case p.Outcome == NoTLS:
		j.failf("handshake", hint.Plain("if its settings have changed, restart that etcd"), "%s answers without TLS",
			p.URL)
	case len(p.Served) == 0:
		if !j.result.Fails() { // otherwise the files have shown the cause
			j.failf("handshake", nextDoctor, "%s fails the TLS handshake: %v", p.URL, p.Err)
		}
	default:
		accepts := "clients without a certificate"
		if p.Asked {
			accepts = "certificates of " + describeSubjects(p.Trusted)
		} else if !j.Foreign && j.Kind != AutoTLS {
			j.notef(Info, "anonymous", hint.Text{}, "%s accepts %s", p.URL, accepts)
		}
		leaf := p.Served[0]
		j.sawf("%s serves serial %x and accepts %s", p.URL, leaf.SerialNumber, accepts)
		if len(file) > 0 && !leaf.Equal(file[0]) {
			j.notef(Warning, "not-loaded", hint.F("restart %s, on one machine at a time", j.Holder),
				"%s is not loaded: %s serves serial %x, not %x", j.File.Path, p.URL, leaf.SerialNumber,
				file[0].SerialNumber)
			j.dependOn(leaf)
		}
	}
}

// judgeAcceptance judges whether a listener accepted a client. The listener's own faults are its role's.
func (j *judge) judgeAcceptance(p *Probe) {
	switch {
	case p.Outcome == Unreachable:
		j.notef(Info, "unchecked", hint.Text{}, "%s does not answer", p.URL)
	case p.Shown == "":
	case p.Outcome == Accepted && j.Gateway:
		j.sawf("the gateway at %s reaches etcd", p.URL)
	case p.Outcome == Accepted:
		j.sawf("%s accepts %s", p.URL, p.Shown)
	case p.Outcome != Rejected:
	case j.result.Fails():
		j.sawf("%s rejects %s", p.URL, p.Shown)
	default:
		j.failf("rejected", nextDoctor, "%s rejects %s: %v", p.URL, p.Shown, p.Err)
	}
}

// describeSubjects names the CAs that a listener announced.
func describeSubjects(subjects [][]byte) string {
	const most = 4
	var names []string
	for _, raw := range subjects[:min(len(subjects), most)] {
		var subject pkix.RDNSequence
		_, _ = asn1.Unmarshal(raw, &subject) // an invalid one is shown as empty
		names = append(names, strconv.Quote(subject.String()))
	}
	if len(subjects) > most {
		names = append(names, fmt.Sprintf("and %d more", len(subjects)-most))
	}
	return cmp.Or(strings.Join(names, ", "), "no named CA")
}
