package point

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"etcd-steward/backup/damage"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
)

// MaterialiseOptions choose where a point's db file is written.
type MaterialiseOptions struct {
	// Path is the file to create. It must not exist.
	Path string
	// NoProof skips the comparison with the newest HashKV that a member reported: some 0.4 s per GB.
	NoProof bool
	// TailOnly is for the copy of a standby. It allows leaving out the checks of older records.
	TailOnly bool
	// Progress has two stages, "fetch" and "rebuild", both in stored bytes.
	Progress Progress
}

// Rebuilt describes a rebuild to people and scripts.
type Rebuilt struct {
	// Events is how many records of the change log were applied, Removed how many of the snapshot were rolled
	// back.
	Events  int64 `json:"events"`
	Removed int64 `json:"removed"`
	// Leases counts all leases, Assumed those with an assumed TTL, of which only the attached keys are known.
	Leases  int `json:"leases"`
	Assumed int `json:"leases_assumed"`
	// ProvenAt is the newest revision at which the file has the HashKV that a member reported; 0 if the log
	// holds none.
	ProvenAt object.Revision `json:"proven_at,omitempty"`
	// NotCompared is the revision of a later HashKV in the log, with which the file was not compared.
	NotCompared object.Revision `json:"not_compared,omitempty"`
	// SeenBy is the time by which a recorder had seen the revision, if known.
	SeenBy time.Time `json:"seen_by,omitzero"`
}

// RebuiltFrom describes the result of a rebuild.
func RebuiltFrom(r *rebuild.Result) *Rebuilt {
	out := &Rebuilt{
		Events: r.Applied, Removed: r.Removed, Leases: r.Leases, Assumed: len(r.Assumed), SeenBy: r.When.By,
	}
	if r.Proof != nil {
		out.ProvenAt = r.Proof.Revision
	}
	if n := len(r.Proofs); n > 0 && r.Proofs[n-1].Revision > out.ProvenAt {
		out.NotCompared = r.Proofs[n-1].Revision
	}
	return out
}

// Materialise writes the db file of the point, without etcd's trailer: fetched, decrypted, every byte
// checked, brought to the revision, and durable with its name. After an error, the file is removed. Damaged,
// missing or contradicting segments are fail.Wanting.
func (l *Located) Materialise(ctx context.Context, o MaterialiseOptions) (res *rebuild.Result, err error) {
	if err := l.NeedIdentity(l.identities); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(o.Path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, fmt.Errorf("write the database of revision %d: %w", l.Revision, err)
	}
	defer func() {
		err = errors.Join(err, f.Close())
		if err != nil {
			_ = os.Remove(o.Path)
		}
	}()
	if err := l.fetch(ctx, f, o); err != nil {
		return nil, l.ExplainLocked(damage.Wanting(ctx, err))
	}
	if res, err = l.Forward(ctx, o); err != nil {
		return nil, err
	}
	if err := errors.Join(f.Sync(), atomicfile.SyncDir(filepath.Dir(o.Path))); err != nil {
		return nil, fmt.Errorf("sync %s: %w", o.Path, err)
	}
	return res, nil
}

// Forward brings the snapshot's db file at o.Path to the point's revision, and syncs it if it changed. After
// an error the file is useless. If an unreadable segment was replaced, l.Notes and l.Segments show that.
func (l *Located) Forward(ctx context.Context, o MaterialiseOptions) (*rebuild.Result, error) {
	base := l.Snapshot.Database
	if !l.Rebuilt() {
		res := &rebuild.Result{
			Revision: base.Revision, CompactRevision: base.CompactRevision, Snapshot: base.Revision,
			Leases: base.Leases,
		}
		res.When.By = l.At
		return res, nil
	}
	if err := l.Settle(ctx); err != nil {
		return nil, err
	}
	if err := l.settleBehind(ctx); err != nil {
		return nil, err
	}
	if err := l.checkJoinAt(ctx, o.Path); err != nil {
		return nil, err
	}
	total := max(segmentBytes(l.Segments), 1)
	o.Progress.Report("rebuild", 0, total)
	run := func(with []object.Segment) (rebuild.Result, error) {
		applied := appliedBytes{rest: with}
		return rebuild.To(ctx, rebuild.Options{
			Path: o.Path, Target: l.Revision,
			Segments: rebuild.FromRepo(l.repo, slices.Concat(with, l.Behind), l.identities),
			NoProof:  o.NoProof && len(l.disputes) == 0,
			Progress: func(_ int64, at object.Revision) {
				o.Progress.Report("rebuild", min(applied.at(at), total-1), total)
			},
		})
	}
	var res rebuild.Result
	var err error
	if len(l.disputes) > 0 {
		res, err = l.rebuildDisputed(ctx, o, run)
	} else {
		res, err = run(l.Segments)
	}
	if errors.Is(err, syscall.ENOSPC) {
		return nil, fail.Hint(err, "the change log makes the database larger: free space in "+
			filepath.Dir(o.Path)+", or choose another directory")
	}
	if err != nil {
		return nil, l.hintDetour(l.Explain(ctx, err))
	}
	o.Progress.Report("rebuild", total, total)
	return &res, nil
}

// growthFactor is the size in a db file of each stored byte of a segment: zstd makes JSON and protobuf of
// Kubernetes three to five times smaller, and pages are not full.
const growthFactor = 6

// Growth returns by how much the snapshot's db file grows up to the point: at least, and at most in most
// cases. Free pages in the file reduce it.
func (l *Located) Growth() (least, likely int64) {
	n := segmentBytes(l.Segments)
	return n, growthFactor * n
}

// appliedBytes estimates how much of some segments has been applied. They are in order.
type appliedBytes struct {
	rest []object.Segment
	done int64 // the size of those before rest
}

// at returns the estimate at a revision, which must not decrease from call to call. It is called for every
// segment, so it must not look at all of them.
func (a *appliedBytes) at(rev object.Revision) int64 {
	for len(a.rest) > 0 && a.rest[0].Last <= rev {
		a.done, a.rest = a.done+a.rest[0].Size, a.rest[1:]
	}
	if len(a.rest) == 0 || rev < a.rest[0].First {
		return a.done
	}
	s := a.rest[0]
	return a.done + s.Size*int64(rev-s.First+1)/int64(s.Last-s.First+1)
}
