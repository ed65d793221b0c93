package summary

import (
	"context"
	"path"
	"time"

	"etcd-steward/backup/repo/fold"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/sealed"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

// Key is the name of the stored summary.
const Key = object.CoordinationPrefix + "summary.json"

const (
	summaryFormat = 1
	// maxAge is how long after a full listing its summary is used.
	maxAge = 48 * time.Hour
)

// A Summary has the runs that lie before the newest snapshot of their timeline. The zero value skips nothing.
type Summary struct {
	// Listed is when the whole change log was last listed.
	Listed time.Time
	Runs   Runs
}

type document struct {
	Listed time.Time `json:"listed"`
	Runs   [][]entry `json:"runs"`
}

// An entry is a segment, with the fold between it and the previous entry.
type entry struct {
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

// Write replaces the stored summary.
func Write(ctx context.Context, docs *sealed.Documents, s Summary) error {
	if store.ReadsOldest(docs.Store) {
		return nil
	}
	d := document{Listed: s.Listed.UTC(), Runs: [][]entry{}}
	for _, r := range s.Runs {
		d.Runs = append(d.Runs, encodeRun(r))
	}
	doc, err := docs.Seal(Key, "summary", summaryFormat, d)
	if err == nil {
		_, err = docs.Write(ctx, Key, doc, store.PutOptions{})
	}
	return err
}

func encodeRun(r Run) (entries []entry) {
	var between *storedFold
	for _, s := range r {
		if s.Fold == nil {
			entries, between = append(entries, entry{s.Key, s.Size, s.Modified.UTC(), between}), nil
			continue
		}
		between = &storedFold{
			Count: fold.Count(s), Size: s.Size, Stored: s.Modified.UTC(), FirstID: s.Fold.FirstID,
			LastID: s.ID, SHA256: s.Fold.Sum,
		}
		if s.Judged != nil {
			between.Signed = s.Judged.State
		}
	}
	return entries
}

// Read returns the stored summary. It is zero if that is missing, unreadable, not believed, invalid or old:
// nothing needs a summary, and the listing that follows reports a store that fails.
func Read(ctx context.Context, docs *sealed.Documents) Summary {
	if store.ReadsOldest(docs.Store) { // it describes the current versions
		return Summary{}
	}
	var d document
	doc, err := docs.Read(ctx, Key)
	if err != nil || sealed.Unseal("summary", summaryFormat, doc, &d) != nil {
		return Summary{}
	}
	if age := time.Since(d.Listed); age > maxAge || age < -object.SkewMax {
		return Summary{}
	}
	if docs.Trust != nil {
		if v, _ := docs.Judge(ctx, trust.Host|trust.Verifier, Key, doc, time.Now()); !docs.Trust.Believes(v) {
			return Summary{}
		}
	}
	var runs Runs
	after := ""
	for _, entries := range d.Runs {
		r := decodeRun(entries, after)
		if r == nil {
			return Summary{}
		}
		runs, after = append(runs, r), r.last().Key
	}
	return Summary{d.Listed, runs.Only(fold.Every)}
}

// sizeMax keeps sums of sizes from overflowing.
const sizeMax = 1 << 40

// decodeRun returns nil unless the entries are valid, and ascend from a key.
func decodeRun(entries []entry, after string) (r Run) {
	for i, e := range entries {
		s, err := object.ParseSegmentKey(e.Key)
		if err != nil || e.Key <= after || e.Size < 0 || e.Size > sizeMax {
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
		f.Count >= fold.MinMembers && f.Count < fold.BatchSize && object.Revision(f.Count) < b.First-a.Last &&
		f.Size >= 0 && f.Size <= sizeMax && path.Dir(a.Key) == path.Dir(b.Key)
}

func (f *storedFold) segment(a, b object.Segment) object.Segment {
	first, last := a.Last+1, b.First-1
	return object.Segment{
		Timeline: a.Timeline, First: first, Last: last, ID: f.LastID, Key: fold.Key(a.Key, first, last),
		Size: f.Size, Encrypted: a.Encrypted, Modified: f.Stored, Judged: &trust.Verdict{State: f.Signed},
		Fold: &object.Fold{
			FirstID: f.FirstID, After: a.Key, Before: b.Key, Sum: f.SHA256, Summarized: f.Count,
		},
	}
}
