// Package segmentproof decodes the proof in the name of a signed segment or index.
package segmentproof

import (
	"crypto/sha256"
	"encoding/base64"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
)

// Text is the encoding of a proof in a name.
var Text = base64.RawURLEncoding.Strict()

// A Proof says who has signed an object, and which bytes.
type Proof struct {
	Signer    trust.KeyID
	Sum       [sha256.Size]byte
	Signature [64]byte
}

// Of returns the zero value and false for a name without a well-formed proof. It checks no signature.
func Of(s object.Segment) (Proof, bool) {
	raw, err := Text.DecodeString(s.Proof)
	if err != nil || len(raw) != object.ProofSize {
		return Proof{}, false
	}
	return Proof{trust.KeyID(raw[:8]), [sha256.Size]byte(raw[8:40]), [64]byte(raw[40:])}, true
}
