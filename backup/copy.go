package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/damage"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/kits"
	"etcd-steward/backup/repo/manifest"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/scratch"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/backup/verify"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// CopyOptions choose what is copied.
type CopyOptions struct {
	From *repo.Repo
	// To is the repository of the same cluster in another store. It may be empty.
	To *repo.Repo
	// IDs are the backups to copy; point.Newest is allowed. By default, everything is copied, with the change
	// log.
	IDs      []object.SnapshotID
	Progress point.Progress
}

// Copied is the outcome of a copy.
type Copied struct {
	From    string       `json:"from"`
	To      string       `json:"to"`
	OK      bool         `json:"ok"`
	Backups []CopyResult `json:"backups"`
	// Copied, Skipped and Failed count Backups. Bytes were transferred to the second store.
	Copied  int   `json:"copied"`
	Skipped int   `json:"skipped"`
	Failed  int   `json:"failed"`
	Bytes   int64 `json:"bytes"`
	// Changes is the outcome for the change log, which a copy of named backups omits.
	Changes CopiedChanges `json:"changes"`
	// Documents counts the other documents that were written, Kits the copied node kits.
	Documents int `json:"documents"`
	Kits      int `json:"kits"`
	// KitProblems are the node kits that could not be copied, with the reasons.
	KitProblems []verify.Damage `json:"kit_problems,omitempty"`
}

// CopyResult is the outcome for one backup.
type CopyResult struct {
	ID     object.SnapshotID `json:"id"`
	Bytes  int64             `json:"bytes"`
	Action string            `json:"action"` // copied, skipped (an equal one exists), failed
	// Problem is the reason of a failure: the backup is damaged, or the other store has different data in its
	// place.
	Problem string `json:"problem,omitempty"`
	// Signed is who signed the manifest.
	Signed trust.Verdict `json:"signed,omitzero"`
}

// The actions of a CopyResult.
const (
	copyCopied  = "copied"
	copySkipped = "skipped"
	copyFailed  = "failed"
)

// copyWorkers is how many backups are copied at once: one reads while another writes.
const copyWorkers = 3

// Copy fills a second store with the same objects, byte for byte, without decrypting any. It can be
// interrupted and repeated: equal objects are skipped. A data object's SHA-256 is checked before and after it
// is stored, and its manifest is written after that. A damaged backup is reported and not copied.
func Copy(ctx context.Context, o CopyOptions) (*Copied, error) {
	from, ok := o.From.Identity()
	if !ok {
		none := fmt.Errorf("%w in %s", point.ErrNone, o.From.Store())
		return nil, cmp.Or(damage.Wanting(ctx, repo.UnreadableIdentity(ctx, o.From)),
			fail.New(fail.Wanting, none, hint.F("{steward backup list}")))
	}
	if to, ok := o.To.Identity(); ok && (to.ClusterID != from.ClusterID || !to.Created.Equal(from.Created)) {
		return nil, fail.Refused(fmt.Errorf("%s is the repository of cluster %s (since %s), not a copy of %s",
			o.To.Store(), to.ClusterID, to.Created.Format("2006-01-02"), o.From.Store()),
			"copy to an empty location: another prefix, or another --cluster name there")
	}
	catalog, there, err := repo.ComparedCatalogs(ctx, o.From, o.To)
	if err == nil {
		catalog, _, err = point.UsableCatalog(ctx, o.From, catalog, o.IDs)
	}
	if err != nil {
		return nil, err
	}
	entries, segments := catalog.Backups(), catalog.Segments
	if len(o.IDs) > 0 {
		segments = nil
		if entries, err = point.Find(o.From, catalog, o.IDs); err != nil {
			return nil, err
		}
	}
	out := &Copied{
		From: o.From.Store().String(), To: o.To.Store().String(),
		Backups: make([]CopyResult, len(entries)),
	}
	if out.Documents, err = o.copyDocuments(ctx); err != nil {
		return nil, err
	}
	c := copier{o: o, there: there}
	for _, e := range entries {
		c.total += e.Data.Size
	}
	for _, s := range segments {
		c.total += s.Size
	}
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(copyWorkers)
	for i, e := range entries {
		g.Go(func() (err error) {
			out.Backups[i], err = c.copyBackup(gctx, e)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	if len(o.IDs) == 0 {
		if err := c.copyRest(ctx, catalog, out); err != nil {
			return nil, err
		}
	}
	out.countBackups()
	return out, o.copyResults(ctx, catalog, out)
}

// copyRest copies what belongs to no single backup: the change log and the node kits.
func (c *copier) copyRest(ctx context.Context, catalog *repo.Catalog, out *Copied) (err error) {
	if err := c.copyChanges(ctx, catalog, out); err != nil {
		return err
	}
	out.Kits, err = kits.Of(c.o.From.Documents()).CopyTo(ctx, kits.Of(c.o.To.Documents()),
		func(key string, damage error) {
			out.KitProblems = append(out.KitProblems, verify.Damage{Key: key, Problem: damage.Error()})
		})
	return err
}

func (c *Copied) countBackups() {
	for _, b := range c.Backups {
		switch b.Action {
		case copyCopied:
			c.Copied++
			c.Bytes += b.Bytes
		case copySkipped:
			c.Skipped++
		default:
			c.Failed++
		}
	}
	c.OK = c.Failed == 0 && c.Changes.Failed == 0 && len(c.KitProblems) == 0
}

// copier copies backups and segments.
type copier struct {
	o     CopyOptions
	there *repo.Catalog
	total int64
	done  atomic.Int64
}

func (c *copier) copyBackup(ctx context.Context, e repo.Entry) (CopyResult, error) {
	res := CopyResult{ID: e.ID, Bytes: e.Data.Size}
	action, err := c.transfer(ctx, e, &res.Signed)
	if res.Action = action; err == nil {
		return res, nil
	}
	res.Action = copyFailed
	res.Problem, err = copyProblem(ctx, err)
	return res, err
}

// copyProblem returns the problem of one object. Any other error ends the copy.
func copyProblem(ctx context.Context, err error) (problem string, failure error) {
	if _, about := damage.Of(ctx, err); about || errors.Is(err, store.Exists) {
		return err.Error(), nil
	}
	return "", err
}

// transfer copies one backup unless it exists.
func (c *copier) transfer(ctx context.Context, e repo.Entry, signed *trust.Verdict) (string, error) {
	m, err := c.o.From.Manifest(ctx, e)
	if err != nil {
		return copyFailed, err
	}
	*signed = m.Signed
	if twin, ok := c.there.Find(e.ID); ok && twin.Complete() {
		// An equal manifest is enough: it was written after the data had been read back.
		same, err := c.isTwin(ctx, m, twin)
		if err != nil || same {
			c.advance(m.Object.Size)
			return copySkipped, err
		}
		return copyFailed, damage.Errorf("backup %s: %s holds a different backup with this ID", e.ID,
			c.o.To.Store())
	}
	put := *m
	if err = c.streamData(ctx, m, &put); errors.Is(err, store.Unsupported) {
		err = c.streamData(ctx, m, &put) // the first write has shown that the store rejects conditions
	}
	if err != nil {
		return copyFailed, err
	}
	if err := c.checkArrived(ctx, &put); err != nil {
		return copyFailed, err
	}
	return copyCopied, c.o.To.PutManifest(ctx, &put)
}

func (c *copier) streamData(ctx context.Context, m, put *manifest.Manifest) error {
	src := &ranged{
		ctx: ctx, size: m.Object.Size, advance: c.advance,
		open: func(offset int64) (io.ReadCloser, error) {
			return c.o.From.Data(ctx, m, offset, -1)
		},
	}
	defer src.close()
	err := c.o.To.PutData(ctx, put, store.Source{Reader: src, Size: m.Object.Size, SHA256: m.Object.SHA256})
	if errors.Is(err, store.Exists) {
		err = nil // from an interrupted copy; checkArrived compares it
		c.advance(m.Object.Size)
	}
	if src.failed != nil {
		return src.failed
	}
	return err
}

func (c *copier) advance(n int64) { c.o.Progress.Report("copy", c.done.Add(n), c.total) }

// isTwin reports whether the other store's manifest is the same, apart from the lock of each store.
func (c *copier) isTwin(ctx context.Context, m *manifest.Manifest, twin repo.Entry) (bool, error) {
	other, err := c.o.To.Manifest(ctx, twin)
	if err != nil {
		return false, err
	}
	a, b := *m, *other
	a.RetainUntil, b.RetainUntil = other.RetainUntil, other.RetainUntil
	x, err := manifest.Encode(&a)
	if err != nil {
		return false, err
	}
	y, err := manifest.Encode(&b)
	return bytes.Equal(x, y), err
}

// checkArrived checks the stored copy of a data object: by the store's own SHA-256 if it has one, or else by
// reading it back.
func (c *copier) checkArrived(ctx context.Context, m *manifest.Manifest) error {
	info, err := c.o.To.Store().Head(ctx, m.Object.Key)
	if err != nil && !errors.Is(err, store.Denied) {
		return fmt.Errorf("check the copy of backup %s: %w", m.ID, err)
	}
	if err == nil && info.Size == m.Object.Size && info.SHA256 == m.Object.SHA256 {
		return nil
	}
	if err := scratch.CheckObject(ctx, c.o.To, m, nil); err != nil {
		return fmt.Errorf("check the copy of backup %s: %w", m.ID, err)
	}
	return nil
}
