package rollout

import (
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/rootdir"
	"etcd-steward/membership/pki"
	"etcd-steward/membership/pki/certfile"
)

const maxRecord = 8 << 20

// A record is what a machine had before a plan, and what the plan changes there. It is kept beside the
// journal, because half-changed files no longer tell. Only Requests, Restarted and CanaryTotal change after the
// first step.
type record struct {
	// Layout has all pairs of the machine, and Renewed those that the plan replaces.
	Layout  certfile.Layout `json:"layout"`
	Renewed certfile.Layout `json:"renewed"`
	// Bundles has the content of the CA files that were in use, by path.
	Bundles map[string]certificates `json:"bundles"`
	// Rewritten are the CA files that the plan changes.
	Rewritten []string `json:"rewritten"`
	// Issuers are the CAs in those files that vouch for the replaced certificates.
	Issuers certificates `json:"issuers"`
	// OldKeys are the files with their keys.
	OldKeys  []string  `json:"old_keys"`
	Siblings []sibling `json:"siblings"`
	// PeerBundle is the CA file for peers.
	PeerBundle string `json:"peer_bundle"`
	// SelfSigned is the member's certificate from peer-auto-tls.
	SelfSigned certificates `json:"self_signed"`
	// Anonymous reports that the member served TLS to clients without certificates.
	Anonymous bool  `json:"anonymous"`
	Ports     []int `json:"ports"` // for clients
	// Etcd has the changes of etcd's settings by action, and APIServers those of API servers by name.
	Etcd       map[string]Settings `json:"etcd"`
	APIServers map[string]Settings `json:"api_servers"`
	// Rejected are the addresses that etcd rejected even before the plan.
	Rejected []string `json:"rejected"`

	// Requests are those for Renewed, in DER.
	Requests [][]byte `json:"requests"`
	// Restarted are the actions that may have changed the running etcd.
	Restarted []string    `json:"restarted"`
	Canary    CanaryCount `json:"canary"`
}

// loadRecord returns nil if there is none.
func loadRecord(path string) (*record, error) {
	text, err := rootdir.ReadFile(path, maxRecord)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	r := new(record)
	if err == nil {
		err = json.Unmarshal(text, r)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return r, nil
}

func (r *record) save(path string) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return atomicfile.Write(path, text, 0o600)
}

// certificates are written as PEM in JSON.
type certificates []*x509.Certificate

// MarshalText implements encoding.TextMarshaler.
func (c certificates) MarshalText() ([]byte, error) { return pki.EncodeCertificates(c...), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (c *certificates) UnmarshalText(text []byte) (err error) {
	if *c = nil; len(text) > 0 {
		*c, err = pki.ParseCertificates(text)
	}
	return err
}

// with returns a copy that also has more.
func (c certificates) with(more ...*x509.Certificate) certificates {
	all := slices.Clone(c)
	for _, cert := range more {
		if !slices.ContainsFunc(all, cert.Equal) {
			all = append(all, cert)
		}
	}
	return all
}

// hasKeyOf reports whether cert, or a renewal of it, is among the certificates.
func (c certificates) hasKeyOf(cert *x509.Certificate) bool {
	return slices.ContainsFunc(c, func(own *x509.Certificate) bool { return pki.HasKey(own, cert.PublicKey) })
}

// issuersOf returns the certificates that have signed a chain, or one of its issuers. Dates do not count.
func (c certificates) issuersOf(chain certificates) (found certificates) {
	for i := 0; i < len(chain); i++ {
		for _, ca := range c {
			if chain[i].CheckSignatureFrom(ca) == nil {
				found, chain = found.with(ca), chain.with(ca)
			}
		}
	}
	return found
}
