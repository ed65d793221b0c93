package kube

import (
	"bytes"
	"errors"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// Field numbers of ObjectMeta.
const (
	fieldDeletionTime = 9
	fieldGracePeriod  = 10
	fieldFinalizers   = 14
)

// ErrNotPlainProtobuf is returned for a value that is encrypted, damaged, or in another format than protobuf.
var ErrNotPlainProtobuf = errors.New("is encrypted at rest or not protobuf, so steward cannot write it back faithfully")

// RemoveDeletionMarks returns a value without the deletion's time and grace period, and without the
// finalizers that a cascading deletion adds. earlier are the finalizers from before the deletion, which stay.
func RemoveDeletionMarks(value []byte, earlier []string) ([]byte, error) {
	envelope, isProtobuf := bytes.CutPrefix(value, []byte(protobufMark))
	rest, ok := withoutFields(envelope, []protowire.Number{fieldRaw, fieldMetadata},
		func(field protowire.Number, text string) bool {
			cascades := field == fieldFinalizers && (text == "orphan" || text == "foregroundDeletion")
			return field == fieldDeletionTime || field == fieldGracePeriod ||
				cascades && !slices.Contains(earlier, text)
		})
	if !isProtobuf || !ok {
		return nil, ErrNotPlainProtobuf
	}
	return append([]byte(protobufMark), rest...), nil
}

// withoutFields drops fields from the message at the end of a path. Each step of the path must occur exactly
// once.
func withoutFields(message []byte, path []protowire.Number, drops func(protowire.Number, string) bool,
) (out []byte, ok bool) {
	entered := 0
	for len(message) > 0 {
		field, kind, n := protowire.ConsumeField(message)
		if n < 0 {
			return nil, false
		}
		_, _, tag := protowire.ConsumeTag(message)
		data, _ := protowire.ConsumeBytes(message[tag:n])
		if len(path) > 0 && field == path[0] {
			if data, ok = withoutFields(data, path[1:], drops); !ok || kind != protowire.BytesType {
				return nil, false
			}
			out, entered = protowire.AppendBytes(append(out, message[:tag]...), data), entered+1
		} else if len(path) > 0 || !drops(field, string(data)) {
			out = append(out, message[:n]...)
		}
		message = message[n:]
	}
	return out, entered == min(len(path), 1)
}
