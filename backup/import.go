package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/foreign"
	"etcd-steward/backup/foreign/crondir"
	"etcd-steward/backup/point"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/verify"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/version"
)

// ImportOptions choose the snapshot file, the repository, and the encryption.
type ImportOptions struct {
	Repo *repo.Repo
	// File is a snapshot as `etcdctl snapshot save` writes it. It may be compressed or archived.
	File string
	// Addition, if set, is stored in the archive of an imported directory, and File is not used.
	Addition *Addition
	// Unencrypted must be set if there are no recipients, and only then.
	Recipients  []age.Recipient
	Unencrypted bool
	// Scratch is the working directory.
	Scratch string
	// Host names the machine in the manifest.
	Host string
	// Adopt accepts a file that has no member of the cluster that was backed up last. Where only files are
	// stored, it also makes the file the default.
	Adopt bool
	// Survivor says that the file is what is left of that cluster, which has stopped. It then keeps its ID.
	Survivor bool
	Progress point.Progress
	// SetAside, if set, is called with the reason if the file will not count as a backup.
	SetAside func(why string)
	// Now is time.Now, except in tests.
	Now func() time.Time
}

// Import stores a snapshot file as a backup, after checking all of it. A file that is older than the
// newest backup, or of another history, is never the default restore point.
func Import(ctx context.Context, o ImportOptions) (*object.Manifest, error) {
	if o.Now == nil {
		o.Now = time.Now
	}
	if err := requireDecision(o.Recipients, o.Unencrypted); err != nil {
		return nil, err
	}
	if o.Addition != nil {
		return o.addToArchive(ctx, o.Addition)
	}
	f, err := foreign.Open(ctx, o.File, foreign.Options{Scratch: o.Scratch, Progress: o.Progress})
	if err != nil {
		return nil, foreign.Wanting(err)
	}
	defer f.Close()
	full, err := checkImport(ctx, f)
	if err != nil {
		return nil, foreign.Wanting(err)
	}
	place, err := o.place(ctx, f, full.Info)
	if err != nil {
		return nil, err
	}
	m, err := o.upload(ctx, f, full, place.Timeline)
	if err != nil {
		return nil, err
	}
	if err := o.noteImport(ctx, place, m.ID, f.Time); err != nil {
		return nil, err
	}
	return m, o.Repo.PutManifest(ctx, m)
}

// upload stores the data of a checked file, and returns the manifest that is still to be written.
func (o *ImportOptions) upload(ctx context.Context, f *foreign.File, full rebuild.Full, line object.Timeline,
) (_ *object.Manifest, err error) {
	raft := f.Raft
	s, err := rebuild.NewScratchDir(o.Scratch, full.Size)
	if err != nil {
		return nil, err
	}
	defer s.Remove(&err)
	sealed, err := sealFile(ctx, f.DB, s.File, full, o.Recipients, o.Progress)
	if err != nil {
		return nil, err
	}
	m := &object.Manifest{
		ID: object.NewSnapshotID(o.Now()), Cluster: o.Repo.Cluster(), Timeline: line,
		Database: verify.Database(full.Info, full.SHA256),
		Source: object.Source{
			EtcdVersion: cmp.Or(raft.StorageVersion, raft.ClusterVersion), RaftTerm: raft.Term,
			RaftIndex: raft.Index, Host: o.Host, Steward: version.Get().Version,
		},
	}
	for _, member := range raft.Members {
		m.Source.Members = append(m.Source.Members, object.ClusterMember{
			Name: member.Name, PeerURLs: member.PeerURLs, ClientURLs: member.ClientURLs,
		})
	}
	m.Object = sealed.Object(object.DataKey(line, m.Database.Revision, m.ID, len(sealed.Recipients) > 0))
	return m, uploadFile(ctx, o.Repo, m, s.File, o.Progress)
}

// checkImport reads and checks the whole file.
func checkImport(ctx context.Context, f *foreign.File) (full rebuild.Full, err error) {
	if err := f.Seal(ctx, foreign.AcceptHashed); err != nil {
		return full, err
	}
	return checkSealed(ctx, f)
}

func checkSealed(ctx context.Context, f *foreign.File) (full rebuild.Full, err error) {
	full.Info, err = f.Check(ctx)
	full.Size, full.SHA256 = f.Size+sha256.Size, f.SHA256
	return full, err
}

// importPlace is where a file stands in a repository's history.
type importPlace struct {
	timeline.Placement
	history *timeline.History
	reading timeline.SnapshotReading
}

// place decides what a file counts for, and gives it a timeline.
func (o *ImportOptions) place(ctx context.Context, f *foreign.File, info dbfile.Info,
) (p importPlace, _ error) {
	c, err := repo.BackupCatalog(ctx, o.Repo)
	if err != nil {
		return p, err
	}
	if p.history, err = timeline.ReadHistory(ctx, o.Repo, c); err != nil {
		return p, err
	}
	err = dbfile.Read(f.DB, func(db *dbfile.File) (err error) {
		if p.reading, err = timeline.ReadSnapshot(ctx, db, timeline.Past{}); err != nil {
			return err
		}
		p.Placement, err = p.history.PlaceImport(ctx, db, info)
		return err
	})
	if err != nil {
		return p, fmt.Errorf("compare the file with the backups: %w", err)
	}
	// A new timeline is not one of the live cluster, whose recorder would move there.
	id := importedID(f.Raft)
	established := point.WithoutEntries(c, func(e repo.Entry) bool { return p.history.Aside(e.Timeline) })
	if newest, ok := established.Newest(); ok {
		foreign := o.refuseForeign(ctx, newest, f.Raft)
		switch {
		case foreign != nil && !o.Adopt:
			return p, foreign
		case o.Survivor: // it counts once it is restored
			id, p.Placement = newest.Timeline.Cluster, timeline.Placement{Rank: timeline.RankSetAside}
		case foreign != nil:
			p.Placement = timeline.Placement{Rank: timeline.RankSetAside, Why: foreign.Error()}
		}
	}
	if o.Adopt && p.Rank == timeline.RankSetAside && !p.history.Established() {
		chosen, _ := p.history.Default()
		p.Placement = timeline.Placement{Rank: timeline.RankUnproven, Doubted: p.history.LastSnapshot(chosen)}
	}
	if p.Timeline.Cut == 0 {
		last, _ := c.NewestOf(id)
		p.Timeline = object.Timeline{Cluster: id, Cut: 1 + max(last.Timeline.Cut, c.CutOf(id))}
	}
	if p.Timeline.Cut > repo.CutMax {
		return p, fmt.Errorf("cluster %s has reached the maximum of %d timelines", id, repo.CutMax)
	}
	owner, _ := o.Repo.Identity()
	return p, o.Repo.Admit(ctx, cmp.Or(owner.ClusterID, id), o.Now())
}

// noteImport tells later readers what a file counts for. Without that note they judge it by its revision and
// members alone, which must do for a role that cannot write notes.
func (o *ImportOptions) noteImport(ctx context.Context, p importPlace, id object.SnapshotID, at time.Time,
) error {
	file := timeline.Import{
		ID: id, Timeline: p.Timeline, FileTime: at, Rank: p.Rank, Contradicts: p.Contradicts,
	}
	err := p.history.NoteImport(ctx, file)
	if !o.Survivor && p.history.IsUndated(file) {
		_ = retention.KeepGuesses(ctx, o.Repo.Documents(), id) // this release's prune does not need it
	}
	if p.Rank != timeline.RankSetAside { // coordination must not stop a backup
		_ = p.history.NoteReading(ctx, p.Timeline, p.reading)
		if p.Doubted != nil {
			_ = p.history.NoteDoubt(ctx, p.Doubted, p.Doubted.Database.Revision, o.Now())
		}
		return nil
	}
	if o.SetAside != nil {
		o.SetAside(p.Why)
	}
	if errors.Is(err, store.Denied) {
		return nil
	}
	return err
}

// refuseForeign refuses a file without any member of the newest backup: file or store is probably mistaken.
func (o *ImportOptions) refuseForeign(ctx context.Context, newest repo.Entry, raft dbfile.Raft) error {
	m, err := repo.ReadManifest(ctx, o.Repo, newest)
	if err != nil {
		err = fmt.Errorf("compare the members with those of the newest backup: %w", err)
		return fail.Hint(fail.Mark(err, timeline.ErrForeignFile), "if the file is of the same cluster, add --adopt")
	}
	if isForeign(m.Source, raft) {
		err := fmt.Errorf("the file seems to be of another cluster: it has no member of backup %s", m.ID)
		return fail.Refused(fail.Mark(err, timeline.ErrForeignFile),
			"check the file and the store; if they belong together, add --adopt")
	}
	return nil
}

// isForeign reports whether both sides name their members, and have none in common.
func isForeign(s object.Source, raft dbfile.Raft) bool {
	var known []string
	for _, m := range s.Members {
		known = append(known, m.PeerURLs...)
	}
	return len(known) > 0 && len(raft.Members) > 0 &&
		!slices.ContainsFunc(raft.Members, func(m dbfile.Member) bool {
			return fmt.Sprintf("%016x", m.ID) == s.MemberID ||
				slices.ContainsFunc(m.PeerURLs, func(u string) bool { return address.In(known, u) })
		})
}

// importedID stands for the ID of the cluster, which a snapshot does not tell.
func importedID(raft dbfile.Raft) object.ClusterID {
	ids := slices.Clone(raft.Removed)
	for _, m := range raft.Members {
		ids = append(ids, m.ID)
	}
	slices.Sort(ids)
	h := sha256.New()
	_ = binary.Write(h, binary.BigEndian, ids) // a hash's Write does not fail
	return object.ClusterID(max(1, binary.BigEndian.Uint64(h.Sum(nil))))
}

// An Addition is a sealed file of an imported directory, on its way into the archive.
type Addition struct {
	Archive *timeline.Archive
	File    *foreign.File
	Facts   crondir.FileFacts
}

// addToArchive stores a file after checking all of it. The file is compared with no backup, and does not
// claim the repository for its cluster.
func (o *ImportOptions) addToArchive(ctx context.Context, a *Addition) (*object.Manifest, error) {
	full, err := checkSealed(ctx, a.File)
	if err != nil {
		return nil, foreign.Wanting(err)
	}
	m, err := o.upload(ctx, a.File, full, a.Archive.TimelineFor(full.Info.Revision))
	if err != nil {
		return nil, err
	}
	err = a.Archive.NoteFile(ctx, timeline.NewArchivedFile(m, a.Facts))
	if err != nil {
		return m, err
	}
	return m, o.Repo.PutManifest(ctx, m)
}
