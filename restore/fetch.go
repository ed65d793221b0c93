package restore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"etcd-steward/backup/damage"
	"etcd-steward/backup/envelope"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/restore/datadir"
)

// fetchDatabase writes the database into the working directory, checks every byte, and returns its SHA-256.
func (p *Plan) fetchDatabase(ctx context.Context) (sum object.SHA256, err error) {
	path := datadir.DBPath(p.placement.data.built())
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return sum, err
	}
	if p.manifest == nil {
		return p.fileSum, p.fetchFile(ctx, path)
	}
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return sum, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if need := p.Source.Size + trailerSize; p.Source.Size > 0 {
		if err := allocate(f, need); err != nil {
			return sum, fmt.Errorf("allocate %d bytes for %s: %w", need, path, err)
		}
	}
	if sum, err = p.fetchBackup(ctx, f); err != nil {
		return sum, err
	}
	return sum, f.Truncate(p.Source.Size)
}

// reportFetched returns a function that reports progress. It also starts to flush what was written.
func (o Options) reportFetched(f *os.File, total int64) func(done int64) {
	return func(done int64) {
		if o.Spare == nil { // with one, only the copy must reach the disk
			writeBack(f)
		}
		o.Progress.Report("fetch", done, total)
	}
}

// damagedHint is for a damaged backup.
var damagedHint = hint.F("restore it from a copy of the repository, or restore another backup (`{steward backup list}`): an older one lacks the later changes")

// explainDamage adds to the damage of the point's snapshot its exit code and a hint: if possible, another
// snapshot from which the same revision can be restored.
func (p *Plan) explainDamage(ctx context.Context, l *point.Located, err error) error {
	if errors.Is(err, store.Unreadable) { // a retrieval takes hours
		if id, ok := p.otherSnapshot(ctx, l); ok {
			return fail.Hint(err, hint.F("try another snapshot with --id %s --to-revision %d; or %s", id, l.Revision,
				store.HintFor(err)))
		}
	}
	if !isDamage(ctx, err) {
		return err
	}
	advice := damagedHint
	if id, ok := p.otherSnapshot(ctx, l); ok {
		advice = hint.F(
			"run the same command with --id %s --to-revision %d (and no other restore point): it restores the same revision from another snapshot, with its users and alarms; --id alone would lose later changes", id, l.Revision)
	}
	return fail.New(fail.Wanting, err, hint.Join("; ", advice, suspectSigner(l.Snapshot)))
}

// suspectSigner returns a hint about the host that signed a damaged backup: a compromised one can store
// garbage.
func suspectSigner(m *object.Manifest) hint.Text {
	if m.Signed.State != trust.Trusted {
		return hint.Text{}
	}
	host := m.Signed.Host
	return hint.F("it was signed by %s: if that host is compromised, {steward backup trust revoke %s}",
		host, host)
}

// othersMax bounds how long a person waits for the hint.
const othersMax = 10

// otherSnapshot returns another snapshot from which the point can be restored, judged by names and manifests.
// It skips those that failed a verification.
func (p *Plan) otherSnapshot(ctx context.Context, l *point.Located) (object.SnapshotID, bool) {
	r := p.options.Repo
	c, err := r.FoldedCatalog(ctx)
	if err != nil {
		return "", false
	}
	bad := []object.SnapshotID{l.Snapshot.ID}
	for range othersMax {
		c = point.WithoutEntries(c, func(e repo.Entry) bool {
			return e.Timeline != l.Timeline || slices.Contains(bad, e.ID)
		})
		other, err := point.Locate(ctx, r, point.Point{Revision: l.Revision, Timeline: l.Timeline},
			point.Options{Catalog: c, Identities: p.options.Identities})
		if err != nil {
			return "", false
		}
		id := other.Snapshot.ID
		if v, known, err := r.Marks().Verification(ctx, id); err != nil || !known || v.OK {
			return id, true
		}
		bad = append(bad, id)
	}
	return "", false
}

// isDamage reports whether another copy of an object would help. Objects that cannot be read, or are of a
// newer format, are the same everywhere, and their errors have hints of their own.
func isDamage(ctx context.Context, err error) bool {
	_, about := damage.Of(ctx, err)
	return about && !errors.Is(err, store.Unreadable) && !errors.Is(err, object.ErrNewerFormat)
}

// reportDamage adds an exit code and a hint to an error about a stored object.
func reportDamage(ctx context.Context, err error, advice hint.Text) error {
	if isDamage(ctx, err) && fail.ExitCode(err) == fail.Failed {
		return fail.New(fail.Wanting, err, advice)
	}
	return err
}

func (p *Plan) fetchBackup(ctx context.Context, f *os.File) (sum object.SHA256, err error) {
	m, o := p.manifest, p.options
	if cached, err := fetchCached(ctx, p, f); cached || err != nil {
		return m.Database.SHA256, err
	}
	get := func(ctx context.Context, offset, length int64) (io.ReadCloser, error) {
		return o.Repo.Data(ctx, m, offset, length)
	}
	err = envelope.Decode(ctx, m.Object, m.ContentSize(), get, f, envelope.DecodeOptions{
		Identities: o.Identities,
		Progress:   o.reportFetched(f, m.Object.Size),
	})
	if err != nil {
		return sum, p.explainDamage(ctx, p.point, fmt.Errorf("fetch backup %s: %w", m.ID, err))
	}
	// The blocks' hashes cover every byte. etcd's own hash after them shows that it is the content that was
	// proven.
	if _, err := f.ReadAt(sum[:], m.Database.Size); err != nil {
		return sum, err
	}
	if sum != m.Database.SHA256 {
		return sum, p.explainDamage(ctx, p.point, damage.Errorf(
			"fetch backup %s: its SHA-256 is %s, but the manifest has %s", m.ID, sum, m.Database.SHA256))
	}
	return sum, nil
}

// applyChanges brings the snapshot to the restore point's revision.
func (p *Plan) applyChanges(ctx context.Context) error {
	if p.point == nil || !p.point.Rebuilt() {
		return nil
	}
	o := p.options
	o.beforeStep("rebuild")
	res, err := p.point.Forward(ctx, point.MaterialiseOptions{
		Path: datadir.DBPath(p.placement.data.built()), Progress: o.Progress,
	})
	if err != nil {
		return err
	}
	p.rebuilt = res
	return nil
}
