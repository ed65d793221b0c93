package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/envelope"
	"etcd-steward/backup/point"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/verify"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/version"
)

// CompactOptions choose the restore point that becomes a full snapshot.
type CompactOptions struct {
	Repo *repo.Repo
	// Point is the revision of the new snapshot. By default, it is the newest that can be reached.
	Point point.Point
	// Identities open the older snapshot and the segments; Recipients can read the new snapshot. Unencrypted
	// must be set if there are no recipients, and only then.
	Identities  []age.Identity
	Recipients  []age.Recipient
	Unencrypted bool
	// Scratch is the working directory. It needs space for two databases, which are not encrypted.
	Scratch string
	// DryRun only describes the result, and downloads no data.
	DryRun bool
	// Host names the machine in the manifest.
	Host     string
	Progress point.Progress
	// Now is time.Now, except in tests.
	Now func() time.Time
}

// Compacted is the outcome of a compaction.
type Compacted struct {
	// Nothing is the reason why there was nothing to do; empty otherwise.
	Nothing  string          `json:"nothing,omitempty"`
	Timeline object.Timeline `json:"timeline"`
	Revision object.Revision `json:"revision"`
	// From is the base snapshot, Segments the number of segments applied to it, and Stored the size of all of
	// them.
	From         object.SnapshotID `json:"from"`
	FromRevision object.Revision   `json:"from_revision"`
	Segments     int               `json:"segments"`
	Stored       int64             `json:"stored_bytes"`
	// Notes list what the result lacks.
	Notes []string `json:"notes,omitempty"`
	// Backup is the new snapshot; nil after a dry run, and if there was nothing to do.
	Backup *object.Manifest `json:"backup,omitempty"`
}

// Compact makes a full snapshot from an older one and the change log, without etcd, and stores it: data
// first, manifest last, nothing replaced. Before the manifest is written, the new file is opened and checked.
// Its HashKV is computed before and after etcd's own compaction is repeated on it, and compared with the
// newest one that a member reported, if any (MadeFrom.Proof). Users, roles, alarms and members are those of
// the older snapshot.
//
// Compact removes nothing. Without changes after the newest snapshot, it does nothing and returns no error.
// It refuses a point that already is a snapshot (fail.Unsafe). Missing or damaged objects are fail.Wanting.
// After an error there is no manifest, and data that was already uploaded is unfinished until prune removes
// it. If a person must choose a history, the error is a [*point.UndecidedError].
func Compact(ctx context.Context, o CompactOptions) (*Compacted, error) {
	if o.Now == nil {
		o.Now = time.Now
	}
	if err := requireDecision(o.Recipients, o.Unencrypted); err != nil {
		return nil, err
	}
	if err := o.completeFork(ctx); err != nil {
		return nil, err
	}
	begun := o.Now()
	l, err := o.locate(ctx, begun)
	if err != nil {
		return nil, err
	}
	base := l.Snapshot
	out := &Compacted{
		Timeline: l.Timeline, Revision: l.Revision, From: base.ID, FromRevision: base.Database.Revision,
		Segments: repo.CountSegments(l.Segments...), Stored: l.Stored(),
	}
	switch asked := o.Point.ID != "" || o.Point.Revision != 0 || !o.Point.Time.IsZero(); {
	case !l.Rebuilt() && asked:
		return nil, fail.Refused(fmt.Errorf("backup %s already holds revision %d", base.ID, l.Revision),
			hint.F("{steward backup show %s}", base.ID))
	case !l.Rebuilt():
		out.Nothing = fmt.Sprintf("no changes recorded after revision %d, which backup %s already holds",
			l.Revision, base.ID)
		return out, nil
	}
	recorded, _, err := o.Repo.Marks().Recorded(ctx, l.Timeline)
	if err != nil {
		return nil, err
	}
	out.Notes = []string{fmt.Sprintf(
		"users, roles, alarms and members come from backup %s: the change log does not record them", base.ID)}
	if l.Current != (object.Timeline{}) {
		out.Notes = append(out.Notes, fmt.Sprintf(
			"the new snapshot belongs to timeline %s, not to the current timeline %s",
			l.Timeline, l.Current))
	}
	if err := l.NeedIdentity(o.Identities); err != nil || o.DryRun {
		out.Notes = append(out.Notes, l.Notes...)
		return out, err
	}
	c := compaction{CompactOptions: o, located: l, recorded: recorded, begun: begun}
	out.Backup, err = c.run(ctx)
	if err != nil {
		return nil, err
	}
	out.Segments, out.Stored = repo.CountSegments(l.Segments...), l.Stored()
	out.Notes = append(out.Notes, l.Notes...)
	return out, nil
}

// completeFork gives a fork its snapshot, since its recorder may be unable to read backups.
func (o *CompactOptions) completeFork(ctx context.Context) error {
	if !object.IsFork(o.Point.Timeline) || o.DryRun {
		return nil
	}
	return timeline.CompleteFork(ctx, o.Repo, o.Point.Timeline, "another recorder")
}

// locate finds the point to compact. Only a dry run may leave a break in history undecided.
func (o *CompactOptions) locate(ctx context.Context, now time.Time) (*point.Located, error) {
	inv, err := timeline.TakeInventory(ctx, o.Repo)
	if err == nil && !o.DryRun { // not Choose: older users and revocations are questions for a restore
		err = point.CheckDecided(ctx, inv.Repo, o.Point)
	}
	if err != nil {
		return nil, err
	}
	l, _, err := point.LocateListed(ctx, inv.Repo, o.Point, point.Options{
		Identities: o.Identities, Now: now,
		Whole: true, KeepSnapshot: true, // the new snapshot must not have older users than the last one
	})
	return l, err
}

// compaction is a running one.
type compaction struct {
	CompactOptions
	located  *point.Located
	recorded coord.Recorded
	begun    time.Time
}

// run makes the snapshot in a working directory and stores it.
func (c *compaction) run(ctx context.Context) (_ *object.Manifest, err error) {
	_, growth := c.located.Growth()
	s, err := rebuild.NewScratchDir(c.Scratch, 2*c.located.Snapshot.ContentSize()+growth)
	if err != nil {
		return nil, err
	}
	defer s.Remove(&err)
	rebuilt, path := s.Beside("rebuilt"), s.Beside("full")
	res, err := c.located.Materialise(ctx, point.MaterialiseOptions{
		Path: rebuilt, Progress: c.Progress, NoProof: true,
	})
	if err != nil {
		return nil, err
	}
	full, err := rebuild.Compact(ctx, rebuilt, path, 0, *res)
	if err != nil {
		return nil, point.WantingSegment(ctx, err)
	}
	if err := os.Remove(rebuilt); err != nil { // it makes room for the sealed object
		return nil, fmt.Errorf("remove the scratch file: %w", err)
	}
	sealed, err := sealFile(ctx, path, s.File, full, c.Recipients, c.Progress)
	if err != nil {
		return nil, err
	}
	c.located.ReadMembers(ctx)
	m := c.manifest(res, full)
	m.Object = sealed.Object(object.DataKey(m.Timeline, m.Database.Revision, m.ID,
		len(sealed.Recipients) > 0))
	if err := uploadFile(ctx, c.Repo, m, s.File, c.Progress); err != nil {
		return nil, err
	}
	m.MadeFrom.Seconds = c.Now().Sub(c.begun).Seconds()
	m.Signed = c.located.Vouched()
	if err := c.Repo.PutManifest(ctx, m); err != nil {
		return nil, err
	}
	return m, nil
}

// manifest returns the manifest without the object.
func (c *compaction) manifest(res *rebuild.Result, full rebuild.Full) *object.Manifest {
	base := c.located.Snapshot
	m := &object.Manifest{
		ID: object.NewSnapshotID(c.contentTime(res)), Cluster: c.Repo.Cluster(), Timeline: c.located.Timeline,
		Database: verify.Database(full.Info, full.SHA256), Source: base.Source,
		MadeFrom: &object.MadeFrom{
			Snapshot: base.ID, Revision: base.Database.Revision,
			Segments: repo.CountSegments(c.located.Segments...), AssumedLeases: len(res.Assumed),
			Made: c.begun.UTC().Truncate(time.Millisecond), Host: c.Host, Steward: version.Get().Version,
		},
	}
	m.Source.Members = c.located.Members()
	m.Source.Seconds = 0 // no stream began at the ID's time
	if len(c.located.Segments) > 0 {
		m.MadeFrom.First, m.MadeFrom.Last = base.Database.Revision+1, res.Revision
	}
	if p := full.Proof; p != nil {
		m.MadeFrom.Proof = &object.MemberProof{
			Revision: p.Revision, CompactRevision: p.CompactRevision, HashKV: p.Hash,
			MemberID: fmt.Sprintf("%016x", p.MemberID), Time: p.Time.UTC(),
		}
	}
	return m
}

// contentTime returns the time of the content, by which retention and ages go: the last time at which the
// revision is known to have been the newest, or else the time by which it had been seen.
func (c *compaction) contentTime(res *rebuild.Result) time.Time {
	known := []time.Time{c.located.At}
	if c.recorded.Through == res.Revision {
		known = append(known, c.recorded.Time)
	}
	known = append(known, res.When.By)
	if n := len(c.located.Segments); n > 0 {
		known = append(known, c.located.Segments[n-1].ID.Time())
	}
	known = append(known, c.located.Snapshot.ID.Time())
	at := known[slices.IndexFunc(known, func(t time.Time) bool { return !t.IsZero() })]
	if at.After(c.begun) {
		return c.begun
	}
	return at
}

// sealFile writes the object of a snapshot file to dst, and compares the bytes with the hash of the verified
// file.
func sealFile(ctx context.Context, path string, dst *os.File, full rebuild.Full, to []age.Recipient,
	progress point.Progress,
) (sealed envelope.Sealed, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("seal the snapshot: %w", err)
		}
	}()
	f, err := os.Open(path)
	if err != nil {
		return sealed, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	w, err := envelope.NewWriter(disk.LimitedWriter(ctx, dst), envelope.Options{Recipients: to})
	if err != nil {
		return sealed, err
	}
	defer w.Abort()
	h := sha256.New()
	src := newFileReader(ctx, f, full.Size-sha256.Size, progress.Stage("seal", full.Size))
	if _, err := io.Copy(w, io.TeeReader(src, h)); err != nil {
		return sealed, explainWrite(ctx, err)
	}
	if sum := object.SHA256(h.Sum(nil)); sum != full.SHA256 {
		return sealed,
			fmt.Errorf(
				"the file had SHA-256 %s when it was verified and has %s now: suspect the disk",
				full.SHA256, sum)
	}
	if n, err := w.Write(full.SHA256[:]); err != nil {
		return sealed, explainWrite(ctx, fmt.Errorf("after %d bytes of the trailer: %w", n, err))
	}
	if sealed, err = w.Close(); err != nil {
		return sealed, explainWrite(ctx, err)
	}
	return sealed, nil
}

// explainWrite adds a hint to the error of a write.
func explainWrite(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return fail.Hint(err, "choose a directory with more space with --spool-dir")
}
