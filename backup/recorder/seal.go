package recorder

import (
	"bytes"
	"crypto/sha256"
	"io"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/version"
)

// sealer makes segments. It reuses its buffers.
type sealer struct {
	w     *changelog.SealWriter
	out   bytes.Buffer
	index changelog.IndexBuilder
}

func steward() string { return version.Get().Version }

// makeSegment makes a segment of the log's tail and notes, and queues it. What is too large for memory goes
// to the spool directory at once.
func (z *sealer) makeSegment(l *openLog, check fingerprint) error {
	t, now := &l.tail, l.o.now()
	span, _ := timeline.SpanFact(t.first, t.have, t.firstRecord)
	seg := object.Segment{
		Timeline: l.known.timeline, First: t.first, Last: t.have,
		ID: timeline.NewSegmentID(now, span, check.first, t.count), Encrypted: len(l.o.Recipients) > 0,
	}
	seg.Key = object.SegmentKey(seg.Timeline, seg.First, seg.Last, seg.ID, seg.Encrypted)
	h := changelog.Header{
		ClusterID: seg.Timeline.Cluster, Timeline: seg.Timeline, First: seg.First, Last: seg.Last,
		Events: t.events, EtcdVersion: l.known.version, Host: l.o.Host, Steward: steward(),
		Created: now.UTC().Round(0),
	}
	s := &pending{seg: seg, since: t.since, end: l.currentMark()}
	s.end.Check, s.end.CheckSHA256 = check.Revision, check.SHA256
	l.queueIndex(z.index.Begin(seg.Timeline))
	var err error
	if t.length > memMax {
		if err = l.queue.spillAll(); err == nil {
			err = s.writeFile(l.o.SpoolDir, func(f io.Writer) error { return z.write(f, l, h) })
		}
	} else {
		z.out.Reset()
		err = z.write(&z.out, l, h)
		s.data = bytes.Clone(z.out.Bytes())
		s.sum, s.seg.Size = sha256.Sum256(s.data), int64(len(s.data))
		if z.out.Cap() > 2*int(l.o.SegmentSize) {
			z.out = bytes.Buffer{}
		}
	}
	if err != nil {
		return err
	}
	l.notes = nil
	l.learnRecent(seg)
	due, sealed := z.index.End(s.seg, s.sum), s.seg.Size // the queue can change s
	l.queue.add(s)
	l.queueIndex(due)
	events, plain := t.events, t.length
	l.update(func(st *Status) {
		st.Events, st.Plain, st.Sealed = st.Events+events, st.Plain+plain, st.Sealed+sealed
	})
	return nil
}

// write encodes, compresses and encrypts.
func (z *sealer) write(dst io.Writer, l *openLog, h changelog.Header) (err error) {
	if z.w == nil {
		z.w, err = changelog.NewSealWriter(dst, l.o.Recipients)
	} else {
		err = z.w.Reset(dst, l.o.Recipients)
	}
	if err != nil {
		return err
	}
	enc, err := changelog.NewEncoder(z.w, h)
	if err != nil {
		return err
	}
	for rec, err := range changelog.Records(l.tail.buf.Section(0, l.tail.length)) {
		if err == nil {
			err = enc.Add(rec)
			z.index.Add(rec)
		}
		if err != nil {
			return err
		}
	}
	for _, rec := range l.notes {
		if rec.Proof.Revision > l.tail.have {
			continue // the log was continued further back
		}
		if err := enc.Add(&rec); err != nil {
			return err
		}
	}
	if err := enc.Close(); err != nil {
		return err
	}
	return z.w.Close()
}

// notes are the records that the next segment has beside its events.
type notes []changelog.Record

// notesMax bounds the notes that wait while nothing changes.
const notesMax = 400

func (n *notes) add(r changelog.Record) { *n = append(*n, r)[max(0, len(*n)+1-notesMax):] }

// addLeases adds leases that were asked for when `at` was recorded; complete means that there are no others.
func (n *notes) addLeases(found []changelog.Lease, complete bool, at object.Revision, asked time.Time) {
	if i := len(*n) - 1; i >= 0 && !complete && len(found) > 0 {
		last := &(*n)[i].Leases // its time is zero in a record of another kind
		fits := len(last.Leases)+len(found) <= changelog.MaxLeases
		if fits && !last.Complete && asked.Sub(last.Time) < leasesSoon {
			last.Revision, last.Leases = at, append(last.Leases, found...)
			return
		}
	}
	for first := true; first && complete || len(found) > 0; first = false {
		part := found[:min(len(found), changelog.MaxLeases)]
		found = found[len(part):]
		n.add(changelog.Record{Kind: changelog.KindLeases, Leases: changelog.Leases{
			Revision: at, Time: asked, Complete: first && complete, Leases: part,
		}})
	}
}
