package envelope

import (
	"bytes"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"

	"filippo.io/age"
)

// HeaderMax bounds the header of an object: more than a hundred hybrid recipients fit.
const HeaderMax = 256 << 10

// SplitHeader returns the age header of an object, and a reader of the payload after it.
func SplitHeader(r io.Reader) (header []byte, payload io.Reader, err error) {
	head, err := io.ReadAll(io.LimitReader(r, HeaderMax))
	if err != nil {
		return nil, nil, err
	}
	header, err = age.ExtractHeader(bytes.NewReader(head))
	if err != nil || !bytes.HasPrefix(head, header) {
		return nil, nil, fmt.Errorf("%w: it has no age header", ErrDamaged)
	}
	return header, io.MultiReader(bytes.NewReader(head[len(header):]), r), nil
}

// A FileKey decrypts the payload of one object.
type FileKey struct{ key []byte }

// UnwrapFileKey returns the file key in a header, after checking the header's MAC.
func UnwrapFileKey(header []byte, identities []age.Identity) (FileKey, error) {
	key, err := age.DecryptHeader(header, identities...)
	if _, none := errors.AsType[*age.NoIdentityMatchError](err); none {
		return FileKey{}, ErrNoIdentity
	}
	if err != nil {
		return FileKey{}, fmt.Errorf("%w: %v", ErrDamaged, err) //nolint:errorlint // it may wrap io.EOF
	}
	return FileKey{key}, nil
}

// Fits reports whether a header was made with this key.
func (k FileKey) Fits(header []byte) bool {
	_, err := age.DecryptHeader(header, age.NewInjectedFileKeyIdentity(k.key))
	return err == nil
}

// Header returns a header that gives the key to the recipients. age has no function for that, so it writes
// the stanzas, and only the MAC is computed here (https://c2sp.org/age, "Header MAC"). age checks the result.
func (k FileKey) Header(recipients []age.Recipient) ([]byte, error) {
	var fixed []age.Recipient
	for _, r := range recipients {
		fixed = append(fixed, fixedKey{r, k.key})
	}
	var out bytes.Buffer
	if _, err := age.Encrypt(&out, fixed...); err != nil {
		return nil, fmt.Errorf("wrap the file key: %w", err)
	}
	header, err := age.ExtractHeader(&out)
	if err != nil {
		return nil, fmt.Errorf("wrap the file key: %w", err)
	}
	header = header[:bytes.LastIndex(header, []byte("\n--- "))+len("\n---")]
	macKey, err := hkdf.Key(sha256.New, k.key, nil, "header", sha256.Size)
	if err != nil {
		return nil, err
	}
	mac := hmac.New(sha256.New, macKey)
	mac.Write(header)
	header = fmt.Appendf(header, " %s\n", base64.RawStdEncoding.EncodeToString(mac.Sum(nil)))
	if !k.Fits(header) {
		return nil, errors.New("wrap the file key: age rejects the new header")
	}
	return header, nil
}

// fixedKey is a recipient that wraps its own file key instead of the one that age has drawn.
type fixedKey struct {
	to  age.Recipient
	key []byte
}

// Wrap implements age.Recipient.
func (f fixedKey) Wrap([]byte) ([]*age.Stanza, error) { return f.to.Wrap(f.key) }

// WrapWithLabels implements age.RecipientWithLabels, so that age still refuses recipients of different kinds.
func (f fixedKey) WrapWithLabels([]byte) ([]*age.Stanza, []string, error) {
	if labeled, ok := f.to.(age.RecipientWithLabels); ok {
		return labeled.WrapWithLabels(f.key)
	}
	stanzas, err := f.to.Wrap(f.key)
	return stanzas, nil, err
}
