package synthetic

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/envelope"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/verify"
	"etcd-steward/integration/repotest"
)

// The intervals are stewardd's defaults.
const (
	flushEvery = 10 * time.Second
	proofEvery = time.Hour
	markEvery  = 100 * time.Millisecond

	etcdVersion    = "3.6.16"
	stewardVersion = "0.6.0"
	memberID       = 1
)

// A recorder stores what stewardd would.
type recorder struct {
	*etcd
	result *Repository
	repo   *repo.Repo
	to     []age.Recipient
	sealer *changelog.SealWriter
	sealed bytes.Buffer
	index  changelog.IndexBuilder

	// The open segment. The last change of a revision is known only when the next revision begins.
	records []changelog.Record
	last    changelog.TimeMark
	marked  time.Time
	listed  []changelog.Lease
	check   []byte // the events of the last stored revision
}

func newRecorder(ctx context.Context, r *Repository, e *etcd) (rec *recorder, err error) {
	rec = &recorder{etcd: e, result: r}
	if rec.repo, err = r.openSigning(ctx, r.Store(), func() time.Time { return e.now }); err != nil {
		return nil, err
	}
	to, err := r.newIdentity()
	if err != nil {
		return nil, err
	}
	rec.to = []age.Recipient{to}
	rec.sealer, err = changelog.NewSealWriter(&rec.sealed, nil)
	return rec, err
}

// run plays the whole history.
func (r *recorder) run(ctx context.Context, o Options) error {
	began := o.End.Add(-o.History)
	r.runUntil(began)
	r.fail(r.repo.Admit(ctx, r.result.Timeline.Cluster, r.now))
	r.fail(r.storeSnapshot(ctx))
	from := r.rev
	r.watch = r.addEvent
	for t := o.End.Add(-o.SnapshotAge); t.After(began); t = t.Add(-o.SnapshotEvery) {
		// A real snapshot also falls into the middle of a segment.
		r.at(t.Add(flushEvery/2), func() { r.fail(r.storeSnapshot(ctx)) })
	}
	for t := o.End.Add(-time.Minute); t.After(began); t = t.Add(-proofEvery) {
		r.at(t, func() {
			r.records = append(r.records, changelog.Record{Kind: changelog.KindProof, Proof: changelog.Proof{
				Revision: r.rev, CompactRevision: r.compacted, Hash: r.hashKV(),
				MemberID: memberID, Time: r.now,
			}})
		})
	}
	for r.now.Before(o.End) && r.err == nil {
		first := r.rev + 1
		r.runUntil(r.now.Add(flushEvery))
		r.fail(cmp.Or(ctx.Err(), r.storeSegment(ctx, first)))
	}
	if r.err != nil {
		return r.err
	}
	info, err := r.writeFile(ctx, r.result.Database())
	r.result.Revision, r.result.DatabaseSize, r.result.Keys = r.rev, info.Size, info.Keys
	return cmp.Or(err, r.storeSummary(ctx), r.repo.Marks().PutRecorded(ctx, coord.Recorded{
		Timeline: r.result.Timeline, From: from, Highest: r.rev, Through: r.rev, Time: r.now,
		Check: r.rev, CheckSHA256: sha256.Sum256(r.check), RaftTerm: raftTerm, AuthRevision: 1,
		Host: host, Steward: stewardVersion,
	}))
}

// storeSummary stores what the daily verification leaves for later listings.
func (r *recorder) storeSummary(ctx context.Context) error {
	c, err := r.repo.FoldedCatalog(ctx)
	if err != nil {
		return err
	}
	return repo.RenewSummary(ctx, r.repo, c)
}

func (r *recorder) addEvent(ev revision.Record) {
	if ev.Sub == 0 && r.last.Time.Sub(r.marked) >= markEvery {
		r.addTimeMark()
	}
	r.records = append(r.records, changelog.Record{Kind: changelog.KindEvent, Event: ev})
	r.last = changelog.TimeMark{Revision: ev.Revision, Time: r.now}
}

func (r *recorder) addTimeMark() {
	r.records = append(r.records, changelog.Record{Kind: changelog.KindTime, Time: r.last})
	r.marked = r.last.Time
}

// storeSegment closes the open segment, which begins at a revision.
func (r *recorder) storeSegment(ctx context.Context, first revision.Revision) error {
	r.addTimeMark()
	if leases := r.leaseList(); !slices.Equal(leases, r.listed) {
		r.listed, r.records = leases, append(r.records, changelog.Record{
			Kind:   changelog.KindLeases,
			Leases: changelog.Leases{Revision: r.rev, Time: r.now, Complete: true, Leases: leases},
		})
	}
	v, facts := Volume{Segments: 1}, map[revision.Revision]timeline.Fact{}
	r.check = r.check[:0]
	for _, rec := range r.records {
		if ev := rec.Event; rec.Kind == changelog.KindEvent {
			v.Events, v.RawBytes = v.Events+1, v.RawBytes+int64(len(ev.Value))
			if ev.Sub == 0 && ev.Revision > r.rev-timeline.SpanMax {
				facts[ev.Revision] = timeline.RecordFact(ev)
			}
			if ev.Revision == r.rev {
				r.check = changelog.AppendEvent(r.check, ev)
			}
		}
	}
	line := r.result.Timeline
	err := r.sealRecords(changelog.Header{
		ClusterID: line.Cluster, Timeline: line, First: first, Last: r.rev, Events: v.Events,
		EtcdVersion: etcdVersion, Host: host, Steward: stewardVersion, Created: r.now,
	})
	if err != nil {
		return err
	}
	v.StoredBytes, r.records = int64(r.sealed.Len()), r.records[:0]
	r.result.Log.add(v)
	if r.rev > r.result.Newest().Database.Revision {
		r.result.Needed.add(v)
	}
	span, _ := timeline.SpanFact(first, r.rev, func(at object.Revision) timeline.Fact { return facts[at] })
	id := timeline.NewSegmentID(r.now, span, facts[r.rev], int64(len(r.live)))
	key := object.SegmentKey(line, first, r.rev, id, true)
	s := object.Segment{
		Timeline: line, First: first, Last: r.rev, ID: id, Key: key, Size: v.StoredBytes, Encrypted: true,
	}
	source := repotest.Source(r.sealed.Bytes())
	err = r.repo.PutSegment(ctx, s, source)
	// The whole last hour stays without its index, which is the worst case for a search.
	x, left := r.index.End(s, source.SHA256), r.result.End.Sub(r.now)
	if x == nil && left%time.Hour == 0 {
		x = r.index.Close()
	}
	if err == nil && x != nil && left > 0 {
		err = x.Store(ctx, r.repo, r.to)
	}
	return err
}

func (v *Volume) add(w Volume) {
	v.Segments, v.Events = v.Segments+w.Segments, v.Events+w.Events
	v.RawBytes, v.StoredBytes = v.RawBytes+w.RawBytes, v.StoredBytes+w.StoredBytes
}

func (r *recorder) sealRecords(h changelog.Header) error {
	r.sealed.Reset()
	if err := r.sealer.Reset(&r.sealed, r.to); err != nil {
		return err
	}
	enc, err := changelog.NewEncoder(r.sealer, h)
	if err != nil {
		return err
	}
	r.index.Begin(h.Timeline)
	for i := range r.records {
		r.index.Add(&r.records[i])
		err = cmp.Or(err, enc.Add(&r.records[i]))
	}
	return cmp.Or(err, enc.Close(), r.sealer.Close())
}

func (r *recorder) storeSnapshot(ctx context.Context) error {
	info, err := r.writeFile(ctx, r.result.Database())
	if err != nil {
		return err
	}
	file, err := os.Open(r.result.Database())
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	var data bytes.Buffer
	w, err := envelope.NewWriter(&data, envelope.Options{Recipients: r.to})
	if err != nil {
		return err
	}
	defer w.Abort()
	sum := sha256.New()
	if _, err := io.CopyN(io.MultiWriter(w, sum), file, info.Size); err != nil {
		return err
	}
	if _, err := w.Write(sum.Sum(nil)); err != nil {
		return err
	}
	sealed, err := w.Close()
	if err != nil {
		return err
	}
	m := &object.Manifest{
		ID: object.NewSnapshotID(r.now), Cluster: Cluster, Timeline: r.result.Timeline,
		Database: verify.Database(info, object.SHA256(sum.Sum(nil))),
		Source: object.Source{
			EtcdVersion: etcdVersion, MemberID: fmt.Sprintf("%016x", memberID), Quorum: true, RaftTerm: raftTerm,
			RaftIndex: raftIndex + uint64(r.rev), Host: host, Steward: stewardVersion,
		},
	}
	m.Object = sealed.Object(object.DataKey(m.Timeline, r.rev, m.ID, true))
	r.result.Snapshots, r.result.Needed = append(r.result.Snapshots, m), Volume{}
	if err := r.repo.PutData(ctx, m, repotest.Source(data.Bytes())); err != nil {
		return err
	}
	return r.repo.PutManifest(ctx, m)
}
