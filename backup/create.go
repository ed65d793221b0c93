package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"filippo.io/age"
	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/verify"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/version"
)

// CreateOptions choose the cluster to back up, the repository, and the encryption.
type CreateOptions struct {
	Repo    *repo.Repo
	Cluster snapshot.Cluster
	// Spool holds the snapshot until it is uploaded and verified, and names the recipients. Create sets its
	// Progress, Outline, Keep and Follow. From FollowFrom on (0: 128 MiB), it uploads during the stream.
	Spool snapshot.SpoolOptions
	// Unencrypted must be set if Spool has no recipients, and only then, so that they are not left out by
	// mistake.
	Unencrypted bool
	// Adopt accepts the cluster's history, and an unknown ID: a person confirms that it has the right data.
	Adopt bool
	// Host names the machine in the manifest.
	Host     string
	Progress point.Progress
	// Chosen is called with the member that is streamed, before the stream begins.
	Chosen func(snapshot.Member)
	// Began, if set, is called if the snapshot begins a timeline because the cluster does not continue the
	// history that was backed up.
	Began func(t object.Timeline, why string)
	// Differs, if set, is called with a warning if members hold different data. The data of those that do not
	// speak for the cluster is stored too, and is restored only by its ID.
	Differs func(warning string)
	// Uncompared, if set, is called with a warning if no other member could be compared with the snapshot, or
	// if the result could not be stored.
	Uncompared func(warning string)
	// Scheduled says that other masters can take this backup. It is then an error if only such data can be
	// stored from here.
	Scheduled bool
	// Extra marks a snapshot that only shortens restores, and so fills no slot of the retention.
	Extra bool
	// Now is time.Now, except in tests.
	Now func() time.Time
}

// Create takes one full snapshot and stores it. The snapshot was hashed on its way, opened and checked before
// its manifest is written, which makes it a backup. After an error there is no manifest. A data object that
// was already uploaded stays, since a writer may lack permission to delete, until prune removes it as
// unfinished. The spool is always empty afterwards.
//
// Unless the members' own hashes compare their data, the snapshot is compared with a second member's.
//
// A cluster that does not belong to this repository is refused (fail.Unsafe) before anything is streamed.
// One that contradicts a history which is still being recorded is refused before anything is stored.
func Create(ctx context.Context, o CreateOptions) (*object.Manifest, error) {
	if o.Now == nil {
		o.Now = time.Now
	}
	if err := requireDecision(o.Spool.Recipients, o.Unencrypted); err != nil {
		return nil, err
	}
	o.Spool.Outline = true
	m, err := o.attempt(ctx)
	undecided, ok := errors.AsType[*dbfile.OutlineUndecidedError](err)
	if !ok {
		return m, err
	}
	// A timeline began during the stream, and its mark names a revision that the outline did not keep.
	if o.Spool.Repeated != nil {
		o.Spool.Repeated(undecided.Error())
	}
	o.Spool.Outline = false
	return o.attempt(ctx)
}

// attempt reads the history, takes a snapshot and stores it.
func (o *CreateOptions) attempt(ctx context.Context) (*object.Manifest, error) {
	if err := o.Repo.Trust().CheckOwnKey(); err != nil {
		return nil, err
	}
	past, err := o.prepare(ctx)
	if err != nil {
		return nil, err
	}
	m, err := o.backUpSides(ctx, past)
	if errors.Is(err, errNewSides) {
		if past.survey, err = o.surveyOf(past.survey.view); err == nil {
			m, err = o.backUpSides(ctx, past)
		}
	}
	variant, ok := errors.AsType[*variantError](err)
	if ok {
		return o.setAside(ctx, variant, past)
	}
	return m, err
}

func (o *CreateOptions) spoolOptions() snapshot.SpoolOptions {
	spool := o.Spool
	spool.Progress = func(done, total int64) { o.Progress.Report("snapshot", done, total) }
	return spool
}

// backUp stores a member's snapshot as a backup of its cluster.
func (o *CreateOptions) backUp(ctx context.Context, member snapshot.Member, past history,
) (*object.Manifest, error) {
	if o.Chosen != nil {
		o.Chosen(member)
	}
	id := object.NewSnapshotID(o.Now())
	if o.Extra {
		id = id.AsExtra()
	}
	spool := o.spoolOptions()
	spool.Keep = past.checkedRevisions()
	var early *earlyUpload
	defer func() { early.abort() }()
	spool.FollowFrom = cmp.Or(spool.FollowFrom, earlyFrom)
	spool.Follow = func(sealed io.ReaderAt, rev object.Revision) {
		if early != nil {
			return // the snapshot is repeated
		}
		t := repo.NextTimeline(past.Catalog, past.Last, member.ClusterID, rev, member.RaftTerm, member.Quorum)
		early = startUpload(ctx, o.Repo.Store(), object.DataKey(t, rev, id, !o.Unencrypted), sealed)
	}
	s, err := snapshot.Stream(ctx, o.Cluster, member, spool)
	if err != nil {
		return nil, err
	}
	skipped, err := o.compareMembers(ctx, s, member, past)
	if err != nil {
		return nil, errors.Join(err, wrapNonNil("remove the spool", s.Close()))
	}
	var m *object.Manifest
	line, d, err := o.placeSnapshot(ctx, s, member, past)
	if err == nil {
		m = o.draft(s, member, line, id)
		err = o.upload(ctx, s, m, early)
	}
	if err == nil {
		o.confirm(ctx, m, member, past, skipped)
		err = past.lineage.Publish(ctx, m, d.reading)
	}
	if closed := s.Close(); err != nil {
		return nil, errors.Join(err, wrapNonNil("remove the spool", closed))
	}
	// From here on errors are ignored: the backup exists.
	o.endOlder(ctx, past.Catalog, line)
	return m, nil
}

// wrapNonNil adds context to the error of a cleanup, if there is one.
func wrapNonNil(what string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", what, err)
}

// requireDecision returns an error unless the caller decided for or against encryption.
func requireDecision(recipients []age.Recipient, unencrypted bool) error {
	switch n := len(recipients); {
	case n == 0 && !unencrypted:
		return fail.Refused(errors.New(
			"no encryption recipients configured"),
			"pass --recipient age1..., set encryption.recipients "+
				"in the configuration, or pass --no-encryption")
	case n > 0 && unencrypted:
		return fail.New(fail.Usage, errors.New("--no-encryption cannot be combined with recipients"),
			"pass one or the other")
	}
	return nil
}

// history is the state of the repository before the stream began. It decides the timeline: a backup that
// another daemon publishes meanwhile may be newer although no history was cut.
type history struct {
	*repo.Past
	lineage *timeline.History
	marks   []coord.Recorded // read only if the newest backup may be forged
	// open has what is known of the timelines that the snapshot may continue.
	open map[object.Timeline]timeline.Past

	survey survey
	// mustContinue makes a snapshot that contradicts it fail with errOtherHistory.
	mustContinue bool
	// compareAll asks for the snapshots of all members, whatever the survey's hashes say.
	compareAll bool
}

// prepare surveys the members and reads the history.
func (o *CreateOptions) prepare(ctx context.Context) (history, error) {
	var past history
	member := &past.survey.first
	var catalog *repo.Catalog
	var seen time.Time
	g, gctx := errgroup.WithContext(ctx)
	g.Go(func() (err error) {
		past.survey, err = o.surveyMembers(gctx)
		seen = o.Now()
		return err
	})
	g.Go(func() (err error) {
		if catalog, err = repo.BackupCatalog(gctx, o.Repo); err == nil {
			past.lineage, err = timeline.ReadHistory(gctx, o.Repo, catalog)
		}
		return err
	})
	if err := g.Wait(); err != nil {
		return past, err
	}
	var err error
	past.Past, err = repo.ReadPast(ctx, o.Repo, catalog, member.ClusterID)
	// A lower term proves a cut only if it was read after the listing: that backup may follow an election.
	if err == nil && past.Last != nil && member.RaftTerm < past.Last.Source.RaftTerm {
		if past.survey, err = o.surveyMembers(ctx); err == nil {
			past.Past, err = repo.ReadPast(ctx, o.Repo, catalog, member.ClusterID)
		}
	}
	if err == nil {
		err = o.admit(ctx, *member, past.lineage, seen)
	}
	if err != nil {
		return past, err
	}
	if past.Doubtful {
		past.marks, err = point.ReadRecorded(ctx, o.Repo, past.Catalog)
	}
	if err == nil {
		past.open, err = o.readOpen(ctx, past, member.ClusterID)
	}
	return past, err
}

// upload stores the snapshot while it is checked, and completes the manifest.
func (o *CreateOptions) upload(ctx context.Context, s *snapshot.Spool, m *object.Manifest,
	early *earlyUpload,
) error {
	var info dbfile.Info
	g, gctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		if done, err := early.complete(gctx, m, s.Object(), o.Progress); done || err != nil {
			return err
		}
		return uploadFile(gctx, o.Repo, m, s.Object(), o.Progress)
	})
	g.Go(func() (err error) {
		info, err = s.Prove(gctx)
		return err
	})
	if err := g.Wait(); err != nil {
		return err
	}
	if info.Revision != s.Revision || info.CompactRevision != s.CompactRevision || info.Size != s.Size {
		return fmt.Errorf(
			"verify backup %s: the file has revision %d, compact revision %d and %d bytes, the stream had "+
				"%d, %d and %d",
			m.ID, info.Revision, info.CompactRevision, info.Size, s.Revision, s.CompactRevision, s.Size)
	}
	m.Database = verify.Database(info, s.SHA256)
	return nil
}

// draft returns the manifest with everything known before the check.
func (o *CreateOptions) draft(s *snapshot.Spool, member snapshot.Member, line object.Timeline,
	id object.SnapshotID,
) *object.Manifest {
	m := &object.Manifest{
		ID: id, Cluster: o.Repo.Cluster(), Timeline: line,
		Database: object.Database{
			Revision: s.Revision, CompactRevision: s.CompactRevision, Size: s.Size, SHA256: s.SHA256,
		},
		Source: object.Source{
			EtcdVersion: s.EtcdVersion, MemberID: fmt.Sprintf("%016x", member.ID), MemberName: member.Name,
			Leader: member.Leader, Quorum: member.Quorum, RaftTerm: member.RaftTerm,
			RaftIndex: member.RaftIndex, Host: o.Host, Steward: version.Get().Version, Seconds: s.Seconds,
			Members: member.Members,
		},
	}
	m.Object = s.Sealed.Object(object.DataKey(m.Timeline, s.Revision, m.ID, len(s.Sealed.Recipients) > 0))
	return m
}

const (
	// earlyFrom is the size of a database from which on an early upload is worth its further requests.
	earlyFrom = 128 << 20
	// spoolPoll is how often an early upload checks whether the spool has grown.
	spoolPoll = 20 * time.Millisecond
)

// An earlyUpload sends the sealed object while the snapshot still streams. It only reads the spool's file, so
// a slow store cannot stall the stream.
//
// An object's name has its revision and timeline, which only the whole snapshot proves, and a master's keys
// cannot rename an object. So the upload begins under a predicted name, and completes only if that is right.
type earlyUpload struct {
	key     string
	spool   io.ReaderAt
	read    int64
	stopped <-chan struct{}
	stop    context.CancelFunc

	confirmed chan struct{}    // closed when the file is complete, and the name is right
	report    func(done int64) // set before that

	ended  chan struct{}
	stored store.Info
	err    error
}

func startUpload(ctx context.Context, to store.Store, key string, spool io.ReaderAt) *earlyUpload {
	u := &earlyUpload{key: key, spool: spool, confirmed: make(chan struct{}), ended: make(chan struct{})}
	ctx, u.stop = context.WithCancel(ctx)
	u.stopped = ctx.Done()
	go func() {
		defer close(u.ended)
		u.stored, u.err = to.Put(ctx, key, store.Source{Reader: u, Size: store.Unknown},
			store.PutOptions{IfAbsent: true, Retain: true})
	}()
	return u
}

// Read implements io.Reader. It withholds io.EOF until the upload is confirmed.
func (u *earlyUpload) Read(p []byte) (int, error) {
	for {
		complete := false
		select {
		case <-u.confirmed:
			complete = true
		default:
		}
		n, err := u.spool.ReadAt(p, u.read)
		if u.read += int64(n); complete {
			u.report(u.read)
		}
		if complete || !errors.Is(err, io.EOF) {
			return n, err
		}
		if n > 0 {
			return n, nil
		}
		select {
		case <-u.stopped:
			return 0, context.Canceled
		case <-u.confirmed:
		case <-time.After(spoolPoll):
		}
	}
}

// complete reports whether the upload has become the data of m. If not, the caller uploads the file: that
// also works where the store refuses parts, or was unreachable during the stream. u may be nil.
func (u *earlyUpload) complete(ctx context.Context, m *object.Manifest, spool io.ReaderAt, p point.Progress,
) (bool, error) {
	defer u.abort()
	if u == nil || u.key != m.Object.Key || u.spool != spool { // a repeated snapshot has another file
		return false, nil
	}
	defer context.AfterFunc(ctx, u.stop)()
	u.report = func(done int64) { p.Report("upload", done, m.Object.Size) }
	close(u.confirmed)
	if <-u.ended; u.err != nil {
		return false, ctx.Err()
	}
	if sum := u.stored.SHA256; u.stored.Size != m.Object.Size || sum != m.Object.SHA256 && sum != [32]byte{} {
		return false, fmt.Errorf("put %s: the spool returned %d bytes with SHA-256 %x, want %d bytes with %s",
			u.key, u.stored.Size, sum, m.Object.Size, m.Object.SHA256)
	}
	m.RetainUntil = u.stored.RetainUntil.UTC()
	return true, nil
}

// abort waits until the store has discarded an incomplete upload. u may be nil.
func (u *earlyUpload) abort() {
	if u != nil {
		u.stop()
		<-u.ended
	}
}
