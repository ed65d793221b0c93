package kube

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	cbor "k8s.io/apimachinery/pkg/runtime/serializer/cbor/direct"
	kjson "k8s.io/apimachinery/pkg/util/json"

	"etcd-steward/backup/revision"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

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
