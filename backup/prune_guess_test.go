package backup

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"etcd-steward/backup/foreign/crondir"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
)

// A cronFile is a snapshot that a job has written. Only a certain one has its date in its own name.
type cronFile struct {
	name      string
	written   time.Time
	revision  object.Revision
	peer      string
	isCertain bool
}

// randomFiles returns the files of two clusters, oldest first.
func randomFiles(rnd *rand.Rand, now time.Time) (files []cronFile) {
	collected := "export-" + now.Format(time.DateOnly)
	for i := range 14 {
		at := now.AddDate(0, 0, 9*(i-16)).Truncate(24 * time.Hour).Add(3 * time.Hour)
		names := []string{
			at.Format("etcd-2006-01-02-1504.db"), at.Format("2006/01/02/snapshot.db"), at.Format("etcd-02-Jan-2006.db"),
			at.Format("etcd-060102.db"), fmt.Sprintf("snapshot.db.%d", 20-i), fmt.Sprintf("%s/snapshot.db.%d", collected, i),
		}
		kind, cluster := rnd.IntN(len(names)), rnd.IntN(2)
		if i%7 == 3 { // a directory's date is a guess only if it has several files
			kind = len(names) - 1
		}
		files = append(files,
			cronFile{names[kind], at, object.Revision(10 + i + 1000*cluster), fmt.Sprint("https://m", cluster), kind < 3})
	}
	return files
}

// importFiles stores them as `--from-dir` does, after a copy has changed most modification times.
func (r *keepRig) importFiles(files []cronFile, rnd *rand.Rand) {
	dir, ctx, byName := r.TempDir(), r.Context(), map[string]cronFile{}
	for _, f := range files {
		path := filepath.Join(dir, f.name)
		copied := r.now.Add(-time.Duration(rnd.IntN(90)) * time.Minute)
		modified := []time.Time{f.written, r.now, copied}[rnd.IntN(3)]
		r.check(os.MkdirAll(filepath.Dir(path), 0o700))
		r.check(os.WriteFile(path, nil, 0o600))
		r.check(os.Chtimes(path, modified, modified))
		byName[f.name] = f
	}
	listed, err := crondir.List(ctx, dir)
	r.check(err)
	a := r.archiveOf(r.repo)
	for _, entry := range listed {
		f, date := byName[entry.Name], entry.Date(entry.Modified, r.now)
		m, data := repotest.NewManifest(a.TimelineFor(f.revision), f.revision, r.now)
		m.Source.Members = []object.ClusterMember{{Name: "m", PeerURLs: []string{f.peer}}}
		r.check(r.repo.PutData(ctx, m, repotest.Source(data)))
		facts := crondir.FileFacts{Name: f.name, Time: date.Time, Basis: date.Basis}
		r.check(a.NoteFile(ctx, timeline.NewArchivedFile(m, facts)))
		r.check(r.repo.PutManifest(ctx, m))
	}
}

func (r *keepRig) archiveOf(in *repo.Repo) *timeline.Archive {
	c, err := in.Catalog(r.Context())
	r.check(err)
	a, err := timeline.ReadArchive(r.Context(), in, c)
	r.check(err)
	return a
}

// TestGuessesDecideNothing: whatever the names, the modification times and the release of the import, files
// with guessed dates follow their revisions, stay until they are released, and displace no other file.
func TestGuessesDecideNothing(t *testing.T) {
	seed := lab.Seed(t)
	for round := range uint64(9) {
		t.Run(fmt.Sprint(round), func(t *testing.T) {
			r, rnd, ctx := newKeepRig(t), rand.New(rand.NewPCG(seed, round)), t.Context()
			r.days(2)
			files := randomFiles(rnd, r.now)
			r.importFiles(files, rnd)
			if round%2 == 1 { // as an earlier release has imported them
				r.check(r.repo.Store().Delete(ctx, "coordination/history/a2c417ed00000000-1.dates.json"))
			}
			o := r.options()
			o.Policy = retention.Policy{Monthly: 1200}
			switch round % 3 {
			case 1:
				o.Repo = repo.Through(r.repo, fullStore{r.repo.Store(), store.NoSpace})
			case 2:
				to, err := repo.Open(ctx, repotest.StoreOf(t), "main")
				r.check(err)
				o.Repo = to.Trusting(r.repo.Trust())
				_, err = Copy(ctx, CopyOptions{From: r.repo, To: o.Repo})
				r.check(err)
			}
			a := r.archiveOf(o.Repo)
			r.check(timeline.OrderFiles(ctx, o.Repo, a.Files))
			last := map[object.Revision]object.Revision{}
			for _, f := range a.Files {
				rev := f.Entry.Revision
				if rev < last[rev/1000] {
					t.Errorf("revision %d of %s follows revision %d", rev, f.Name, last[rev/1000])
				}
				last[rev/1000] = rev
			}

			var guessed []object.Revision
			newest := map[string]object.Revision{}
			for _, f := range files {
				if f.isCertain {
					newest[f.written.Format("2006-01")] = f.revision
				} else {
					guessed = append(guessed, f.revision)
				}
			}
			delete(newest, r.now.Format("2006-01")) // a backup is newer
			r.now = r.now.AddDate(0, 0, 31)
			r.wantFiles(o, slices.AppendSeq(slices.Clone(guessed), maps.Values(newest)))
			released := a.Files[slices.IndexFunc(a.Files, timeline.ArchivedFile.IsGuess)].Entry
			if round%3 != 1 {
				r.check(retention.NoteRelease(ctx, o.Repo.Documents(), released.ID, r.now))
				guessed = slices.DeleteFunc(guessed,
					func(rev object.Revision) bool { return rev == released.Revision })
				r.wantFiles(o, slices.AppendSeq(guessed, maps.Values(newest)))
			}
		})
	}
}

// wantFiles prunes, and compares the revisions of the remaining files.
func (r *keepRig) wantFiles(o PruneOptions, want []object.Revision) {
	r.Helper()
	_, err := Prune(r.Context(), o)
	r.check(err)
	var got []object.Revision
	for _, f := range r.archiveOf(o.Repo).Files {
		got = append(got, f.Entry.Revision)
	}
	slices.Sort(got)
	if slices.Sort(want); !slices.Equal(got, want) {
		r.Errorf("files of the revisions %v, want %v", got, want)
	}
}
