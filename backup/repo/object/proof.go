package object

import (
	"crypto/sha256"
	"encoding/base64"

	"etcd-steward/backup/trust"
)

// ProofEncoding is the encoding of a proof in a name.
var ProofEncoding = base64.RawURLEncoding.Strict()

// A SegmentProof says who has signed an object, and which bytes.
type SegmentProof struct {
	Signer    trust.KeyID
	Sum       [sha256.Size]byte
	Signature [64]byte
}

// ProofOf returns the zero value and false for a name without a well-formed proof. It checks no signature.
func ProofOf(s Segment) (SegmentProof, bool) {
	raw, err := ProofEncoding.DecodeString(s.Proof)
	if err != nil || len(raw) != ProofSize {
		return SegmentProof{}, false
	}
	return SegmentProof{trust.KeyID(raw[:8]), [sha256.Size]byte(raw[8:40]), [64]byte(raw[40:])}, true
}
