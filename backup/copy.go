package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/copies"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/kit"
	"etcd-steward/backup/point"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/trust"
	"etcd-steward/backup/verify"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// CopyOptions choose what is copied. Both repositories need a policy (repo.ErrNoPolicy).
type CopyOptions struct {
	From *repo.Repo
	// To is the repository of the same cluster in another store. It may be empty.
	To *repo.Repo
	// IDs are the backups to copy; point.Newest is allowed. By default, everything is copied, with the change
	// log.
	IDs      []object.SnapshotID
	Progress point.Progress
	// Recent is for frequent runs, whose cost should follow what is new. They compare only a part of the
	// segments that were copied before, and look for no damage that a listing or a document does not show.
	Recent bool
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
	// DocumentProblems are the other documents that could not be copied.
	DocumentProblems []verify.Damage `json:"document_problems,omitempty"`
	// OnlyInCopy are documents that are lost or damaged in the first store, and intact in the second.
	OnlyInCopy []verify.Damage `json:"only_in_copy,omitempty"`
	// Repaired are the keys of the objects that were damaged in the second store, and have been replaced.
	Repaired []string `json:"repaired,omitempty"`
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
// Objects that are known to be damaged in the second store are repaired.
func Copy(ctx context.Context, o CopyOptions) (*Copied, error) {
	listed, err := o.compareStores(ctx)
	if err != nil {
		return nil, err
	}
	catalog := listed.Have
	entries, segments := timeline.WithArchive(catalog).Backups(), catalog.Segments
	if len(o.IDs) > 0 {
		segments = nil
		if entries, err = o.namedBackups(ctx, catalog); err != nil {
			return nil, err
		}
	}
	out := &Copied{
		From: o.From.Store().String(), To: o.To.Store().String(),
		Backups: make([]CopyResult, len(entries)),
	}
	c := copier{o: o, there: timeline.WithArchive(listed.There)}
	if err := c.copyDocuments(ctx, out); err != nil {
		return nil, err
	}
	// The keeps come first: a prune of the copy would remove an old backup that arrives without them.
	if err := retention.CopyKeeps(ctx, o.From.Documents(), o.To.Documents(), entries, false); err != nil {
		return nil, err
	}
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
		// What a revoked host has stored is meant to stay behind.
		out.Backups = slices.DeleteFunc(out.Backups,
			func(b CopyResult) bool { return b.Signed.State == trust.Revoked })
		if err := c.copyRest(ctx, listed, out); err != nil {
			return nil, err
		}
	}
	out.countBackups()
	out.Repaired, out.OnlyInCopy = slices.Sorted(slices.Values(c.repaired)), c.onlyThere
	return out, c.copyResults(ctx, catalog, out)
}

// compareStores lists both repositories, if one may be copied to the other.
func (o *CopyOptions) compareStores(ctx context.Context) (*copies.Comparison, error) {
	if err := errors.Join(o.From.CheckPolicy(), o.To.CheckPolicy()); err != nil {
		return nil, err
	}
	listed, err := copies.Compare(ctx, o.From, o.To, o.Recent)
	if err != nil {
		return nil, err
	}
	if _, ok := o.From.Identity(); !ok {
		if err := repo.NewerIdentity(ctx, o.From); err != nil {
			return nil, err
		}
		// An intact identity that is not in use has another name.
		_, lost := readSealed(ctx, o.From, identityKey)
		if lost == nil || len(listed.Have.Backups()) == 0 {
			return nil, fail.New(fail.Wanting, fmt.Errorf("%w in %s", point.ErrNone, o.From.Store()),
				hint.F("{steward backup list}"))
		}
	}
	return listed, copies.CheckRelated(ctx, o.From, o.To)
}

// namedBackups returns the backups of IDs. The newest is the one that every command means by default.
func (o *CopyOptions) namedBackups(ctx context.Context, c *repo.Catalog) ([]repo.Entry, error) {
	ids := slices.Clone(o.IDs)
	for i, id := range ids {
		if id != point.Newest && id != "" {
			continue
		}
		inv, err := timeline.InventoryOf(ctx, o.From, c)
		if err != nil {
			return nil, err
		}
		b, err := inv.Default(ctx)
		if err != nil {
			return nil, err
		}
		if b.Untrusted() {
			return nil, b.Problem
		}
		ids[i] = b.Entry.ID
	}
	return point.Find(o.From, c, ids)
}

// copyRest copies what belongs to no single backup: the change log and the node kits.
func (c *copier) copyRest(ctx context.Context, listed *copies.Comparison, out *Copied) error {
	err := c.copyChanges(ctx, listed.Have, out)
	if err == nil && out.Changes.Failed == 0 {
		err = listed.NoteCopied(ctx)
	}
	if err == nil && !c.o.Recent {
		err = c.repairSegments(ctx, listed.Have, &out.Changes)
	}
	if err == nil && !c.o.Recent {
		err = c.repairKits(ctx, listed.Have, out)
	}
	if err != nil {
		return err
	}
	out.Kits, err = kit.StoreOf(c.o.From.Documents()).CopyTo(ctx, kit.StoreOf(c.o.To.Documents()),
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
	c.OK = c.Failed == 0 && c.Changes.Failed == 0 && len(c.KitProblems)+len(c.DocumentProblems) == 0
}

// copier copies backups and segments.
type copier struct {
	o     CopyOptions
	there *repo.Catalog
	total int64
	done  atomic.Int64

	mu        sync.Mutex
	repaired  []string
	onlyThere []verify.Damage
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
	if v, _ := trust.VerdictOf(err); v.State == trust.Revoked {
		*signed = v
		c.o.From.Documents().Ignore(e.Manifest.Key, v)
	}
	if err != nil {
		return copyFailed, err
	}
	*signed = m.Signed
	twin, _ := c.there.Find(e.ID)
	if twin.Manifest.Key != "" {
		if err := c.checkTwin(ctx, m, twin); err != nil {
			return copyFailed, err
		}
	}
	if twin.Complete() {
		c.advance(m.Object.Size)
		return c.recheckData(ctx, m, twin)
	}
	put := *m
	if err = c.streamData(ctx, m, &put); errors.Is(err, store.Unsupported) {
		err = c.streamData(ctx, m, &put) // the first write has shown that the store rejects conditions
	}
	if err == nil && twin.Data.Key != "" { // left by an interrupted copy
		err = c.repair(ctx, c.checkArrived(ctx, m), m.Object.Key, m.Object.Size, m.Object.SHA256)
	}
	if err == nil {
		err = c.checkArrived(ctx, &put)
	}
	if err == nil && twin.Manifest.Key == "" {
		err = c.o.To.PutManifest(ctx, &put)
	}
	return copyCopied, err
}

// recheckData reads a backup in the second store if its size or a verification there speaks against it.
// Otherwise an equal manifest is enough: it was written after the data had been read back.
func (c *copier) recheckData(ctx context.Context, m *object.Manifest, twin repo.Entry) (string, error) {
	var found error
	_, verified := c.there.Verified[m.ID]
	if twin.Data.Key != m.Object.Key || twin.Data.Size != m.Object.Size {
		_, found = c.o.To.Inspect(ctx, twin)
	} else if verified && !c.o.Recent {
		v, ok, err := allResults(c.o.To).Verification(ctx, m.ID)
		if err != nil || !ok || v.OK {
			return copySkipped, err
		}
		found = rebuild.CheckObject(ctx, c.o.To, m, nil)
	}
	if found == nil {
		return copySkipped, nil
	}
	if err := c.repair(ctx, found, m.Object.Key, m.Object.Size, m.Object.SHA256); err != nil {
		return copyFailed, err
	}
	return copyCopied, c.checkArrived(ctx, m)
}

func (c *copier) streamData(ctx context.Context, m, put *object.Manifest) error {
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

// checkTwin checks that the other store's manifest is the same, apart from the lock of each store. It repairs
// a damaged one.
func (c *copier) checkTwin(ctx context.Context, m *object.Manifest, twin repo.Entry) error {
	other, err := repo.ReadManifest(ctx, c.o.To, twin)
	if errors.Is(err, object.ErrDamaged) || errors.Is(err, store.Damaged) {
		if _, err := c.copyDocument(ctx, twin.Manifest.Key); err != nil {
			return err
		}
		other, err = repo.ReadManifest(ctx, c.o.To, twin)
	}
	if err != nil {
		return err
	}
	ours := *m
	ours.RetainUntil = other.RetainUntil
	x, errOurs := object.EncodeManifest(&ours)
	y, errTheirs := object.EncodeManifest(other)
	if err := errors.Join(errOurs, errTheirs); err != nil {
		return err
	}
	if !bytes.Equal(x, y) {
		return damage.Errorf("backup %s: %s holds a different backup with this ID", m.ID, c.o.To.Store())
	}
	return c.o.To.Trust().Accept("backup "+string(m.ID), other.Signed, other.Source.Host)
}

// checkArrived checks the stored copy of a data object: by the store's own SHA-256 if it has one, or else by
// reading it back.
func (c *copier) checkArrived(ctx context.Context, m *object.Manifest) error {
	info, err := c.o.To.Store().Head(ctx, m.Object.Key)
	if err != nil && !errors.Is(err, store.Denied) {
		return fmt.Errorf("check the copy of backup %s: %w", m.ID, err)
	}
	if err == nil && info.Size == m.Object.Size && info.SHA256 == m.Object.SHA256 {
		return nil
	}
	if err := rebuild.CheckObject(ctx, c.o.To, m, nil); err != nil {
		return fmt.Errorf("check the copy of backup %s: %w", m.ID, err)
	}
	return nil
}

// ranged is an object of one store as the source of a Put into another one. A Put that retries can rewind it.
type ranged struct {
	ctx     context.Context
	open    func(offset int64) (io.ReadCloser, error)
	size    int64
	advance func(int64)
	// failed is the reason why the object could not be read: then the Put's error is about this side.
	failed error

	at, seen int64
	body     io.ReadCloser
}

func (r *ranged) Read(p []byte) (int, error) {
	if r.at >= r.size {
		return 0, io.EOF
	}
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	if r.body == nil {
		body, err := r.open(r.at)
		if err != nil {
			r.failed = err
			return 0, err
		}
		r.body = body
	}
	n, err := r.body.Read(p)
	r.at += int64(n)
	if r.at > r.seen {
		r.advance(r.at - r.seen)
		r.seen = r.at
	}
	if err != nil && (!errors.Is(err, io.EOF) || r.at < r.size) {
		r.failed = fmt.Errorf("read from the source store: %w", err)
	}
	return n, err
}

// Seek implements io.Seeker; the next Read opens the object there.
func (r *ranged) Seek(offset int64, whence int) (int64, error) {
	switch whence {
	case io.SeekCurrent:
		offset += r.at
	case io.SeekEnd:
		offset += r.size
	}
	if offset < 0 {
		return r.at, errors.New("seek before the start")
	}
	if offset != r.at {
		r.close()
	}
	r.at, r.failed = offset, nil
	return offset, nil
}

func (r *ranged) close() {
	if r.body != nil {
		_ = r.body.Close()
		r.body = nil
	}
}
