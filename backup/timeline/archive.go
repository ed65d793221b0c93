package timeline

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/foreign/crondir"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
)

const (
	// archiveMax is how many files share a timeline. Their note must fit into a document.
	archiveMax = 500
	// stampsMax is how many copies of one file are recognised without reading them.
	stampsMax = 64
)

// archiveNote describes the files of one timeline of the archive.
type archiveNote struct {
	Files []archivedNote `json:"files"`
	At    time.Time      `json:"at"`
}

type archivedNote struct {
	ID object.SnapshotID `json:"id"`
	crondir.FileFacts
}

// An ArchivedFile is a snapshot file that was imported from a directory.
type ArchivedFile struct {
	Entry repo.Entry
	crondir.FileFacts

	directory string // of DatedDirectory, which is too slow to repeat for each added file
}

// NewArchivedFile describes the file that a manifest stores.
func NewArchivedFile(m *object.Manifest, facts crondir.FileFacts) ArchivedFile {
	e := repo.Entry{Timeline: m.Timeline, Revision: m.Database.Revision, ID: m.ID}
	return ArchivedFile{Entry: e, FileFacts: facts}
}

// Import describes the file as any other imported one.
func (f ArchivedFile) Import() Import {
	return Import{
		ID: f.Entry.ID, Timeline: f.Entry.Timeline, Revision: f.Entry.Revision, Rank: RankSetAside,
		FileTime: f.Time, IsGuess: f.IsGuess(),
	}
}

// An Archive has the files that were imported from directories. It is no part of the History.
type Archive struct {
	// Files are in the order of their own dates, including the guesses; see OrderFiles.
	Files []ArchivedFile

	repo *repo.Repo
}

// ReadArchive reads two notes for every 500 files, and makes no request if the catalog has none.
func ReadArchive(ctx context.Context, r *repo.Repo, c *repo.Catalog) (*Archive, error) {
	c = ArchiveOf(c)
	facts := map[object.SnapshotID]crondir.FileFacts{}
	for _, t := range timelinesOf(c) {
		note, _, err := getSigned[archiveNote](ctx, &History{repo: r}, noteKey(t, archiveKind), archiveKind)
		var dates *datesNote
		if err == nil {
			dates, _, err = getSigned[datesNote](ctx, &History{repo: r}, noteKey(t, datesKind), datesKind)
		}
		if err != nil {
			return nil, fmt.Errorf("read the dates of the imported files: %w", err)
		}
		for _, f := range cmp.Or(note, new(archiveNote)).Files {
			f.Basis = cmp.Or(dates, new(datesNote)).basisOf(f)
			facts[f.ID] = f.FileFacts
		}
	}
	a := &Archive{repo: r}
	for _, e := range c.Backups() {
		a.Files = append(a.Files, ArchivedFile{e, facts[e.ID], facts[e.ID].DatedDirectory()})
	}
	a.markSharedDates()
	a.sortByDate()
	return a, nil
}

func (a *Archive) sortByDate() {
	slices.SortStableFunc(a.Files, func(x, y ArchivedFile) int { return x.Time.Compare(y.Time) })
}

// Imports describes the files as any other imported ones.
func (a *Archive) Imports() (all []Import) {
	for _, f := range a.Files {
		all = append(all, f.Import())
	}
	return all
}

// WithStamp returns the file that was read under a stamp.
func (a *Archive) WithStamp(stamp string) (ArchivedFile, bool) {
	return a.findFile(func(f ArchivedFile) bool { return slices.Contains(f.Stamps, stamp) })
}

// WithDatabase returns the file that has this database.
func (a *Archive) WithDatabase(sum object.SHA256) (ArchivedFile, bool) {
	return a.findFile(func(f ArchivedFile) bool { return f.SHA256 == sum })
}

func (a *Archive) findFile(matches func(ArchivedFile) bool) (ArchivedFile, bool) {
	i := slices.IndexFunc(a.Files, matches)
	if i < 0 {
		return ArchivedFile{}, false
	}
	return a.Files[i], true
}

// TimelineFor returns the timeline on which a new file of this revision is stored.
func (a *Archive) TimelineFor(rev object.Revision) object.Timeline {
	count := map[object.Timeline]int{}
	for _, f := range a.Files {
		count[f.Entry.Timeline]++
	}
	t := object.Timeline{Cluster: object.ArchiveClusterFor(rev), Cut: 1}
	for count[t] >= archiveMax {
		t.Cut++
	}
	return t
}

// NoteCopy records that the file with a stamp has the database of an archived one, and returns the result.
func (a *Archive) NoteCopy(ctx context.Context, f ArchivedFile, stamp string) (ArchivedFile, error) {
	if !slices.Contains(f.Stamps, stamp) {
		f.Stamps = append(slices.Clip(f.Stamps), stamp)
	}
	f.Stamps = f.Stamps[max(0, len(f.Stamps)-stampsMax):]
	return f, a.NoteFile(ctx, f)
}

// NoteFile records a file, before its manifest is written.
func (a *Archive) NoteFile(ctx context.Context, file ArchivedFile) error {
	a.Files = slices.DeleteFunc(a.Files, func(f ArchivedFile) bool { return f.Entry.ID == file.Entry.ID })
	file.directory = file.DatedDirectory()
	a.Files = append(a.Files, file)
	a.markSharedDates()
	a.sortByDate()
	t := file.Entry.Timeline
	note := archiveNote{At: time.Now().UTC()}
	dates := datesNote{At: note.At}
	for _, f := range a.Files {
		if f.Entry.Timeline == t {
			note.Files = append(note.Files, archivedNote{f.Entry.ID, f.FileFacts})
			dates.Files = append(dates.Files, dateNote{f.Entry.ID, f.Time, f.Basis})
		}
	}
	if err := putNote(ctx, a.repo, noteKey(t, datesKind), datesKind, dates); err != nil {
		return err
	}
	return putNote(ctx, a.repo, noteKey(t, archiveKind), archiveKind, note)
}
