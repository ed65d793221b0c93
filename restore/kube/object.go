package kube

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	cbor "k8s.io/apimachinery/pkg/runtime/serializer/cbor/direct"
	kjson "k8s.io/apimachinery/pkg/util/json"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/revision"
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

// The first bytes of the binary formats.
const (
	protobufMark = "k8s\x00"
	cborMark     = "\xd9\xd9\xf7"
)

// Field numbers of runtime.Unknown, the envelope of protobuf, and of every object's message.
const (
	fieldTypeMeta = 1
	fieldRaw      = 2
	fieldMetadata = 1
)

const (
	badProtobuf = "truncated or invalid protobuf"
	badFields   = "truncated or invalid fields"
)

// content is an object without its envelope: either a protobuf message and its kind, or JSON.
type content struct {
	kind          runtime.TypeMeta
	message, json []byte
}

func (o *Object) content() (c content, err error) {
	if o.live != nil {
		c.json, err = json.Marshal(o.live.Object)
		return c, err
	}
	plain, err := o.Plain()
	switch {
	case err != nil:
		return c, err
	case bytes.HasPrefix(plain, []byte("{")):
		return content{json: plain}, nil
	case bytes.HasPrefix(plain, []byte(protobufMark)):
		envelope := plain[len(protobufMark):]
		c.message = fieldOf(envelope, fieldRaw)
		if c.message == nil || c.kind.Unmarshal(fieldOf(envelope, fieldTypeMeta)) != nil {
			return c, o.malformed(badProtobuf)
		}
		// CRDs are stored as JSON. The protobuf decoder of their schemas recurses without a bound.
		if !strings.HasPrefix(c.kind.APIVersion, "apiextensions.k8s.io/") {
			return c, nil
		}
	case bytes.HasPrefix(plain, []byte(cborMark)):
		var fields map[string]any
		if cbor.Unmarshal(plain, &fields) == nil {
			if c.json, err = json.Marshal(fields); err == nil {
				return c, nil
			}
		}
	}
	return c, o.malformed("not in a format of Kubernetes")
}

// checkBounds must pass before the content is decoded. into is nil for a type that is not built in.
func (c content) checkBounds(into Message) error {
	switch {
	case c.json != nil:
		return checkJSONBounds(c.json, into)
	case into != nil:
		return checkProtobufBounds(c.message, into)
	}
	return nil
}

// fieldOf returns a field of a message; nil if the message is damaged or does not have the field exactly
// once.
func fieldOf(message []byte, want protowire.Number) (value []byte) {
	n := 0
	err := revision.EachField(message, func(field protowire.Number, _ uint64, data []byte) error {
		if field == want {
			value, n = data, n+1
		}
		return nil
	})
	if err == nil && n == 1 {
		return value
	}
	return nil
}

// Meta returns the metadata, with the apiVersion in which the object is stored. It is much faster than
// Decode, and also works for unknown types. The result must not be changed.
func (o *Object) Meta() (*metav1.PartialObjectMetadata, error) {
	if o.meta != nil {
		return o.meta, nil
	}
	meta := &metav1.PartialObjectMetadata{}
	if o.live != nil {
		if runtime.DefaultUnstructuredConverter.FromUnstructured(o.live.Object, meta) != nil {
			return nil, fmt.Errorf("%w: invalid metadata", ErrMalformed)
		}
		o.meta = meta
		return meta, nil
	}
	c, err := o.content()
	if err != nil {
		return nil, err
	}
	if c.json != nil {
		if kjson.Unmarshal(c.json, meta) != nil {
			return nil, o.malformed(badFields)
		}
	} else {
		meta.APIVersion, meta.Kind = c.kind.APIVersion, c.kind.Kind
		if data := fieldOf(c.message, fieldMetadata); data == nil || meta.ObjectMeta.Unmarshal(data) != nil {
			return nil, o.malformed(badProtobuf)
		}
	}
	if err := o.bindToKey(meta); err != nil {
		return nil, err
	}
	if o.Is("batch", "jobs") && len(meta.Labels) == 0 { // see fillOnRead
		value, _ := o.Typed()
		if job, ok := value.(metav1.Object); ok {
			meta.Labels = job.GetLabels()
		}
	}
	o.meta = meta
	return meta, nil
}

// bindToKey sets the resourceVersion of a decoded value. It rejects a value that claims to be another object
// than its key says: applying it would change that other object.
func (o *Object) bindToKey(value runtime.Object) error {
	kind := value.GetObjectKind().GroupVersionKind()
	meta, ok := value.(metav1.Object)
	// Deployments, Ingresses and others were once stored in the group "extensions".
	ownGroup := kind.Group == o.Group || kind.Group == "extensions" && !o.of.Custom
	switch {
	case o.live != nil:
		return nil
	case !ok || kind.Kind == "" || kind.Version == "":
		return o.malformed("kind or apiVersion is missing")
	case o.of.origin == fromTable && (kind.Kind != o.of.Kind || !ownGroup), o.of.Custom && !ownGroup:
		return o.malformed("its kind does not match its key")
	case !o.Internal() && (meta.GetName() != o.Name || meta.GetNamespace() != o.Namespace):
		return o.malformed("its name does not match its key")
	}
	meta.SetResourceVersion(strconv.FormatInt(o.Revision, 10))
	return nil
}

// Typed returns a value of k8s.io/api, or *unstructured.Unstructured for custom and some alpha types. It
// is several times faster than Decode. The caller owns the result.
func (o *Object) Typed() (runtime.Object, error) {
	c, err := o.content()
	if err != nil {
		return nil, err
	}
	if c.json != nil && !o.of.Custom && kjson.Unmarshal(c.json, &c.kind) != nil {
		return nil, o.malformed(badFields)
	}
	kind := c.kind.GroupVersionKind()
	if c.json == nil && IsAlpha(kind) {
		c.json, err = AlphaJSON(kind, c.message)
		if err != nil && !errors.Is(err, ErrUnknownField) {
			return nil, o.malformed(badFields)
		}
	}
	m, known := NewMessage(kind)
	if err := c.checkBounds(m); err != nil {
		return nil, o.malformed(err.Error())
	}
	var value runtime.Object
	switch {
	case known && c.json == nil:
		err = m.Unmarshal(c.message)
	case known:
		err = kjson.Unmarshal(c.json, m)
	case c.json != nil:
		u := &unstructured.Unstructured{}
		value, err = u, kjson.Unmarshal(c.json, &u.Object)
	default:
		return nil, fail.Hint(fmt.Errorf("%w: this version of steward cannot decode %s of %s", ErrUnknownType,
			printable(c.kind.Kind), printable(c.kind.APIVersion)), hint.F("`{steward kube get -o yaml}` shows it raw"))
	}
	if known && err == nil {
		value, err = asServed(m, kind)
	}
	if err != nil {
		return nil, o.malformed(badFields)
	}
	if err := o.bindToKey(value); err != nil {
		return nil, err
	}
	return value, nil
}

// Decode returns the object as an API server serves it. A custom resource keeps the version in which it is
// stored. The caller owns the result.
func (o *Object) Decode() (*unstructured.Unstructured, error) {
	if o.live != nil {
		return o.live.DeepCopy(), nil
	}
	if _, err := o.Meta(); err != nil { // Query.Matches relies on that
		return nil, err
	}
	value, err := o.Typed()
	if u, ok := value.(*unstructured.Unstructured); ok || err != nil {
		return u, err
	}
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(value)
	if err != nil {
		return nil, o.malformed(badFields)
	}
	if o.lacksStatus(value) {
		delete(fields, "status")
	}
	return &unstructured.Unstructured{Object: fields}, nil
}

// lacksStatus reports whether the object was stored before its type had a status.
func (o *Object) lacksStatus(value runtime.Object) bool {
	m, ok := value.(Message)
	if !ok || !HasLateStatus(o.Group, o.Resource) {
		return false
	}
	c, _ := o.content() // the value was decoded from the content
	return fieldOf(c.message, statusField(m)) == nil && !bytes.Contains(c.json, []byte(`"status":`))
}

// Unserved returns why an API server on this data would not serve a custom resource; "" if it would. It needs
// a Reader from Open.
func (o *Object) Unserved() string {
	switch {
	case !o.of.Custom || o.live != nil:
		return ""
	case o.of.origin != fromCRD:
		return "the CRD is missing or unreadable"
	}
	if meta, err := o.Meta(); err == nil && o.of.versions != nil {
		if version := meta.GroupVersionKind().Version; !slices.Contains(o.of.versions, version) {
			return fmt.Sprintf("stored as %s, which the CRD no longer defines", printable(version))
		}
	}
	return ""
}

// Lossy reports whether Decode drops fields of the stored protobuf, as those of a newer Kubernetes. Fields
// that are zero or empty do not count: API servers also write those that are not set.
func (o *Object) Lossy() bool { return o.isLossy(true) }

// LossyWithoutStatus is Lossy for a caller that drops the object's status.
func (o *Object) LossyWithoutStatus() bool { return o.isLossy(false) }

func (o *Object) isLossy(withStatus bool) bool {
	c, err := o.content()
	if err != nil || c.message == nil {
		return false
	}
	m, known := NewMessage(c.kind.GroupVersionKind())
	if !known || c.checkBounds(m) != nil || m.Unmarshal(c.message) != nil {
		return false
	}
	kept, err := m.Marshal()
	if status := statusField(m); !withStatus && status != 0 {
		// dropsFields compares the first of equal fields, so the stored status is compared with itself.
		tag := protowire.AppendTag(nil, status, protowire.BytesType)
		kept = append(protowire.AppendBytes(tag, fieldOf(c.message, status)), kept...)
	}
	return err == nil && dropsFields(c.message, kept, maxNesting)
}

// statusField returns 0 for a type without a status. A tag has the form "bytes,3,opt,name=status".
func statusField(m Message) protowire.Number {
	field, _ := reflect.TypeOf(m).Elem().FieldByName("Status")
	var number protowire.Number
	_, _ = fmt.Sscanf(field.Tag.Get("protobuf"), "bytes,%d", &number) // a missing field has no tag
	return number
}

// maxNesting is above the depth of all built-in types. A string can look like a message of any depth.
const maxNesting = 32

var errDropped = errors.New("field dropped")

// dropsFields reports whether a stored message has a field, at any depth, that is missing after it was
// decoded and encoded again. Sizes cannot tell: encoding adds the fields that an older release did not have.
func dropsFields(stored, kept []byte, depth int) bool {
	if depth == 0 || bytes.Equal(stored, kept) {
		return false
	}
	left := map[protowire.Number][][]byte{}
	err := revision.EachField(kept, func(field protowire.Number, _ uint64, data []byte) error {
		left[field] = append(left[field], data)
		return nil
	})
	if err != nil {
		return false // a string, not a message
	}
	err = revision.EachField(stored, func(field protowire.Number, number uint64, data []byte) error {
		dropped := number != 0 || len(data) > 0
		if values := left[field]; len(values) > 0 {
			dropped, left[field] = dropsFields(data, values[0], depth-1), values[1:]
		}
		if dropped {
			return errDropped
		}
		return nil
	})
	return errors.Is(err, errDropped)
}
