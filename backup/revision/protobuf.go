package revision

import (
	"errors"
	"fmt"

	"google.golang.org/grpc/encoding"
	_ "google.golang.org/grpc/encoding/proto" // registers gRPC's own codec
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
)

// RawMessage holds one received message. Its buffer is reused for the next one.
type RawMessage struct{ Data []byte }

const (
	keepMessage  = 4 << 20 // a larger buffer is released after the message that needed it
	firstMessage = 64 << 10
)

// RawCodec receives into a *RawMessage. Sent messages are encoded as usual.
type RawCodec struct{}

var _ encoding.CodecV2 = RawCodec{}

// Name returns the name of gRPC's own codec: the wire format is the same.
func (RawCodec) Name() string { return "proto" }

// Marshal implements encoding.CodecV2.
func (RawCodec) Marshal(v any) (mem.BufferSlice, error) {
	return encoding.GetCodecV2("proto").Marshal(v)
}

// Unmarshal implements encoding.CodecV2.
func (RawCodec) Unmarshal(data mem.BufferSlice, v any) error {
	m, ok := v.(*RawMessage)
	if !ok {
		return fmt.Errorf("cannot receive into a %T", v)
	}
	n := data.Len()
	if cap(m.Data) < n || cap(m.Data) > keepMessage && n < keepMessage {
		m.Data = make([]byte, 0, max(firstMessage, n))
	}
	m.Data = m.Data[:n]
	data.CopyTo(m.Data)
	return nil
}

// ErrMalformedMessage is returned for bytes that are not a protobuf message.
var ErrMalformedMessage = errors.New("malformed protobuf message")

// EachField visits a message's fields of the types that etcd uses: for a varint data is nil, for bytes number
// is 0. data points into the message.
func EachField(message []byte, visit func(field protowire.Number, number uint64, data []byte) error) error {
	for len(message) > 0 {
		field, kind, n := protowire.ConsumeTag(message)
		if n < 0 {
			return fmt.Errorf("%w: %w", ErrMalformedMessage, protowire.ParseError(n))
		}
		message = message[n:]
		var number uint64
		var data []byte
		switch kind {
		case protowire.VarintType:
			number, n = protowire.ConsumeVarint(message)
		case protowire.BytesType:
			data, n = protowire.ConsumeBytes(message)
		default:
			n = protowire.ConsumeFieldValue(field, kind, message)
		}
		if n < 0 {
			return fmt.Errorf("%w: %w", ErrMalformedMessage, protowire.ParseError(n))
		}
		message = message[n:]
		if kind != protowire.VarintType && kind != protowire.BytesType {
			continue
		}
		if err := visit(field, number, data); err != nil {
			return err
		}
	}
	return nil
}
