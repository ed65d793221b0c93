package kube

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/backup/kit"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// The reasons why an object cannot be decoded. The errors that wrap them name neither the object nor any of
// its data, and are safe to print.
var (
	ErrEncrypted   = errors.New("encrypted")
	ErrUnknownType = errors.New("unknown type")
	ErrMalformed   = errors.New("malformed")
)

// An Object is one version of an object. It is decrypted and decoded on demand, and is not safe for
// concurrent use.
type Object struct {
	Ref
	Key string
	// Revision is that of the last change, and the object's resourceVersion. Created is that of the first.
	Revision, Created int64
	Lease             int64
	// Size is that of the stored value.
	Size int

	of        *storedType
	stored    []byte
	keys      Decrypter
	decrypted []byte
	meta      *metav1.PartialObjectMetadata
	live      *unstructured.Unstructured
}

// FromAPI returns an object that an API server has served. It has no key and no stored value.
func FromAPI(t Type, u *unstructured.Unstructured) *Object {
	rev, _ := strconv.ParseInt(u.GetResourceVersion(), 10, 64) // aggregated APIs need not use numbers
	return &Object{
		Ref: t.Ref(u.GetNamespace(), u.GetName()), Revision: rev, of: &storedType{Type: t}, live: u,
	}
}

// Clone returns a copy that stays valid.
func (o *Object) Clone() *Object {
	c := *o
	c.stored, c.meta, c.decrypted = bytes.Clone(o.stored), nil, nil
	return &c
}

// Stored returns the value as etcd has it.
func (o *Object) Stored() []byte { return o.stored }

// Internal reports whether the object is the API servers' own bookkeeping, which no API serves.
func (o *Object) Internal() bool { return o.of.internal }

// Encryption returns the provider that has encrypted the object, and the name of its key. For the provider
// "kms", the name is that of the service. Both are safe to print, and empty for plain text.
func (o *Object) Encryption() (provider, keyName string) {
	if provider, keyName = kit.EncryptedWith(o.stored); provider == "" {
		return "", ""
	}
	return printable(provider), printable(keyName)
}

// Plain returns the stored value, decrypted if necessary.
func (o *Object) Plain() ([]byte, error) {
	if o.decrypted != nil {
		return o.decrypted, nil
	}
	provider, name := o.Encryption()
	switch provider {
	case "":
		return o.stored, nil
	case "kms":
		return nil, fail.Hint(fmt.Errorf("%w by the key management service (KMS) %q", ErrEncrypted, name),
			hint.F("only an API server with that KMS plugin can decrypt it: run one on the result of `{steward restore data-dir}`"))
	}
	err := kit.ErrNoKey
	if o.keys != nil {
		if o.decrypted, err = o.keys.Open([]byte(o.Key), o.stored); err == nil {
			return o.decrypted, nil
		}
	}
	why := "which was not found"
	if !errors.Is(err, kit.ErrNoKey) {
		why = "but no key of that name decrypts it"
	}
	return nil, fail.Hint(fmt.Errorf("%w with %s key %q, %s", ErrEncrypted, provider, name, why),
		"pass an EncryptionConfiguration that has the key: --encryption-config FILE")
}

// malformed returns ErrMalformed with a reason. The errors of decoders are no reasons: they quote data.
func (o *Object) malformed(reason string) error {
	return fail.Hint(fmt.Errorf("%w: %s", ErrMalformed, reason),
		hint.F("an earlier version may be intact: {steward keys history --keys-only %s}", term.Clean(o.Key)))
}
