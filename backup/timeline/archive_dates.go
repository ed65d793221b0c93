package timeline

import (
	"cmp"
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/foreign/crondir"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
)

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

// OrderFiles is object.OrderFiles for imported files. A file does not name its cluster, so those that are linked
// by the peer URLs of their members count as one. It reads their manifests only if the order is in doubt.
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
