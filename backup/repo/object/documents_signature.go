package object

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"regexp"
	"slices"
	"time"

	"etcd-steward/backup/trust"
)

// A signed document has the field "signature" before its checksum: the signer's public key and an Ed25519
// signature. The signature covers a line with the document's key in the store, and all lines of the document
// except the signature, the checksum and retain_until. Each store sets the last one for itself, so a copy
// keeps the signature of the original. sed and openssl can check it (docs/develop/security.md).

var unsignedLine = regexp.MustCompile(`^  "(?:signature|retain_until|checksum)": "[^"\\]*",?\n$`)

const signatureHead = `  "signature": "`

// signedText returns the bytes that a document's signature covers, and the text of the signature; "" for an
// unsigned document.
func signedText(key string, doc []byte) (text []byte, signature string) {
	text = append(make([]byte, 0, len(key)+1+len(doc)), key...)
	text = append(text, '\n')
	found := 0
	for line := range bytes.Lines(doc) {
		if !unsignedLine.Match(line) {
			text = append(text, line...)
			continue
		}
		if value, ok := bytes.CutPrefix(line, []byte(signatureHead)); ok {
			signature = string(value[:bytes.IndexByte(value, '"')])
			found++
		}
	}
	if found > 1 {
		signature = "ambiguous"
	}
	return text, signature
}

// SignedText returns what the signature of a document covers, and that signature; zero if it has none.
func (d *Documents) SignedText(key string, doc []byte) ([]byte, trust.Signature) {
	text, signature := signedText(d.SignedKey(key), doc)
	s, _ := trust.ParseSignature(signature)
	return text, s
}

// Seal is the function Seal for the document of a key, signed if the repository signs.
//
//nolint:unparam // each kind has a version of its own
func (d *Documents) Seal(key, kind string, version int, v any) ([]byte, error) {
	doc, err := Seal(kind, version, v)
	if err != nil || d.Trust == nil {
		return doc, err
	}
	s, err := d.Trust.Signer()
	if err != nil {
		return nil, fmt.Errorf("sign %s: %w", key, err)
	}
	return d.Sign(key, doc, s)
}

// Sign signs an unsigned document of a key.
func (d *Documents) Sign(key string, doc []byte, s *trust.Signer) ([]byte, error) {
	text, _ := signedText(d.SignedKey(key), doc)
	return WithSignature(doc, s.Sign(text))
}

// SignedKey returns a key as signatures cover it: with the cluster's name, but without the store's prefix.
func (d *Documents) SignedKey(key string) string { return d.Cluster + "/" + key }

// WithSignature puts a signature into an unsigned document.
func WithSignature(doc []byte, s trust.Signature) ([]byte, error) {
	// after the newline before the checksum
	at := len(doc) - len(checksumTail) - 2*sha256.Size - len(checksumHead) + 1
	line := signatureHead + s.String() + "\",\n"
	out := append(make([]byte, 0, len(doc)+len(line)), doc[:at]...)
	out = append(append(out, line...), doc[at:]...)
	if len(out) > MaxDocument {
		return nil, fmt.Errorf("sign a document of %d bytes: more than a document may have", len(doc))
	}
	digits := out[len(out)-len(checksumTail)-2*sha256.Size : len(out)-len(checksumTail)]
	copy(digits, zeroDigits)
	sum := sha256.Sum256(out)
	hex.Encode(digits, sum[:])
	return out, nil
}

// Judge returns who signed a document that the store received at a time. If that is zero, it asks the store
// when necessary.
func (d *Documents) Judge(ctx context.Context, role trust.Role, key string, doc []byte,
	at time.Time,
) (trust.Verdict, trust.Signature) {
	text, signature := signedText(d.SignedKey(key), doc)
	return d.JudgeText(ctx, role, key, text, signature, at)
}

// JudgeText is Judge for a part of a document that has a signature of its own.
func (d *Documents) JudgeText(ctx context.Context, role trust.Role, key string, text []byte, signature string,
	at time.Time,
) (trust.Verdict, trust.Signature) {
	if signature == "" && d.Withheld(key) != nil {
		return trust.Verdict{State: trust.Unread}, trust.Signature{}
	}
	if signature == "" {
		return trust.Verdict{State: trust.Unsigned}, trust.Signature{}
	}
	s, err := trust.ParseSignature(signature)
	if err != nil {
		return trust.Verdict{State: trust.Forged}, trust.Signature{}
	}
	if at.IsZero() && d.Trust.Ring.Revoked(s.Key) {
		at = time.Now() // if the store does not know
		if info, err := d.Stat(ctx, key); err == nil {
			at = info.Modified
		}
	}
	return d.Trust.Ring.Judge(role, text, s, at), s
}

// Ignored is an object that does not count, as no host with the right to write it has signed it.
type Ignored struct {
	Key    string        `json:"key"`
	Signed trust.Verdict `json:"signed"`
}

// ignoredMax bounds the list.
const ignoredMax = 100

// Ignored returns the ignored objects, each once.
func (d *Documents) Ignored() []Ignored {
	d = cmp.Or(d.origin, d)
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.ignored)
}

// Ignore records an object that a reader ignores because of its signature.
func (d *Documents) Ignore(key string, v trust.Verdict) {
	d = cmp.Or(d.origin, d)
	d.mu.Lock()
	defer d.mu.Unlock()
	known := slices.ContainsFunc(d.ignored, func(i Ignored) bool { return i.Key == key })
	if !known && len(d.ignored) < ignoredMax {
		d.ignored = append(d.ignored, Ignored{Key: key, Signed: v})
	}
}

// Believes reports whether a mark with this verdict counts, and records it if not.
func (d *Documents) Believes(key string, v trust.Verdict) bool {
	if d.Trust.Believes(v) {
		return true
	}
	d.Ignore(key, v)
	return false
}

// BelievedBy returns who signed a document that the store received at a time (zero: unknown), and whether it
// counts.
func (d *Documents) BelievedBy(
	ctx context.Context, role trust.Role, key string, doc []byte, at time.Time,
) (v trust.Verdict, ok bool) {
	if d.Trust == nil {
		return v, true
	}
	v, _ = d.Judge(ctx, role, key, doc, at)
	return v, d.Believes(key, v)
}

// SpeaksFor reports whether the signer of a document can report in the name of a host. A trusted host cannot
// do so for another one with a pinned key.
func (d *Documents) SpeaksFor(v trust.Verdict, host string) bool {
	return v.State != trust.Trusted || v.Host == host ||
		!slices.ContainsFunc(d.Trust.Pins(), func(p trust.Pinned) bool {
			return p.Host == host && p.Roles&trust.Host != 0
		})
}
