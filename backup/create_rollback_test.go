package backup

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	bolt "go.etcd.io/bbolt"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/integration/lab"
)

// image returns a copy of etcd's disk. Going back to it does not lower the raft term.
func (r *breakRig) image() string {
	dir := r.TempDir() + "/image"
	r.etcd.Stop(0)
	r.check(os.CopyFS(dir, os.DirFS(r.etcd.DataDir(0))))
	r.etcd.Restart(r.T, 0)
	r.etcd.WaitHealthy(r.T)
	return dir
}

// recorded is write, with a recorder that runs only meanwhile.
func (r *breakRig) recorded(value string, n int) object.Revision {
	rec := r.record(r.o.Host)
	last := r.write(value, n)
	r.check(errors.Join(rec.Wait(r.Context(), last), rec.Stop()))
	return last
}

// editRecords restarts etcd after a change to the records in its database.
func (r *breakRig) editRecords(edit func(*bolt.Bucket) error) {
	r.etcd.Stop(0)
	db, err := bolt.Open(filepath.Join(r.etcd.DataDir(0), "member/snap/db"), 0o600, nil)
	r.check(err)
	r.check(db.Update(func(tx *bolt.Tx) error { return edit(tx.Bucket([]byte("key"))) }))
	r.check(db.Close())
	r.etcd.Restart(r.T, 0)
	r.etcd.WaitHealthy(r.T)
}

// TestOtherHistory: whether a recorder or a snapshot meets another history first, it is a break, and the
// default stays what was backed up last.
func TestOtherHistory(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(*breakRig, object.Timeline){
		"rolled back past a snapshot": func(r *breakRig, _ object.Timeline) {
			r.recorded("common", 1)
			image := r.image()
			r.write("last", 2)
			create(r.T, r.o)
			r.swapData(image)
			r.write("new", 9)
		},
		"rolled back past the log, not past its mark": func(r *breakRig, line object.Timeline) {
			r.recorded("common", 1)
			image, docs := r.image(), r.o.Repo.Documents()
			mark, err := docs.Read(r.Context(), coord.RecordedKey(line))
			r.check(err)
			r.recorded("last", 2)
			_, err = docs.Write(r.Context(), coord.RecordedKey(line), mark, store.PutOptions{})
			r.check(err)
			r.swapData(image)
			r.write("new", 9)
		},
		"rolled back and compacted": func(r *breakRig, _ object.Timeline) {
			image := r.image()
			last := r.recorded("last", 2)
			r.swapData(image)
			r.write("new", 9)
			r.compact(last + 1)
		},
		"rolled back, and the last change is repeated": func(r *breakRig, _ object.Timeline) {
			image, rec := r.image(), r.record(r.o.Host)
			r.write("first", 0)
			r.check(errors.Join(rec.Wait(r.Context(), r.write("last", 0)), rec.Stop()))
			r.swapData(image)
			r.write("second", 0)
			r.write("last", 0)
		},
		"bumped": func(r *breakRig, _ object.Timeline) {
			bump := revision.Record{Revision: r.recorded("last", 2) + 1000}
			r.editRecords(func(b *bolt.Bucket) error { return b.Put(bump.AppendKey(nil), []byte{}) })
			r.compact(bump.Revision)
		},
		"a key is lost": func(r *breakRig, _ object.Timeline) {
			r.compact(r.recorded("last", 2) - 1)
			lost := revision.Record{Revision: 3}
			r.editRecords(func(b *bolt.Bucket) error { return b.Delete(lost.AppendKey(nil)) })
		},
	} {
		for _, first := range []string{"recorder", "snapshot"} {
			t.Run(name+"/"+first, func(t *testing.T) {
				r := newBreakRig(t)
				r.write("old", 5)
				lose(r, create(t, r.o).Timeline)
				if first == "recorder" {
					rec := r.record(r.o.Host)
					lab.Eventually(t, time.Minute, "a segment", func() error {
						r.write("new", 0)
						if rec.Status().Segments == 0 {
							return errors.New("none")
						}
						return nil
					})
					r.check(rec.Stop())
				}
				r.write("new", 0)
				create(t, r.o)
				r.want(1, "last")
			})
		}
	}
}

// overwrite leaves nothing that could be compared with the last backup.
func (r *breakRig) overwrite(value string) {
	r.write(value, 0)
	r.compact(r.write(value, 0))
}

// kept returns the revisions of the backups that a prune to the last two would keep after some days.
func (r *breakRig) kept(days int) (revs []object.Revision) {
	res, err := Prune(r.Context(), PruneOptions{
		Repo: r.o.Repo, Policy: retention.Policy{Last: 2}, AllowUnverified: "test", AllowLarge: true,
		Host: "h", Now: func() time.Time { return time.Now().AddDate(0, 0, days) },
	})
	r.check(err)
	for _, f := range res.Keep {
		revs = append(revs, f.Revision)
	}
	slices.Sort(revs)
	return revs
}

// TestCannotTell: the new snapshots are the default, and the last point before the first stays for 30 days.
func TestCannotTell(t *testing.T) {
	r := newBreakRig(t)
	now := time.Now().Truncate(time.Second) // all within this second, so that no week ends in between
	r.o.Now = func() time.Time { now = now.Add(time.Millisecond); return now }
	r.write("old", 0)
	create(t, r.o)
	last := r.recorded("last", 0)
	for range 4 {
		r.overwrite("new")
		create(t, r.o)
	}
	r.want(0, "new")
	if got := fmt.Sprint(r.kept(29)); got != "[2 9 11]" {
		t.Fatalf("after 29 days, the backups of revisions %s are left", got)
	}
	if got := valueAt(t, r.o.Repo, r.id, point.Point{Revision: last}); got != "last" {
		t.Errorf("the last point before the doubt has %q", got)
	}
	if got := fmt.Sprint(r.kept(31)); got != "[9 11]" {
		t.Errorf("after 31 days, the backups of revisions %s are left", got)
	}
}

func (r *breakRig) save() string {
	stream, err := r.etcd.Client(r.T).SnapshotWithVersion(r.Context())
	r.check(err)
	content, err := io.ReadAll(stream.Snapshot)
	file := r.TempDir() + "/snapshot.db"
	r.check(errors.Join(err, stream.Snapshot.Close(), os.WriteFile(file, content, 0o600)))
	return file
}

func (r *breakRig) importFile(file string, adopt bool) {
	_, err := Import(r.Context(), ImportOptions{
		Repo: r.o.Repo, File: file, Recipients: r.o.Spool.Recipients, Scratch: r.TempDir(), Adopt: adopt,
	})
	r.check(err)
}

// TestImportsCount: a job that imports files has its newest as the default, and is pruned.
func TestImportsCount(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		streamed, compacts bool
		days               int
		kept               string
	}{
		"proven":   {streamed: true, days: 1, kept: "[5 6]"},
		"unproven": {streamed: true, compacts: true, days: 31, kept: "[2 11 14]"},
		"alone":    {days: 1, kept: "[5 6]"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newBreakRig(t)
			r.write("first", 0)
			older := r.save()
			if c.streamed {
				create(t, r.o)
			}
			for _, value := range []string{"a", "b", "c", "last"} {
				r.write(value, 0)
				if c.compacts {
					r.overwrite(value)
				}
				r.importFile(r.save(), false)
				r.want(0, value)
			}
			if got := fmt.Sprint(r.kept(c.days)); got != c.kept {
				t.Errorf("the backups of revisions %s are left, want %s", got, c.kept)
			}
			r.importFile(older, false)
			r.swapData("")
			r.write("different", 30)
			r.importFile(r.save(), false)
			r.want(0, "last")
			foreign := *r
			foreign.etcd = lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
			foreign.write("foreign", 30)
			r.importFile(foreign.save(), true)
			if c.streamed {
				r.want(0, "last")
			} else {
				r.want(0, "foreign")
			}
		})
	}
}

// TestImportBesideLog: a file that cannot be compared does not displace a running change log.
func TestImportBesideLog(t *testing.T) {
	r := newBreakRig(t)
	r.write("old", 0)
	create(t, r.o)
	r.recorded("recorded", 0)
	r.overwrite("file")
	r.importFile(r.save(), false)
	r.want(0, "recorded")
}

// TestImportBeforeLoss: an imported file that is the default protects like any backup. An etcd that
// contradicts it is a break, and neither its snapshots nor its own imports displace the file.
func TestImportBeforeLoss(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		streamed bool
		regrown  int
	}{
		"wiped":                     {},
		"wiped and grown past":      {regrown: 30},
		"wiped, with an old backup": {streamed: true},
	} {
		t.Run(name, func(t *testing.T) {
			r := newBreakRig(t)
			r.write("first", 3)
			if c.streamed {
				create(t, r.o)
			}
			r.overwrite("between")
			last := r.write("file", 8)
			r.importFile(r.save(), false)
			r.swapData("")
			for range 2 {
				r.write("new", c.regrown)
				create(t, r.o)
				r.want(1, "file")
			}
			r.write("newer", 30)
			r.overwrite("newer")
			r.importFile(r.save(), false)
			r.want(1, "file")
			r.o.Adopt = true
			create(t, r.o)
			r.want(0, "newer")
			r.wantHeld(last)
		})
	}
}

// TestImportsAfterLoss: a job that only imports files has seen proof of a loss. Its later files, which can no
// longer be compared, must not become the default before a person has decided.
func TestImportsAfterLoss(t *testing.T) {
	t.Parallel()
	for name, regrown := range map[string]int{"below the backup": 1, "grown past": 30} {
		t.Run(name, func(t *testing.T) {
			r := newBreakRig(t)
			unchecked := func() string {
				c, err := r.o.Repo.Catalog(r.Context())
				r.check(err)
				h, err := timeline.ReadHistory(r.Context(), r.o.Repo, c)
				r.check(err)
				return h.Unchecked()
			}
			r.write("first", 0)
			older := r.save()
			r.write("file", 8)
			r.importFile(r.save(), false)
			r.importFile(older, false)
			if why := unchecked(); why != "" {
				t.Errorf("an older file of the same history raises a doubt: %s", why)
			}
			r.swapData("")
			r.write("wiped", regrown)
			r.importFile(r.save(), false)
			for range 2 {
				if r.want(0, "file"); unchecked() == "" {
					t.Error("nothing says that etcd has lost its data")
				}
				r.write("wiped", 30)
				r.overwrite("wiped")
				r.importFile(r.save(), false)
			}
			r.importFile(r.save(), true)
			r.overwrite("accepted")
			r.importFile(r.save(), false)
			if r.want(0, "accepted"); unchecked() != "" {
				t.Errorf("the doubt outlasts the decision: %s", unchecked())
			}
		})
	}
}

// TestImportAheadOfTimeline: a cluster that continues its own timeline is no break because of a file that
// could not be compared with that timeline. The file stays, since it may have lost writes.
func TestImportAheadOfTimeline(t *testing.T) {
	r := newBreakRig(t)
	r.write("first", 0)
	create(t, r.o)
	image := r.image()
	r.overwrite("between")
	last := r.write("file", 8)
	r.importFile(r.save(), false)
	r.swapData(image)
	for range 2 {
		r.write("new", 0)
		create(t, r.o)
	}
	r.want(0, "new")
	r.wantHeld(last)
}

// wantHeld checks that a prune after 29 days keeps the backup of a revision.
func (r *breakRig) wantHeld(last object.Revision) {
	r.Helper()
	kept := r.kept(29)
	if !slices.Contains(kept, last) {
		r.Errorf("the backups of revisions %v are left, but not that of %d", kept, last)
	}
}

// TestBackupAfterImports: the cluster of an imported file continues it, and another cluster ignores it.
func TestBackupAfterImports(t *testing.T) {
	t.Parallel()
	for name, next := range map[string]func(*breakRig){
		"the same cluster": func(*breakRig) {},
		"compacted":        func(r *breakRig) { r.overwrite("between") },
		"another cluster": func(r *breakRig) {
			r.etcd = lab.StartEtcd(r.T, lab.EtcdOptions{UnsafeNoFsync: true})
			r.o.Cluster, r.o.Adopt = createOptions(r.T, r.o.Repo.Store(), r.etcd).Cluster, true
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newBreakRig(t)
			r.write("file", 8)
			r.importFile(r.save(), false)
			next(r)
			r.write("live", 0)
			create(t, r.o)
			r.want(0, "live")
		})
	}
}
