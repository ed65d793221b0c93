package kube

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"etcd-steward/backup/revision"
)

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
