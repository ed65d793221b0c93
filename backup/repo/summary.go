package repo

import (
	"context"
	"path"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

// SummaryKey is the name of the stored summary.
const SummaryKey = object.CoordinationPrefix + "summary.json"

const (
	summaryFormat = 1
	// summaryMaxAge is how long after a full listing its summary is used.
	summaryMaxAge = 48 * time.Hour
)

// A Summary has the runs that lie before the newest snapshot of their timeline. The zero value skips nothing.
type Summary struct {
	// Listed is when the whole change log was last listed.
	Listed time.Time
	Runs   SegmentRuns
}

type summaryDoc struct {
	Listed time.Time        `json:"listed"`
	Runs   [][]summaryEntry `json:"runs"`
}

// An entry is a segment, with the fold between it and the previous entry.
type summaryEntry struct {
	Key    string      `json:"key"`
	Size   int64       `json:"size"`
	Stored time.Time   `json:"stored"`
	Fold   *storedFold `json:"fold,omitempty"`
}

type storedFold struct {
	Count   int               `json:"count"`
	Size    int64             `json:"size"`
	Stored  time.Time         `json:"stored"`
	FirstID object.SnapshotID `json:"first_id"`
	LastID  object.SnapshotID `json:"last_id"`
	SHA256  object.SHA256     `json:"sha256"`
	Signed  trust.State       `json:"signed,omitempty"` // as the writer has judged
}

// WriteSummary replaces the stored summary.
func WriteSummary(ctx context.Context, docs *object.Documents, s Summary) error {
	if store.ReadsOldest(docs.Store) {
		return nil
	}
	d := summaryDoc{Listed: s.Listed.UTC(), Runs: [][]summaryEntry{}}
	for _, r := range s.Runs {
		d.Runs = append(d.Runs, encodeRun(r))
	}
	doc, err := docs.Seal(SummaryKey, "summary", summaryFormat, d)
	if err == nil {
		_, err = docs.Write(ctx, SummaryKey, doc, store.PutOptions{})
	}
	return err
}

func encodeRun(r SegmentRun) (entries []summaryEntry) {
	var between *storedFold
	for _, s := range r {
		if s.Fold == nil {
			entries, between = append(entries, summaryEntry{s.Key, s.Size, s.Modified.UTC(), between}), nil
			continue
		}
		between = &storedFold{
			Count: CountSegments(s), Size: s.Size, Stored: s.Modified.UTC(), FirstID: s.Fold.FirstID,
			LastID: s.ID, SHA256: s.Fold.Sum,
		}
		if s.Judged != nil {
			between.Signed = s.Judged.State
		}
	}
	return entries
}

// ReadSummary returns the stored summary. It is zero if that is missing, unreadable, not believed, invalid or old:
// nothing needs a summary, and the listing that follows reports a store that fails.
func ReadSummary(ctx context.Context, docs *object.Documents) Summary {
	if store.ReadsOldest(docs.Store) { // it describes the current versions
		return Summary{}
	}
	var d summaryDoc
	doc, err := docs.Read(ctx, SummaryKey)
	if err != nil || object.Unseal("summary", summaryFormat, doc, &d) != nil {
		return Summary{}
	}
	if age := time.Since(d.Listed); age > summaryMaxAge || age < -object.SkewMax {
		return Summary{}
	}
	if docs.Trust != nil {
		if v, _ := docs.Judge(ctx, trust.Host|trust.Verifier, SummaryKey, doc, time.Now()); !docs.Trust.Believes(v) {
			return Summary{}
		}
	}
	var runs SegmentRuns
	after := ""
	for _, entries := range d.Runs {
		r := decodeRun(entries, after)
		if r == nil {
			return Summary{}
		}
		runs, after = append(runs, r), r.last().Key
	}
	return Summary{d.Listed, runs.Only(EveryFold)}
}

// summarySizeMax keeps sums of sizes from overflowing.
const summarySizeMax = 1 << 40

// decodeRun returns nil unless the entries are valid, and ascend from a key.
func decodeRun(entries []summaryEntry, after string) (r SegmentRun) {
	for i, e := range entries {
		s, err := object.ParseSegmentKey(e.Key)
		if err != nil || e.Key <= after || e.Size < 0 || e.Size > summarySizeMax {
			return nil
		}
		s.Size, s.Modified, after = e.Size, e.Stored, e.Key
		if e.Fold != nil {
			if i == 0 || !e.Fold.fitsBetween(r.last(), s) {
				return nil
			}
			r = append(r, e.Fold.segment(r.last(), s))
		}
		r = append(r, s)
	}
	return r
}

func (f *storedFold) fitsBetween(a, b object.Segment) bool {
	_, errFirst := object.ParseSnapshotID(string(f.FirstID))
	_, errLast := object.ParseSnapshotID(string(f.LastID))
	return errFirst == nil && errLast == nil && a.ID < f.FirstID && f.FirstID < f.LastID && f.LastID < b.ID &&
		f.Count >= MinFoldMembers && f.Count < FoldBatchSize && object.Revision(f.Count) < b.First-a.Last &&
		f.Size >= 0 && f.Size <= summarySizeMax && path.Dir(a.Key) == path.Dir(b.Key)
}

func (f *storedFold) segment(a, b object.Segment) object.Segment {
	first, last := a.Last+1, b.First-1
	return object.Segment{
		Timeline: a.Timeline, First: first, Last: last, ID: f.LastID, Key: FoldKey(a.Key, first, last),
		Size: f.Size, Encrypted: a.Encrypted, Modified: f.Stored, Judged: &trust.Verdict{State: f.Signed},
		Fold: &object.Fold{
			FirstID: f.FirstID, After: a.Key, Before: b.Key, Sum: f.SHA256, Summarized: f.Count,
		},
	}
}
