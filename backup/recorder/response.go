package recorder

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
)

// WatchResponse is one message of a watch.
type WatchResponse struct {
	ClusterID object.ClusterID
	// Revision is the member's newest when it sent the message.
	Revision object.Revision
	// Created answers the request for the watch; Canceled ends it, with a Reason.
	Created, Canceled bool
	Reason            string
	// CompactRevision is set if the history at the requested revision was compacted.
	CompactRevision object.Revision
	// Fragment means that the next message continues this one. A revision may end in a later fragment.
	Fragment bool
	// Events is the number of events in the message.
	Events int

	watchID int64
	through object.Revision // if set, Each omits later revisions
	data    []byte
	last    []byte // the last event
	value   []byte // of a tombstone, for Each
}

// Progress reports whether the message is a progress notification: everything up to Revision has been sent.
func (r *WatchResponse) Progress() bool {
	return !r.Created && !r.Canceled && !r.Fragment && r.Events == 0
}

// Field numbers of WatchResponse and ResponseHeader (etcd api/etcdserverpb/rpc.proto), and of Event
// (api/mvccpb/kv.proto).
const (
	respHeader   = 1
	respWatchID  = 2
	respCreated  = 3
	respCanceled = 4
	respCompact  = 5
	respReason   = 6
	respFragment = 7
	respEvents   = 11

	headCluster  = 1
	headRevision = 3

	eventType = 1
	eventKV   = 2
	typeDel   = 1
)

// cancelReasonMax bounds how much of a server's text goes into errors and logs.
const cancelReasonMax = 200

// Parse reads a WatchResponse as it came over the wire, and refers to it.
func (r *WatchResponse) Parse(b []byte) error {
	*r = WatchResponse{data: b, value: r.value}
	err := revision.EachField(b, func(field protowire.Number, number uint64, data []byte) error {
		if (field == respHeader || field == respReason || field == respEvents) != (data != nil) {
			return nil // protobuf treats a field of another type as unknown
		}
		switch field {
		case respHeader:
			return r.parseHeader(data)
		case respWatchID:
			r.watchID = int64(number)
		case respCreated:
			r.Created = number != 0
		case respCanceled:
			r.Canceled = number != 0
		case respCompact:
			r.CompactRevision = object.Revision(number)
		case respReason:
			r.Reason = strings.ToValidUTF8(string(data[:min(len(data), cancelReasonMax)]), "?")
		case respFragment:
			r.Fragment = number != 0
		case respEvents:
			r.Events++
			r.last = data
		}
		return nil
	})
	if err == nil && (r.ClusterID == 0 || r.Revision < 0 || r.CompactRevision < 0) {
		err = fmt.Errorf("%w: cluster %s, revision %d", revision.ErrMalformedMessage, r.ClusterID, r.Revision)
	}
	return err
}

func (r *WatchResponse) parseHeader(b []byte) error {
	return revision.EachField(b, func(field protowire.Number, number uint64, _ []byte) error {
		switch field {
		case headCluster:
			r.ClusterID = object.ClusterID(number)
		case headRevision:
			r.Revision = object.Revision(number)
		}
		return nil
	})
}

// Each calls visit with the message's events, in order, until it fails. An event is the record that the
// server stores, without its position in the revision, and valid during the call. lease is the one that a put
// attached its key to.
func (r *WatchResponse) Each(visit func(event revision.Record, lease int64) error) error {
	return revision.EachField(r.data, func(field protowire.Number, _ uint64, data []byte) error {
		if field != respEvents || data == nil {
			return nil
		}
		event, lease, err := r.parseEvent(data)
		if err != nil || r.through > 0 && event.Revision > r.through {
			return err
		}
		return visit(event, lease)
	})
}

func (r *WatchResponse) parseEvent(b []byte) (ev revision.Record, lease int64, err error) {
	err = revision.EachField(b, func(field protowire.Number, number uint64, data []byte) error {
		switch field {
		case eventType:
			ev.Tombstone = number == typeDel
			if number > typeDel {
				return fmt.Errorf("%w: an event of type %d", revision.ErrMalformedMessage, number)
			}
		case eventKV:
			ev.Value = data
		}
		return nil
	})
	if err != nil {
		return ev, 0, err
	}
	kv, err := revision.ParseKeyValue(ev.Value)
	if err != nil || len(kv.Key) == 0 || kv.ModRevision < 1 {
		return ev, 0, fmt.Errorf("%w: an event without a key or a revision", revision.ErrMalformedMessage)
	}
	ev.Revision = object.Revision(kv.ModRevision)
	if ev.Tombstone {
		r.value = revision.AppendTombstone(r.value[:0], kv.Key)
		ev.Value = r.value
	}
	return ev, kv.Lease, nil
}
