package revision

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

// Revision is a revision of etcd's key space. It prints in decimal for people. Object names hold it in 16 hex
// digits, so that byte order is revision order.
type Revision int64

// Hex returns the fixed-width form for object names.
func (r Revision) Hex() string { return fmt.Sprintf("%016x", int64(r)) }

// ParseHex is the inverse of Hex and accepts nothing else.
func ParseHex(s string) (Revision, error) {
	n, err := strconv.ParseInt(s, 16, 64)
	if err != nil || n < 0 || len(s) != 16 || strings.ToLower(s) != s {
		return 0, fmt.Errorf("revision %q: want 16 lower-case hex digits", s)
	}
	return Revision(n), nil
}

// ErrMalformed is returned for bytes that are not a record as etcd writes it.
var ErrMalformed = errors.New("malformed record")

// Record is one change as etcd stores it in its `key` bucket: under a revision key, with a marshalled
// mvccpb.KeyValue as value (server/v3 storage/mvcc/revision.go).
type Record struct {
	Revision Revision
	// Sub is the change's position among those of its revision, from 0.
	Sub       int64
	Tombstone bool // the key was deleted
	// Value is the marshalled KeyValue; that of a tombstone holds only the key. It is not copied: it is valid
	// as long as the function that returned the record says.
	Value []byte
}

// A revision key is the revision, '_' and Sub, big-endian, so that byte order is the order of changes. That
// of a tombstone ends in 't'.
const (
	shortKey = 17
	// KeyLen is the length of the longest revision key.
	KeyLen = shortKey + 1
)

// ParseRecord decodes a revision key. The record refers to value.
func ParseRecord(key, value []byte) (Record, error) {
	if len(key) != shortKey && (len(key) != KeyLen || key[shortKey] != 't') || key[8] != '_' ||
		key[0]|key[9] >= 0x80 {
		return Record{}, fmt.Errorf("%w: %x is not a revision key", ErrMalformed, key[:min(len(key), KeyLen)])
	}
	return Record{
		Revision: Revision(binary.BigEndian.Uint64(key)), Sub: int64(binary.BigEndian.Uint64(key[9:])),
		Tombstone: len(key) == KeyLen, Value: value,
	}, nil
}

// AppendKey appends the record's revision key to b.
func (r Record) AppendKey(b []byte) []byte {
	b = append(binary.BigEndian.AppendUint64(b, uint64(r.Revision)), '_')
	b = binary.BigEndian.AppendUint64(b, uint64(r.Sub))
	if r.Tombstone {
		b = append(b, 't')
	}
	return b
}

// KeyValue is etcd's mvccpb.KeyValue, decoded in place.
type KeyValue struct {
	Key            []byte
	CreateRevision int64
	ModRevision    int64
	Version        int64
	Value          []byte
	Lease          int64
}

// Field numbers of mvccpb.KeyValue (api/v3/mvccpb/kv.proto).
const (
	fieldKey            = 1
	fieldCreateRevision = 2
	fieldModRevision    = 3
	fieldVersion        = 4
	fieldValue          = 5
	fieldLease          = 6
)

// ParseKeyValue decodes a record's value without copying it: Key and Value point into b. Unknown fields are
// ignored.
func ParseKeyValue(b []byte) (kv KeyValue, err error) {
	err = EachField(b, func(field protowire.Number, number uint64, data []byte) error {
		switch {
		case field == fieldKey && data != nil:
			kv.Key = data
		case field == fieldValue && data != nil:
			kv.Value = data
		case data != nil:
		case field == fieldCreateRevision:
			kv.CreateRevision = int64(number)
		case field == fieldModRevision:
			kv.ModRevision = int64(number)
		case field == fieldVersion:
			kv.Version = int64(number)
		case field == fieldLease:
			kv.Lease = int64(number)
		}
		return nil
	})
	if err != nil {
		return KeyValue{}, errKeyValue
	}
	return kv, nil
}

// AppendWithoutValue appends a valid KeyValue's bytes to rest, except for the field Value.
func AppendWithoutValue(rest, b []byte) []byte {
	for field, _, n := protowire.ConsumeField(b); n > 0; field, _, n = protowire.ConsumeField(b) {
		if field != fieldValue {
			rest = append(rest, b[:n]...)
		}
		b = b[n:]
	}
	return rest
}

var errKeyValue = fmt.Errorf("%w: its value is not a KeyValue", ErrMalformed)

// Key returns the key that the record changes, without decoding the rest of the value. It is empty for the
// empty value that etcdutl's --bump-revision writes.
func (r Record) Key() (key []byte, err error) {
	// etcd marshals fields in order, so the key comes first; protobuf does not promise it.
	err = EachField(r.Value, func(field protowire.Number, _ uint64, data []byte) error {
		if field != fieldKey || data == nil {
			return nil
		}
		key = slices.Clip(data)
		return errFound
	})
	if err != nil && err != errFound { //nolint:errorlint // it is never wrapped
		return nil, errKeyValue
	}
	return key, nil
}

var errFound = errors.New("found")

// AppendTombstone appends the value that etcd stores for the deletion of key: a KeyValue with only the key
// (server/v3 storage/mvcc/kvstore_txn.go, delete). The watch event of the deletion also has a revision.
func AppendTombstone(dst, key []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(dst, fieldKey, protowire.BytesType), key)
}

// TombstoneLen returns the length of what AppendTombstone appends.
func TombstoneLen(key []byte) int { return protowire.SizeTag(fieldKey) + protowire.SizeBytes(len(key)) }
