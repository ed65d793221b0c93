package restore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/query"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/probe"
)

// A ReadbackMember counts the keys of one member.
type ReadbackMember struct {
	Name string `json:"name"`
	// Different includes keys that only the member or only the restore point has.
	Equal     int64 `json:"equal"`
	Different int64 `json:"different"`
	// Unknown keys may have been written or deleted since. There are none until etcd compacts its first
	// revision.
	Unknown int64 `json:"unknown"`
	// Examples are the first keys that differ.
	Examples [][]byte `json:"examples,omitempty"`
	// Err is why the comparison has ended early, and Problem its text.
	Err     error  `json:"-"`
	Problem string `json:"problem,omitempty"`
}

const (
	maxExamples  = 10
	requestLimit = time.Minute
)

// A readbackSpan is one of all, with the restore point's keys in it.
type readbackSpan struct {
	all   dbfile.KeySpans
	index int
	want  []revision.KeyValue
}

// splitRecords returns the spans of a file, and the records of the keys in each. They point into the file.
func splitRecords(ctx context.Context, f *dbfile.File, at revision.Revision) (
	dbfile.KeySpans, [][][]byte, error,
) {
	spans, err := dbfile.SplitKeys(ctx, f, at)
	if err != nil {
		return nil, nil, err
	}
	records := make([][][]byte, len(spans))
	return spans, records, f.Current(ctx, at, func(key []byte, r revision.Record) error {
		i := spans.Of(key)
		records[i] = append(records[i], r.Value)
		return nil
	})
}

func sortKeys(records [][]byte) (sorted []revision.KeyValue, err error) {
	sorted = make([]revision.KeyValue, len(records))
	for i, r := range records {
		if sorted[i], err = revision.ParseKeyValue(r); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(sorted, func(a, b revision.KeyValue) int { return bytes.Compare(a.Key, b.Key) })
	return sorted, nil
}

// wantedKeys is the span's side of a query.Diff.
func (s readbackSpan) wantedKeys(yield func(revision.KeyValue, error) bool) {
	for _, kv := range s.want {
		if !yield(kv, nil) {
			return
		}
	}
}

// A memberReading is the comparison of one member.
type memberReading struct {
	conn   *probe.Conn
	failed atomic.Bool
	counts []ReadbackMember // of each span
}

// compareMembers compares the keys of a file with those that each member has at its first revision.
func compareMembers(ctx context.Context, o ReadbackOptions, f *dbfile.File, info dbfile.Info) ([]ReadbackMember, error) {
	spans, records, err := splitRecords(ctx, f, info.Revision)
	if err != nil {
		return nil, err
	}
	members, readings := make([]ReadbackMember, len(o.Members)), make([]memberReading, len(o.Members))
	for i, m := range o.Members {
		conn, err := probe.Dial(ctx, o.Access, o.View, m.ID)
		if members[i] = (ReadbackMember{Name: o.View.Agreed().NameOf(m.ID), Err: err}); err == nil {
			defer func() { _ = conn.Close() }()
			conn.Limit = requestLimit
			readings[i].conn, readings[i].counts = conn, make([]ReadbackMember, len(spans))
		}
	}
	report := o.Progress.Stage("read", info.Size)
	if err := spans.Each(ctx, info.Size, report, func(ctx context.Context, index int) error {
		want, err := sortKeys(records[index])
		if err != nil {
			return err
		}
		for i := range readings {
			readings[i].compareSpan(ctx, readbackSpan{spans, index, want}, o.Origin.First)
		}
		return nil
	}); err != nil {
		return nil, err
	}
	for i := range members {
		members[i].addCounts(readings[i].counts)
	}
	return members, nil
}

func (m *ReadbackMember) addCounts(spans []ReadbackMember) {
	for _, s := range spans {
		m.Equal, m.Different, m.Unknown = m.Equal+s.Equal, m.Different+s.Different, m.Unknown+s.Unknown
		m.Examples = append(m.Examples, s.Examples[:min(len(s.Examples), maxExamples-len(m.Examples))]...)
		m.Err = cmp.Or(m.Err, s.Err)
	}
	if m.Err != nil {
		m.Problem = m.Err.Error()
	}
}

// compareSpan counts a span's keys at the revision first or, if that is compacted, at the newest one.
func (r *memberReading) compareSpan(ctx context.Context, s readbackSpan, first revision.Revision) {
	if r.conn == nil || r.failed.Load() {
		return
	}
	m := &r.counts[s.index]
	m.Err = m.countKeys(s, s.all.Served(ctx, r.conn, s.index, first, len(s.want)),
		func(query.Difference) bool { return false })
	if errors.Is(m.Err, rpctypes.ErrCompacted) {
		*m = ReadbackMember{}
		m.Err = m.countKeys(s, s.all.Served(ctx, r.conn, s.index, 0, len(s.want)),
			func(d query.Difference) bool { return changedSince(d, int64(first)) })
	}
	if m.Err != nil {
		r.failed.Store(true)
	}
}

// changedSince reports whether a key may have been deleted, created or updated after the revision first.
func changedSince(d query.Difference, first int64) bool {
	now := d.After
	if now == nil || now.ModRevision <= first {
		return now == nil
	}
	return now.CreateRevision > first || d.Before != nil && d.Before.CreateRevision == now.CreateRevision
}

// countKeys compares a span with the keys that the member serves. changed reports whether a client may have
// caused a difference.
func (m *ReadbackMember) countKeys(s readbackSpan, served iter.Seq2[revision.KeyValue, error],
	changed func(query.Difference) bool,
) error {
	equal := int64(len(s.want))
	for d, err := range query.Diff(s.wantedKeys, served, query.Identical) {
		if err != nil {
			return err
		}
		if d.Before != nil {
			equal--
		}
		if changed(d) {
			m.Unknown++
		} else if m.Different++; m.Different <= maxExamples {
			m.Examples = append(m.Examples, bytes.Clone(d.Key))
		}
	}
	m.Equal += equal
	return nil
}
