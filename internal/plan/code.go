package plan

import (
	"bytes"
	"context"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/input"
)

// A Code is the secret that the machines of one plan share. A person carries it from one to the other; it is
// never in the store. Anyone who has it can write states that these machines act on.
type Code struct{ symbols string }

// newCode returns a new random code.
func newCode() Code { return Code{input.NewCode()} }

// ParseCode reads a code as people type it: in any case, with or without dashes and spaces.
func ParseCode(text string) (Code, error) {
	symbols, err := input.ParseCode("plan code", text)
	return Code{symbols}, fail.New(fail.Usage, err,
		"compare it with the code that was printed when the plan was made")
}

// Reveal returns the code in groups, for a person. There is no other way to print it.
func (c Code) Reveal() string { return input.GroupCode(c.symbols) }

// String hides the code from logs and error messages.
func (c Code) String() string { return "(plan code)" }

// GoString implements fmt.GoStringer for the same reason.
func (c Code) GoString() string { return c.String() }

var (
	errForged   = errors.New("tampering: no machine that has the plan's code wrote it")
	errReplayed = errors.New("replay: the store has an older state than this machine has seen")
)

// tagged is a document on the board: its content, and the proof that a machine with the code wrote it.
type tagged struct {
	// Sequence counts the versions of a state from 1. A plan has one version, 0.
	Sequence uint64          `json:"sequence"`
	Content  json.RawMessage `json:"content"`
	Tag      string          `json:"tag"`
}

const tagPrefix = "hmac-sha256:"

// computeTag returns the HMAC-SHA-256 of a document, with a key that HKDF-SHA-256 derives from the code.
// docs/develop/format.md computes it with stock tools.
func (c Code) computeTag(name string, sequence uint64, content []byte) (string, error) {
	key, err := hkdf.Key(sha256.New, []byte(c.symbols), nil, "etcd-steward plan", sha256.Size)
	if err != nil {
		return "", fmt.Errorf("derive a key from the plan code: %w", err)
	}
	mac := hmac.New(sha256.New, key)
	mac.Write(fmt.Appendf(nil, "%s\n%d\n", name, sequence)) // the name has the plan's ID
	mac.Write(content)
	return tagPrefix + hex.EncodeToString(mac.Sum(nil)), nil
}

// sealDocument returns a document with its tag.
func (c Code) sealDocument(name string, sequence uint64, content []byte) ([]byte, error) {
	tag, err := c.computeTag(name, sequence, content)
	if err != nil {
		return nil, err
	}
	return json.Marshal(tagged{sequence, content, tag})
}

// verify returns [errForged] unless the tag fits the document's content, name and sequence number.
func (c Code) verify(name string, d tagged) error {
	want, err := c.computeTag(name, d.Sequence, d.Content)
	switch {
	case err != nil:
		return err
	case d.Tag == "":
		return fmt.Errorf("%w (it has no tag)", errForged)
	case !hmac.Equal([]byte(d.Tag), []byte(want)):
		return fmt.Errorf("%w (its tag is wrong)", errForged)
	}
	return nil
}

// readTagged reads a document from the board without verifying it. The version is "" if there is none.
func readTagged(ctx context.Context, b Board, name string) (d tagged, version string, err error) {
	doc, version, err := b.Read(ctx, name)
	if err != nil || version == "" {
		return d, "", err
	}
	if strictly(doc, &d) != nil {
		// written by a version that did not authenticate plans, or by a stranger
		d = tagged{Content: doc}
	}
	var content bytes.Buffer
	if err := json.Compact(&content, d.Content); err != nil {
		return d, "", fmt.Errorf("%s: %w", name, err)
	}
	d.Content = content.Bytes()
	return d, version, nil
}
