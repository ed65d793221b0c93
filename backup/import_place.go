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

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/foreign"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
)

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
