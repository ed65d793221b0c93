package setup

import (
	"crypto/ed25519"
	"crypto/sha256"

	"etcd-steward/backup/trust"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/input"
)

// A JoinCode lets masters join a repository. A person carries it; no machine stores it.
type JoinCode struct{ symbols string }

// NewJoinCode returns a random code.
func NewJoinCode() JoinCode { return JoinCode{input.NewCode()} }

// ParseJoinCode reads a code as people type it.
func ParseJoinCode(text string) (JoinCode, error) {
	symbols, err := input.ParseCode("join code", text)
	return JoinCode{symbols}, fail.New(fail.Usage, err,
		"compare it with the code that `steward setup` printed on the first master")
}

// Reveal returns the code in groups, for a person.
func (c JoinCode) Reveal() string { return input.GroupCode(c.symbols) }

// String hides the code from logs and error messages.
func (JoinCode) String() string { return "(join code)" }

// Signer returns the key that signs the roster. A code has 100 random bits, so the public key does not reveal
// it.
func (c JoinCode) Signer() *trust.Signer {
	seed := sha256.Sum256([]byte("etcd-steward join code\n" + c.Reveal()))
	return trust.NewSigner(ed25519.NewKeyFromSeed(seed[:]))
}
