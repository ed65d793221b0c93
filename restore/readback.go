package restore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"filippo.io/age"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/damage"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/point"
	"etcd-steward/backup/query"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/standby"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
)

// ReadbackOptions name the repository and the members that were restored from it.
type ReadbackOptions struct {
	Repo       *repo.Repo
	Identities []age.Identity
	Origin     Origin
	// Without is point.Point.Without, as the restore had it.
	Without string
	// Scratch is the directory for the rebuilt database.
	Scratch string
	// StandbyCache is the Dir of a standby.Cache.
	StandbyCache string

	Access probe.Access
	// View is a survey of the origin's cluster, and Members are those to verify.
	View    *probe.View
	Members []probe.Member

	Progress point.Progress
	// Located is called with the restore point before it is fetched.
	Located func(point.Resolved)
	Note    func(string)
}

// A ReadbackResult has the restore point, and how each member compares with it.
type ReadbackResult struct {
	Origin
	// HashKV is the one that a restore from the store prints.
	HashKV uint32 `json:"hash_kv"`
	// ProvenAt is the newest revision at which the point has the HashKV that a member reported; 0 if its
	// segments have none.
	ProvenAt object.Revision  `json:"proven_at,omitempty"`
	Members  []ReadbackMember `json:"members"`
}

// ReadBack verifies the members. One that differs or cannot be read is in the result, and is no error.
// Damaged backups, and a change log that contradicts a recorded HashKV, are fail.Wanting.
func ReadBack(ctx context.Context, o ReadbackOptions) (res ReadbackResult, err error) {
	res.Origin = o.Origin
	at := point.Point{ID: o.Origin.Snapshot, Revision: o.Origin.Revision, Without: o.Without}
	l, err := point.Locate(ctx, o.Repo, at, point.Options{Identities: o.Identities})
	if err == nil {
		err = l.NeedIdentity(o.Identities)
	}
	if err != nil {
		return res, err
	}
	o.Located(l.Resolved())
	_, growth := l.Growth()
	dir, err := rebuild.NewScratchDir(o.Scratch, l.Snapshot.ContentSize()+growth)
	if err != nil {
		return res, err
	}
	defer dir.Remove(&err)
	rebuilt, err := rebuildPoint(ctx, o, l, dir.File)
	if err != nil {
		return res, err
	}
	res.ProvenAt = point.RebuiltFrom(rebuilt).ProvenAt
	err = dbfile.Read(dir.File.Name(), func(f *dbfile.File) error {
		info, err := f.Summary()
		if err != nil {
			return err
		}
		g, ctx := errgroup.WithContext(ctx)
		g.Go(func() (err error) {
			res.HashKV, err = f.HashKV(ctx, info.Revision, info.CompactRevision)
			return err
		})
		g.Go(func() (err error) {
			res.Members, err = compareMembers(ctx, o, f, info)
			return err
		})
		return g.Wait()
	})
	return res, err
}

// rebuildPoint writes the point's database to f.
func rebuildPoint(ctx context.Context, o ReadbackOptions, l *point.Located, f *os.File,
) (*rebuild.Result, error) {
	m := l.Snapshot
	cache := standby.Cache{Dir: o.StandbyCache, Identities: o.Identities, Progress: o.Progress, Note: o.Note}
	cached, err := cache.Fetch(ctx, m, f)
	if err == nil && !cached {
		err = rebuild.FetchSnapshot(ctx, o.Repo, m, f, o.Identities, o.Progress.Stage("fetch", m.Object.Size), false)
	}
	if err != nil {
		return nil, damage.Wanting(ctx, err)
	}
	if err := f.Truncate(m.Database.Size); err != nil {
		return nil, err
	}
	return l.Forward(ctx, point.MaterialiseOptions{Path: f.Name(), Progress: o.Progress})
}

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
func compareMembers(ctx context.Context, o ReadbackOptions, f *dbfile.File, info dbfile.Info,
) ([]ReadbackMember, error) {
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

// An Origin says from which restore point a cluster was created.
type Origin struct {
	ClusterID object.ClusterID  `json:"cluster_id"`
	Snapshot  object.SnapshotID `json:"snapshot"`
	Revision  object.Revision   `json:"revision"`
	// First is the cluster's first revision: Revision plus the bump.
	First object.Revision `json:"first_revision"`
}

// Flags returns the origin as flags of `steward restore verify`.
func (o Origin) Flags() []string {
	return []string{
		"--cluster-id", o.ClusterID.String(), "--id", string(o.Snapshot),
		"--to-revision", fmt.Sprint(o.Revision), "--first-revision", fmt.Sprint(o.First),
	}
}

// FindOrigin returns a cluster's origin from the record of its restore. If several restores have used the
// ID, that is the first one's. A record that no trusted host has signed is refused (fail.Unsafe): with an
// earlier revision in it, a member that lacks the later ones would pass.
func FindOrigin(ctx context.Context, r *repo.Repo, id object.ClusterID) (Origin, error) {
	signed, claimed, bad, err := r.Successors(ctx)
	if err != nil {
		return Origin{}, err
	}
	for i, s := range slices.Concat(signed, claimed) {
		from, err := object.ParseSnapshotID(string(s.From))
		if s.ClusterID != id || err != nil || s.Revision < 1 || s.NewRevision < s.Revision {
			continue
		}
		o := Origin{id, from, s.Revision, s.NewRevision}
		if i < len(signed) {
			return o, nil
		}
		return Origin{}, fail.Refused(fmt.Errorf("no trusted host has signed the restore of cluster %s", id),
			"if you have restored this point, add "+strings.Join(o.Flags(), " "))
	}
	if err = fmt.Errorf("no record of a restore to cluster %s found", id); len(bad) > 0 {
		err = fmt.Errorf("%w, but an unreadable one: %w", err, bad[0])
	}
	return Origin{}, fail.Hint(err,
		hint.F("pass the restored members with --endpoints, or name the restore: {steward restore verify --help}"))
}
