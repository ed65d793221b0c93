package restore

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"

	"filippo.io/age"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/envelope"
	"etcd-steward/backup/foreign"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/restore/datadir"
)

// withInventory makes all searches of a restore use one listing. The bump also covers what was stored after
// it; see readHistory.
func (o Options) withInventory(ctx context.Context) (Options, error) {
	if o.Repo == nil {
		return o, nil
	}
	inv, err := timeline.TakeInventory(ctx, o.Repo)
	if err == nil {
		o.Repo = inv.Repo
	}
	return o, err
}

// inspectSource finds the snapshot to restore, and what is known of it before its bytes are read.
func (p *Plan) inspectSource(ctx context.Context) (subject, error) {
	if p.options.File != "" {
		return p.inspectFile(ctx)
	}
	r := p.options.Repo
	l, c, err := point.Choose(ctx, r, p.options.Point,
		point.Options{Identities: p.options.Identities, Users: p.options.Users})
	if err != nil {
		return subject{}, err
	}
	m := l.Snapshot
	if err := refuseNewer(m.Source.EtcdVersion); err != nil {
		return subject{}, err
	}
	// Both are chains of requests, and neither needs the other.
	var reading sync.WaitGroup
	var unread error
	reading.Go(func() { p.history, unread = readHistory(ctx, r, c) })
	err = p.tryObjects(ctx, l)
	reading.Wait()
	if err != nil {
		return subject{}, err
	}
	if unread != nil {
		return subject{},
			reportDamage(ctx, unread,
				hint.Plain("restore from a copy of the repository, or from a file that `steward backup export` wrote (--from-file)"))
	}
	l.ReadMembers(ctx)
	p.manifest, p.point, p.gap = m, l, describeGap(r, c, l)
	resolved := l.Resolved()
	p.OldClusterID = m.Timeline.Cluster
	p.Source = Source{
		ID: m.ID, Timeline: m.Timeline, Taken: m.ID.Time(), Where: r.Store().String(),
		EtcdVersion: m.Source.EtcdVersion,
		Keys:        m.Database.Keys, Size: m.Database.Size, Stored: l.Stored(),
		Encrypted: m.Object.Encrypted(),
		Point:     &resolved, imported: timeline.IsImport(m) && !timeline.IsVariant(m),
	}
	if l.Rebuilt() {
		p.Source.Keys, p.Source.asOf = 0, l.AsOf // the manifest has those of the snapshot
		p.Source.mayBeEarlier = l.MayBeEarlier()
	}
	p.Notes = append(p.Notes, p.history.notes...)
	inspectStandby(p)
	p.noteManifest(m)
	p.notePoint(l)
	p.noteVerification(ctx, m.ID)
	return subject{id: m.ID, sum: pointSum(l), revision: l.Revision}, nil
}

// tryObjects opens the snapshot and the segments of a point.
func (p *Plan) tryObjects(ctx context.Context, l *point.Located) error {
	err := p.tryIdentities(ctx, l.Snapshot)
	if err != nil {
		return l.ExplainLocked(p.explainDamage(ctx, l, err))
	}
	return p.trySegments(ctx, l)
}

// refuseNewer refuses a snapshot of an etcd that is newer than this program supports.
func refuseNewer(version string) error {
	newer, err := datadir.Newer(version)
	if err != nil || !newer {
		return err
	}
	return fail.Refused(fmt.Errorf("the backup was taken from etcd %s: %w (%s)", version, datadir.ErrNewer,
		datadir.Known()), hint.F("use a newer etcd-steward, or that etcd's own etcdutl (`{steward backup export}`)"))
}

// trailerSize is the length of the SHA-256 that etcd appends to the database in a snapshot.
const trailerSize = sha256.Size

// useFile calls use with the sealed file. A plan has no Close, so without Options.OpenFile each use
// unpacks it again.
func (p *Plan) useFile(ctx context.Context, use func(*foreign.File) error) (err error) {
	o := p.options
	if o.OpenFile != nil {
		if p.file == nil {
			if p.file, err = o.OpenFile(ctx); err != nil {
				return err
			}
		}
		return use(p.file)
	}
	f, err := foreign.Open(ctx, o.File, foreign.Options{
		Identities: func() ([]age.Identity, error) { return o.Identities, nil }, Progress: o.Progress,
	})
	if err != nil {
		return err
	}
	defer f.Close()
	accept := foreign.AcceptHashed
	if o.SkipHashCheck {
		accept = foreign.AcceptReopened
	}
	if err := f.Seal(ctx, accept); err != nil {
		return err
	}
	return use(f)
}

func (p *Plan) inspectFile(ctx context.Context) (s subject, err error) {
	err = p.useFile(ctx, func(f *foreign.File) error {
		p.Source = Source{
			Where: p.options.File, Taken: f.Time, Size: f.Size, Stored: cmp.Or(f.Stored, f.Size),
			Encrypted: f.Encrypted(), Format: f.Format(), Origin: f.Origin(),
		}
		p.fileSum = f.SHA256
		s = subject{sum: &p.fileSum, revision: f.Revision}
		return nil
	})
	p.addNote("the file does not tell its cluster's ID and later revisions: make sure that no old member can start, and set a larger --bump-revision if its cluster ran for long afterwards")
	return s, err
}

// fetchFile puts the file's database at path.
func (p *Plan) fetchFile(ctx context.Context, path string) error {
	return p.useFile(ctx, func(f *foreign.File) error {
		if f.SHA256 != p.fileSum {
			return fail.Hint(fmt.Errorf("%s has changed since the restore was planned", f.Name), "plan it again")
		}
		if err := f.MoveTo(ctx, path, p.options.Progress.Stage("fetch", f.Size)); err != nil {
			return fmt.Errorf("restore %s: %w", f.Name, err)
		}
		return nil
	})
}

const identityHint = hint.PassIdentity

// headMax is how much of an object is read to find out whether an identity fits. It is enough for an age
// header with 40 post-quantum recipients, or 600 others; a longer one is checked when the object is fetched.
const headMax = 64 << 10

// tryIdentities decrypts the header of an encrypted object, so that a wrong identity is found while etcd may
// still run.
func (p *Plan) tryIdentities(ctx context.Context, m *object.Manifest) error {
	o := p.options
	if !m.Object.Encrypted() {
		return nil
	}
	if len(o.Identities) == 0 {
		return fail.Hint(fail.Missing{needIdentity(m)}, identityHint)
	}
	head, err := readHead(ctx, o.Repo, m)
	if err != nil {
		return fmt.Errorf("read the head of backup %s: %w", m.ID, err)
	}
	unread := bytes.NewReader(head)
	_, err = age.Decrypt(unread, o.Identities...)
	var noMatch *age.NoIdentityMatchError
	matched := !errors.As(err, &noMatch)
	switch {
	case err == nil:
		return nil
	case !matched && !envelope.HoldsRecipient(m.Object.Recipients, o.Identities):
		return fail.Hint(fmt.Errorf("backup %s is encrypted to %s: %w: none of the identities given matches",
			m.ID, strings.Join(m.Object.Recipients, ", "), envelope.ErrNoIdentity),
			hint.F("pass the secret key of one of these public keys: --identity FILE ({age-keygen -y FILE} shows its public key)"))
	case matched && unread.Len() == 0 && len(head) == headMax && bytes.HasPrefix(head, []byte("age-")):
		// the header is longer than the head
		return nil
	}
	return fmt.Errorf("backup %s: %w: age header: %w", m.ID, envelope.ErrDamaged, err)
}

// trySegments decrypts the headers of the first and the last segment, for the same reason. Before that it
// reads those that overlap: it replaces a damaged one, and finds a contradiction before anything is changed.
func (p *Plan) trySegments(ctx context.Context, l *point.Located) error {
	const otherKey = "the change log is encrypted to another public key than the snapshot: pass both " +
		"secret keys with --identity, or restore the snapshot alone with --id"
	if len(l.Segments) == 0 {
		return nil
	}
	var noMatch *age.NoIdentityMatchError
	for _, s := range l.Segments {
		if s.Encrypted && len(p.options.Identities) == 0 {
			return fail.Hint(fmt.Errorf("segment %s is encrypted, and no identity was given",
				s.Key), identityHint)
		}
	}
	if err := l.Settle(ctx); errors.As(err, &noMatch) {
		return fail.Hint(err, otherKey)
	} else if err != nil {
		return err
	}
	for _, s := range []object.Segment{l.Segments[0], l.Segments[len(l.Segments)-1]} {
		seg, err := changelog.OpenSegment(ctx, p.options.Repo, s, p.options.Identities)
		if errors.As(err, &noMatch) {
			return fail.Hint(err, otherKey)
		}
		if err != nil {
			return reportDamage(ctx, err, logHint)
		}
		if err := seg.Close(); err != nil {
			return fmt.Errorf("close segment %s: %w", s.Key, err)
		}
	}
	return nil
}

// logHint is for a damaged change log.
var logHint = hint.F("restore a revision below the damage (--to-revision), or a snapshot alone (--id); see `{steward backup list}`")

func readHead(ctx context.Context, r *repo.Repo, m *object.Manifest) (head []byte, err error) {
	length := min(m.Object.Size, headMax)
	body, err := r.Data(ctx, m, 0, length)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, body.Close()) }()
	return io.ReadAll(io.LimitReader(body, length))
}
