package envelope

import (
	"crypto/ecdh"
	"crypto/elliptic"
	"crypto/hpke"
	"encoding/base64"

	"filippo.io/age"
	"filippo.io/age/tag"
)

// A taggedRecipient is a hardware key, age1tag1… or age1tagpq1…, that gets the stanza which every plugin
// reads. Since 1.4, age writes a second version. A plugin that lacks it would fail at the restore, and no
// master could notice that before. That version only hides which files have the same recipient, and the
// manifests name theirs anyway.
type taggedRecipient struct{ *tag.Recipient }

// Wrap implements age.Recipient.
func (r taggedRecipient) Wrap(fileKey []byte) ([]*age.Stanza, error) {
	stanzas, _, err := r.WrapWithLabels(fileKey)
	return stanzas, err
}

// WrapWithLabels implements age.RecipientWithLabels, as c2sp.org/age specifies it for these two stanzas.
func (r taggedRecipient) WrapWithLabels(fileKey []byte) ([]*age.Stanza, []string, error) {
	kind, labels, kem, public := "mlkem768p256tag", []string{"postquantum"}, hpke.MLKEM768P256(), r.Bytes()
	if !r.Hybrid() {
		x, y := elliptic.UnmarshalCompressed(elliptic.P256(), public)
		public = append(append([]byte{4}, x.FillBytes(make([]byte, 32))...), y.FillBytes(make([]byte, 32))...)
		kind, labels, kem = "p256tag", nil, hpke.DHKEM(ecdh.P256())
	}
	key, err := kem.NewPublicKey(public)
	if err != nil {
		return nil, nil, err
	}
	enc, sender, err := hpke.NewSender(key, hpke.HKDFSHA256(), hpke.ChaCha20Poly1305(),
		[]byte("age-encryption.org/"+kind))
	if err != nil {
		return nil, nil, err
	}
	body, err := sender.Seal(nil, fileKey)
	if err != nil {
		return nil, nil, err
	}
	sum, err := r.Tag(enc)
	if err != nil {
		return nil, nil, err
	}
	encode := base64.RawStdEncoding.EncodeToString
	return []*age.Stanza{{Type: kind, Args: []string{encode(sum[:4]), encode(enc)}, Body: body}}, labels, nil
}
