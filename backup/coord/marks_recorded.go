package coord

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
)

// Recorded is coordination/recorded/<timeline>.json: the progress of a timeline's change log, by the daemon
// that wrote last. It may lag behind the segments; no restore depends on it.
type Recorded struct {
	Timeline object.Timeline `json:"timeline"`
	// Highest is the highest revision ever seen on the timeline, stored or not.
	Highest object.Revision `json:"highest"`
	// Through was the newest revision at Time, and everything up to it is stored. Time also advances without
	// changes, which distinguishes an idle cluster from a dead recorder.
	Through object.Revision `json:"through"`
	Time    time.Time       `json:"time,omitzero"`
	// From is the revision after which the log begins. A recorder that ends before it has stored a segment
	// leaves no other trace, and the next one must not begin at a later snapshot.
	From object.Revision `json:"from,omitempty"`
	// RaftTerm and AuthRevision are the highest seen.
	RaftTerm     uint64 `json:"raft_term"`
	AuthRevision uint64 `json:"auth_revision"`
	// Check is a recorded revision, with the SHA-256 of its event records. The next recorder compares them
	// with etcd's: a history that was cut may have reached the revision again with other events.
	Check       object.Revision `json:"check,omitempty"`
	CheckSHA256 object.SHA256   `json:"check_sha256,omitzero"`
	// Gaps are the latest gaps.
	Gaps []RecordedGap `json:"gaps,omitempty"`
	// Ended is why the timeline has ended: the cluster's revisions belong to another one now.
	Ended   string `json:"ended,omitempty"`
	Host    string `json:"host"`
	Steward string `json:"steward"`
}

// RecordedGap is a range of revisions that was not recorded.
type RecordedGap struct {
	From   object.Revision `json:"from"`
	To     object.Revision `json:"to"`
	Reason string          `json:"reason"`
	Time   time.Time       `json:"time"`
	// Final is set if no recorder can fill the gap, even while etcd still has its revisions.
	Final bool `json:"final,omitempty"`
}

// RecorderLease is held by the recorder that has the turn.
const RecorderLease = object.CoordinationPrefix + "recorder.json"

// RecordedPrefix has the recorders' marks.
const (
	RecordedPrefix = object.CoordinationPrefix + "recorded/"
	recordedFormat = 1
	recordedGaps   = 32
)

// RecordedKey returns the name of a recorder's mark.
func RecordedKey(t object.Timeline) string { return RecordedPrefix + t.String() + ".json" }

// Recorded returns a timeline's mark; false if there is none that counts. A damaged mark, one with an
// impossible revision, and one that no trusted host has signed (see Ignored) do not count. Its time is never
// after the store received it, within object.SkewMax.
//
// A mark of a newer version must not stop a backup. So it neither counts nor is replaced, and those who
// depend on it ask [object.Documents.Refused].
func (m Marks) Recorded(ctx context.Context, t object.Timeline) (Recorded, bool, error) {
	rec, _, ok, err := m.recorded(ctx, t)
	return rec, ok, err
}

// latestTries bounds how many marks LatestRecorded reads, and latestReaders how many at once.
const (
	latestTries   = 2000
	latestReaders = 32
)

// LatestRecorded returns the mark that was written last, by the store's clock: that of the timeline that is
// recorded now. If its timeline has ended, a later timeline of the cluster takes precedence. It is false if
// no mark counts.
func (m Marks) LatestRecorded(ctx context.Context) (Recorded, bool, error) {
	all, err := object.ListNamed(ctx, m.docs, RecordedPrefix, ParseRecordedKey)
	if err != nil {
		return Recorded{}, false, err
	}
	slices.SortStableFunc(all, func(a, b object.Named[object.Timeline]) int {
		return cmp.Or(b.Modified.Compare(a.Modified), cmp.Compare(b.ID.Cut, a.ID.Cut))
	})
	all = all[:min(len(all), latestTries)]
	var ended *Recorded
	for from, n := 0, 1; from < len(all); from, n = from+n, latestReaders { // usually the first one counts
		some := all[from:min(from+n, len(all))]
		recs := make([]*Recorded, len(some))
		g, gctx := errgroup.WithContext(ctx)
		for i, mark := range some {
			g.Go(func() error {
				rec, known, err := m.Recorded(gctx, mark.ID)
				if known {
					recs[i] = &rec
				}
				return err
			})
		}
		if err := g.Wait(); err != nil {
			return Recorded{}, false, err
		}
		for _, rec := range recs {
			switch {
			case rec == nil:
			case ended == nil && rec.Ended == "", ended != nil && rec.succeeds(*ended):
				return *rec, true, nil
			case ended == nil:
				ended = rec
			}
		}
		if ended != nil && from > 0 {
			break
		}
	}
	if ended == nil {
		return Recorded{}, false, nil
	}
	return *ended, true, nil
}

// succeeds reports whether r continues an older timeline that has ended. The end may be recorded in the older
// mark after r was written.
func (r Recorded) succeeds(older Recorded) bool {
	return r.Ended == "" && r.Timeline.Cluster == older.Timeline.Cluster &&
		r.Timeline.Cut > older.Timeline.Cut
}

// ParseRecordedKey is the inverse of RecordedKey.
func ParseRecordedKey(key string) (object.Timeline, error) {
	return object.ParseDocumentKey(key, RecordedPrefix, object.ParseTimeline, RecordedKey)
}

func (m Marks) recorded(ctx context.Context, t object.Timeline) (rec Recorded, etag string, ok bool,
	err error,
) {
	key := RecordedKey(t)
	doc, info, _, err := m.docs.ReadDated(ctx, key)
	if err != nil || doc == nil {
		return Recorded{}, "", false, object.ExceptRefusal(err)
	}
	signed, believed := m.docs.BelievedBy(ctx, trust.Host, key, doc, info.Modified)
	if !believed {
		return Recorded{}, info.ETag, false, nil
	}
	err = object.Unseal("recorded", recordedFormat, doc, &rec)
	if errors.Is(err, object.ErrDamaged) || err == nil && (rec.Timeline != t || !rec.plausible()) {
		return Recorded{}, info.ETag, false, nil
	}
	if err != nil {
		return Recorded{}, "", false, fmt.Errorf("read %s: %w", key, err)
	}
	if !m.docs.SpeaksFor(signed, rec.Host) {
		rec.Host = signed.Host
	}
	// A clock was wrong, or an attacker wants to hide that recording has stopped.
	if rec.Time.After(info.Modified.Add(object.SkewMax)) {
		rec.Time = info.Modified.UTC()
	}
	return rec, info.ETag, true, nil
}

// plausible reports whether a cluster can have reached the mark's revisions.
func (r Recorded) plausible() bool {
	revs := []object.Revision{r.Highest, r.Through, r.From, r.Check}
	for _, g := range r.Gaps {
		if g.To < g.From {
			return false
		}
		revs = append(revs, g.From, g.To)
	}
	return r.RaftTerm <= object.TermMax && r.AuthRevision <= object.TermMax && slices.Min(revs) >= 0 &&
		slices.Max(revs) <= object.RevisionMax
}

// PutRecorded updates a timeline's mark. It keeps the progress and the gaps that another daemon has recorded.
func (m Marks) PutRecorded(ctx context.Context, rec Recorded) error {
	_, err := m.MergeRecorded(ctx, rec)
	return err
}

// MergeRecorded is PutRecorded, and returns the stored mark.
func (m Marks) MergeRecorded(ctx context.Context, rec Recorded) (merged Recorded, err error) {
	err = m.docs.Update(ctx, RecordedKey(rec.Timeline), func() ([]byte, string, error) {
		old, etag, _, err := m.recorded(ctx, rec.Timeline)
		if err != nil {
			return nil, "", err
		}
		merged = old.merge(rec)
		doc, err := m.docs.Seal(RecordedKey(rec.Timeline), "recorded", recordedFormat, merged)
		return doc, etag, err
	})
	return merged, object.ExceptRefusal(err)
}

// merge returns next with the progress of both.
func (r Recorded) merge(next Recorded) Recorded {
	out := next
	out.Highest = max(r.Highest, next.Highest)
	out.RaftTerm = max(r.RaftTerm, next.RaftTerm)
	out.AuthRevision = max(r.AuthRevision, next.AuthRevision)
	if r.Through > next.Through || r.Through == next.Through && r.Time.After(next.Time) {
		out.Through, out.Time = r.Through, r.Time
	}
	if r.Check > next.Check {
		out.Check, out.CheckSHA256 = r.Check, r.CheckSHA256
	}
	out.Ended, out.From = cmp.Or(next.Ended, r.Ended), cmp.Or(next.From, r.From)
	out.Gaps = slices.Clone(r.Gaps)
	for _, g := range next.Gaps {
		same := func(o RecordedGap) bool { return o.From == g.From && o.To == g.To }
		if !slices.ContainsFunc(out.Gaps, same) {
			out.Gaps = append(out.Gaps, g)
		}
	}
	out.Gaps = out.Gaps[max(0, len(out.Gaps)-recordedGaps):]
	return out
}
