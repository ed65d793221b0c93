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
	"sync"

	"filippo.io/age"
)

const (
	headerSumSize = 16
	fileKeySize   = 16 // of age
)

type (
	headerSum [headerSumSize]byte
	fileKey   [fileKeySize]byte
)

// FileKeys open single encrypted objects. With them, a machine can read what another one has selected, and
// nothing else: neither other backups nor later ones. They are an age.Identity.
type FileKeys struct {
	identities []age.Identity // open further objects, whose keys are added

	mu   sync.Mutex
	keys map[headerSum]fileKey
}

// CollectFileKeys returns an identity that opens the same objects as others do, and keeps the key of each
// object that it has opened.
func CollectFileKeys(identities []age.Identity) *FileKeys {
	return &FileKeys{identities: identities, keys: map[headerSum]fileKey{}}
}

// ParseFileKeys reads what Bytes returned.
func ParseFileKeys(b []byte) (*FileKeys, error) {
	const size = headerSumSize + fileKeySize
	if len(b)%size != 0 {
		return nil, fmt.Errorf("keys of encrypted objects: %d bytes, want a multiple of %d", len(b), size)
	}
	k := CollectFileKeys(nil)
	for ; len(b) > 0; b = b[size:] {
		k.keys[headerSum(b[:headerSumSize])] = fileKey(b[headerSumSize:size])
	}
	return k, nil
}

// Bytes returns the keys: a secret.
func (k *FileKeys) Bytes() []byte {
	k.mu.Lock()
	defer k.mu.Unlock()
	var b bytes.Buffer
	for sum, key := range k.keys {
		b.Write(sum[:])
		b.Write(key[:])
	}
	return b.Bytes()
}

// Unwrap implements age.Identity.
func (k *FileKeys) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	sum := sumHeader(stanzas)
	k.mu.Lock()
	known, ok := k.keys[sum]
	k.mu.Unlock()
	if ok {
		return known[:], nil
	}
	for _, id := range k.identities {
		key, err := id.Unwrap(stanzas)
		if errors.Is(err, age.ErrIncorrectIdentity) {
			continue
		}
		if err == nil && len(key) == fileKeySize {
			k.mu.Lock()
			k.keys[sum] = fileKey(key)
			k.mu.Unlock()
		}
		return key, err
	}
	return nil, age.ErrIncorrectIdentity
}

// sumHeader identifies an object by the recipients' parts of its header, each of which has a random value.
func sumHeader(stanzas []*age.Stanza) headerSum {
	h := sha256.New()
	for _, s := range stanzas {
		h.Write(fmt.Appendf(nil, "%q %q %d\n", s.Type, s.Args, len(s.Body)))
		h.Write(s.Body)
	}
	return headerSum(h.Sum(nil)[:headerSumSize])
}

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
