package object

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
)

// A sealed document is a JSON object whose first field is its format ("etcd-steward/<kind>/<version>") and
// whose last is a checksum: the SHA-256 of the whole document with zeros for the checksum's 64 digits. So
// sha256sum and sed detect every changed byte, also in an unknown format. For signatures, see
// documents_signature.go.

const (
	formatPrefix = "etcd-steward/"
	checksumHead = "\n  \"checksum\": \"sha256:"
	checksumTail = "\"\n}\n"
	// MaxDocument bounds what is read of a document. The manifest of 64 GiB has 8192 blocks of 120 bytes.
	MaxDocument = 4 << 20
)

var zeroDigits = strings.Repeat("0", 2*sha256.Size)

// Errors of Unseal.
var (
	// ErrDamaged means that a document's checksum, structure or size is wrong.
	ErrDamaged = errors.New("document is damaged")
	// ErrNewerFormat means that a newer program wrote the document. It must not cause any deletion.
	ErrNewerFormat = errors.New("written in a newer format than this program knows")
)

// Seal encodes v, a struct, as a document of a kind and a format version.
func Seal(kind string, version int, v any) ([]byte, error) {
	body, err := json.Marshal(v)
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", kind, err)
	}
	if len(body) < 3 || body[0] != '{' {
		return nil, fmt.Errorf("encode %s: not an object with fields", kind)
	}
	var out bytes.Buffer
	flat := fmt.Sprintf(`{"format":"%s%s/%d",%s,"checksum":"sha256:%s"}`, formatPrefix, kind, version,
		body[1:len(body)-1], zeroDigits)
	if err := json.Indent(&out, []byte(flat), "", "  "); err != nil {
		return nil, fmt.Errorf("encode %s: %w", kind, err)
	}
	out.WriteByte('\n')
	doc := out.Bytes()
	if len(doc) > MaxDocument {
		return nil, fmt.Errorf("encode %s: %d bytes, more than a document may have", kind, len(doc))
	}
	at := len(doc) - len(checksumTail) - len(zeroDigits)
	sum := sha256.Sum256(doc)
	hex.Encode(doc[at:], sum[:])
	return doc, nil
}

// Unseal checks a document and decodes it into v. It returns ErrDamaged for any changed byte and for unknown
// fields, and ErrNewerFormat for a later version of the kind.
func Unseal(kind string, version int, doc []byte, v any) error {
	if err := checkSeal(doc); err != nil {
		return err
	}
	var raw map[string]json.RawMessage
	if err := json.Unmarshal(doc, &raw); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	number, isKind := strings.CutPrefix(strings.Trim(string(raw["format"]), `"`), formatPrefix+kind+"/")
	got, err := strconv.Atoi(number)
	if !isKind || err != nil || got < 1 || strconv.Itoa(got) != number {
		return fmt.Errorf("%w: its format is %.80s, not a %s", ErrDamaged, raw["format"], kind)
	}
	if got > version {
		return newerFormat(kind, got, version)
	}
	delete(raw, "format")
	delete(raw, "checksum")
	delete(raw, "signature")
	body, err := json.Marshal(raw)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	dec := json.NewDecoder(bytes.NewReader(body))
	dec.DisallowUnknownFields()
	if err := dec.Decode(v); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return nil
}

func checkSeal(doc []byte) error {
	if len(doc) > MaxDocument {
		return fmt.Errorf("%w: longer than a document may be", ErrDamaged)
	}
	at := len(doc) - len(checksumTail) - 2*sha256.Size
	if at < len(checksumHead) || !bytes.HasSuffix(doc, []byte(checksumTail)) ||
		!bytes.HasSuffix(doc[:at], []byte(checksumHead)) {
		return fmt.Errorf("%w: it does not end with a checksum", ErrDamaged)
	}
	h := sha256.New()
	h.Write(doc[:at])
	_, _ = io.WriteString(h, zeroDigits)
	h.Write(doc[len(doc)-len(checksumTail):])
	if want := hex.EncodeToString(h.Sum(nil)); want != string(doc[at:len(doc)-len(checksumTail)]) {
		return fmt.Errorf("%w: its checksum does not match", ErrDamaged)
	}
	return nil
}
