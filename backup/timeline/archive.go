package timeline

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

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

// ArchiveOf returns a catalog that has only the files of the archive as its entries.
func ArchiveOf(c *repo.Catalog) *repo.Catalog {
	return &repo.Catalog{Entries: c.Archive, Verified: c.Verified, Latest: c.Latest}
}

// WithArchive returns the catalog with those files among its entries.
func WithArchive(c *repo.Catalog) *repo.Catalog {
	files := c.Archive
	if len(files) == 0 {
		return c
	}
	all := *c
	all.Entries = slices.Concat(c.Entries, files)
	all.Archive = nil
	slices.SortFunc(all.Entries, func(a, b repo.Entry) int { return cmp.Compare(a.ID, b.ID) })
	return &all
}

// datesNote says where the dates of an archiveNote come from.
type datesNote struct {
	Files []dateNote `json:"files"`
	At    time.Time  `json:"at"`
}

type dateNote struct {
	ID object.SnapshotID `json:"id"`
	// Time is the date that Basis is about. An earlier release can replace it in the archiveNote alone.
	Time  time.Time     `json:"file_time"`
	Basis crondir.Basis `json:"dated_by"`
}

func (n *datesNote) basisOf(f archivedNote) crondir.Basis {
	i := slices.IndexFunc(n.Files, func(d dateNote) bool { return d.ID == f.ID && d.Time.Equal(f.Time) })
	if i < 0 {
		return f.InferBasis()
	}
	return n.Files[i].Basis
}

// markSharedDates takes a directory's date for a guess if several files have it: it can be the day on which
// they were collected.
func (a *Archive) markSharedDates() {
	last, isShared := map[string]string{}, map[string]bool{}
	for _, f := range a.Files {
		if name, ok := last[f.directory]; ok && f.directory != "" && name != f.Name {
			isShared[f.directory] = true
		}
		last[f.directory] = f.Name
	}
	for i, f := range a.Files {
		if isShared[f.directory] && !f.IsGuess() {
			a.Files[i].Basis = crondir.ByDirectory
		}
	}
}

// manifestReaders is how many manifests OrderFiles reads at once.
const manifestReaders = 16

// OrderFiles is object.OrderFiles for imported files. A file does not name its cluster, so those that are
// linked by the peer URLs of their members count as one. It reads their manifests only if the order is in
// doubt.
func OrderFiles[File interface{ Import() Import }](ctx context.Context, r *repo.Repo, files []File) error {
	byRevision := func(a, b File) int { return cmp.Compare(a.Import().Revision, b.Import().Revision) }
	isGuess := func(f File) bool { return f.Import().IsGuess }
	if !slices.ContainsFunc(files, isGuess) || slices.IsSortedFunc(files, byRevision) {
		return nil
	}
	peers := make([][]string, len(files))
	var g errgroup.Group
	g.SetLimit(manifestReaders)
	for n, f := range files {
		g.Go(func() error {
			i := f.Import()
			e := repo.Entry{Timeline: i.Timeline, Revision: i.Revision, ID: i.ID}
			m, err := repo.ReadManifest(ctx, r, e)
			if err != nil { // the file then belongs to no cluster, and its reader reports the error
				peers[n] = []string{string(i.ID)}
				return ctx.Err()
			}
			for _, member := range m.Source.Members {
				peers[n] = append(peers[n], member.PeerURLs...)
			}
			return nil
		})
	}
	err := g.Wait()
	clusters := map[object.SnapshotID]string{}
	for n, cluster := range linkClusters(peers) {
		clusters[files[n].Import().ID] = cluster
	}
	object.OrderFiles(files, func(f File) object.FilePosition {
		i := f.Import()
		return object.FilePosition{Cluster: clusters[i.ID], Revision: i.Revision, IsGuess: i.IsGuess}
	})
	return err
}

// linkClusters returns for each list a URL that stands for all lists that are linked to it by a common one.
func linkClusters(peers [][]string) []string {
	linked := map[string]string{}
	root := func(url string) string {
		for linked[url] != "" {
			url = linked[url]
		}
		return url
	}
	clusters := make([]string, len(peers))
	for _, urls := range peers {
		for _, url := range urls {
			if from, to := root(url), root(urls[0]); from != to {
				linked[from] = to
			}
		}
	}
	for i, urls := range peers {
		if len(urls) > 0 {
			clusters[i] = root(urls[0])
		}
	}
	return clusters
}

// GuessedFiles returns the imported files that stay until a person releases them.
func GuessedFiles(ctx context.Context, r *repo.Repo) (ids []object.SnapshotID, _ error) {
	c, err := repo.BackupCatalog(ctx, r)
	if err != nil {
		return nil, err
	}
	a, err := ReadArchive(ctx, r, c)
	if err != nil {
		return nil, err
	}
	for _, f := range a.Files {
		if f.IsGuess() {
			ids = append(ids, f.Entry.ID)
		}
	}
	h, err := ReadHistory(ctx, r, c)
	for _, f := range h.Imports() {
		if h.IsUndated(f) {
			ids = append(ids, f.ID)
		}
	}
	return ids, err
}
