package provision

import (
	"crypto/ed25519"
	"crypto/sha256"

	"etcd-steward/backup/trust"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/typedcode"
)

// A Code lets masters join a repository. A person carries it; no machine stores it.
type Code struct{ symbols string }

// NewCode returns a random code.
func NewCode() Code { return Code{typedcode.New()} }

// ParseCode reads a code as people type it.
func ParseCode(text string) (Code, error) {
	symbols, err := typedcode.Parse("join code", text)
	return Code{symbols}, fail.New(fail.Usage, err,
		"compare it with the code that `steward setup` printed on the first master")
}

// Reveal returns the code in groups, for a person.
func (c Code) Reveal() string { return typedcode.Grouped(c.symbols) }

// String hides the code from logs and error messages.
func (Code) String() string { return "(join code)" }

// Signer returns the key that signs the roster. A code has 100 random bits, so the public key does not reveal
// it.
func (c Code) Signer() *trust.Signer {
	seed := sha256.Sum256([]byte("etcd-steward join code\n" + c.Reveal()))
	return trust.NewSigner(ed25519.NewKeyFromSeed(seed[:]))
}
