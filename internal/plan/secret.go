package plan

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"

	"etcd-steward/internal/fail"
)

// maxSecret bounds a shared secret, in bytes. As base64, it must fit into a document of the store.
const maxSecret = 2 << 20

// A sealedSecret is a secret as the board has it.
type sealedSecret struct {
	Box []byte `json:"box"` // a random nonce, and the output of AES-256-GCM
}

// secretCipher returns the cipher for a plan's secret, with a key that HKDF-SHA-256 derives from the code.
func (c Code) secretCipher() (cipher.AEAD, error) {
	key, err := hkdf.Key(sha256.New, []byte(c.symbols), nil, "etcd-steward plan secret", 32)
	if err != nil {
		return nil, fmt.Errorf("derive a key from the plan code: %w", err)
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// Share stores a secret that only machines with the plan's code can read. It replaces an earlier one, so an
// empty secret removes it from the board. Several machines may share the same secret at once.
func (r *Runner) Share(ctx context.Context, p *Plan, secret []byte) error {
	if len(secret) > maxSecret {
		return fmt.Errorf("share a secret of %d bytes (limit %d)", len(secret), maxSecret)
	}
	name := secretName(p.ID)
	_, code, err := r.keptCode(p.ID)
	if err != nil {
		return err
	}
	aead, err := code.secretCipher()
	if err != nil {
		return err
	}
	box := aead.Seal(nil, nil, secret, []byte(name)) //nolint:gosec // the cipher draws the nonce itself
	content, err := json.Marshal(sealedSecret{box})
	if err != nil {
		return err
	}
	doc, err := code.sealDocument(name, 0, content)
	if err != nil {
		return err
	}
	return r.retryAway(ctx, func() error {
		_, version, err := r.Board.Read(ctx, name)
		if err != nil {
			return err
		}
		if ok, err := writeDocument(ctx, r.Board, name, version, doc); err != nil || ok {
			return err
		}
		// The other write may be this very one, whose answer was lost.
		d, _, err := readTagged(ctx, r.Board, name)
		if err != nil {
			return err
		}
		if have, err := code.openSecret(name, d); err == nil && bytes.Equal(have, secret) {
			return nil
		}
		return fail.Hint(fmt.Errorf("share the secret of plan %s: another machine changed it", p.ID),
			"run the same command again")
	})
}

// Shared returns the secret of a plan; nil if none was shared.
func (r *Runner) Shared(ctx context.Context, p *Plan) ([]byte, error) {
	name := secretName(p.ID)
	_, code, err := r.keptCode(p.ID)
	if err != nil {
		return nil, err
	}
	var d tagged
	var version string
	if err := r.retryAway(ctx, func() (err error) {
		d, version, err = readTagged(ctx, r.Board, name)
		return err
	}); err != nil || version == "" {
		return nil, err
	}
	secret, err := code.openSecret(name, d)
	if err != nil {
		return nil, fail.Refused(fmt.Errorf("secret of plan %s: %w", p.ID, err), inspectAndClose(p.ID))
	}
	return secret, nil
}

func (c Code) openSecret(name string, d tagged) ([]byte, error) {
	if err := c.verify(name, d); err != nil {
		return nil, err
	}
	var s sealedSecret
	if err := strictly(d.Content, &s); err != nil {
		return nil, err
	}
	aead, err := c.secretCipher()
	if err != nil {
		return nil, err
	}
	secret, err := aead.Open(nil, nil, s.Box, []byte(name))
	if err != nil {
		return nil, errors.Join(errForged, err)
	}
	return secret, nil
}
