package planner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/planstore"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/store"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/rootdir"
	"etcd-steward/restore/cluster"
)

// localStores, in the state directory, has a numbered directory for each restore without a store.
const localStores = "restores"

// A LocalStore stands in for the store during one restore. It has the imported file, the plan, and the new
// cluster's first backup. Each restore gets its own, since two files need not be of one cluster.
type LocalStore struct {
	Dir string
	// Served is the revision at which the previous such restore began.
	Served revision.Revision

	lock *os.File
}

// LocalDir returns the directory of a store's URL if that is a [LocalStore]; otherwise "".
func LocalDir(stateDir, store string) string {
	u, err := url.Parse(store)
	if err != nil || u.Scheme != "file" {
		return ""
	}
	if dir := filepath.Clean(u.Path); filepath.Dir(dir) == filepath.Join(stateDir, localStores) {
		return dir
	}
	return ""
}

// StoreURL returns the URL of the store in a directory.
func StoreURL(dir string) string { return (&url.URL{Scheme: "file", Path: dir}).String() }

// LastLocalStore returns the directory of the newest [LocalStore]; "" if there is none.
func LastLocalStore(stateDir string) string {
	if last := lastLocalNumber(stateDir); last > 0 {
		return localPath(stateDir, last)
	}
	return ""
}

func localPath(stateDir string, number int) string {
	return filepath.Join(stateDir, localStores, strconv.Itoa(number))
}

func lastLocalNumber(stateDir string) (last int) {
	names, _ := rootdir.Names(filepath.Join(stateDir, localStores)) // most machines have none
	for _, name := range names {
		if number, err := strconv.Atoi(name); err == nil {
			last = max(last, number)
		}
	}
	return last
}

// NewLocalStore refuses while the previous restore is unfinished. The caller must close the result.
func (n *Node) NewLocalStore(ctx context.Context) (_ *LocalStore, err error) {
	parent, err := rootdir.MakeState(filepath.Join(n.StateDir, localStores))
	if err != nil {
		return nil, fail.Hint(err, "run it as root, or choose another directory with --state-dir")
	}
	l := new(LocalStore)
	if l.lock, err = os.Open(parent); err != nil {
		return nil, err
	}
	if err = unix.Flock(int(l.lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		err = fail.Refused(fmt.Errorf("another restore is running on this machine: %w", err), n.Hints.Status)
	} else if l.Served, err = n.settleLastLocal(ctx); err == nil {
		l.Dir = localPath(n.StateDir, lastLocalNumber(n.StateDir)+1)
		err = os.Mkdir(l.Dir, 0o700)
	}
	if err != nil {
		return nil, errors.Join(err, l.lock.Close())
	}
	return l, nil
}

// Close removes the directory unless a plan was opened in it. It then has only a copy of the file.
func (l *LocalStore) Close(opened bool) (err error) {
	if !opened {
		err = os.RemoveAll(l.Dir)
	}
	return errors.Join(err, l.lock.Close())
}

// settleLastLocal removes what a command left that was killed before it had a plan. It returns the revision
// at which the last plan's cluster began.
func (n *Node) settleLastLocal(ctx context.Context) (revision.Revision, error) {
	dir := LastLocalStore(n.StateDir)
	if dir == "" {
		return 0, n.refuseKept("")
	}
	plans, current, err := LocalPlans(ctx, n.StateDir, dir, n.Note)
	switch {
	case err != nil:
		return 0, fail.Hint(fmt.Errorf("read the previous restore: %w", err),
			hint.F("if it has ended: %s", hint.MoveAside(dir)))
	case current.ID == "":
		if err := os.RemoveAll(dir); err != nil {
			return 0, err
		}
		return n.settleLastLocal(ctx)
	case current.Open:
		err := n.RefuseOpenPlan(ctx, plans)
		return 0, fail.Hint(err, hint.F("%s; if neither works: {steward plan close %s --store %s --force REASON}",
			fail.AdviceOf(err), current.ID, dir))
	}
	p, err := plans.Load(ctx, current.ID)
	if err != nil {
		return 0, err
	}
	b, err := cluster.BasisOf(p)
	return b.NewRevision, cmp.Or(err, n.refuseKept(p.ID))
}

// refuseKept refuses in the middle of a restore whose store only a flag has named.
func (n *Node) refuseKept(ended string) error {
	if kept, _, none := n.Kept(""); none == nil && kept.Plan.ID != ended {
		return fail.Refused(fmt.Errorf("plan %s is unfinished on this machine", kept.Plan.ID),
			hint.F("add its --store to {steward restore run} or {steward restore rollback}; if that store is lost, add --offline"))
	}
	return nil
}

// refuseOpenLocal refuses if a store was configured in the middle of a restore without one.
func (n *Node) refuseOpenLocal(ctx context.Context) error {
	dir := LastLocalStore(n.StateDir)
	if dir == "" {
		return nil
	}
	if _, current, _ := LocalPlans(ctx, n.StateDir, dir, n.Note); !current.Open {
		return nil // its damage must not stop this restore
	}
	return fail.Refused(errors.New("a restore from a file is in progress"),
		hint.F("resume it: {steward restore run --store %s}; undo it: {steward restore rollback --store %[1]s}", dir))
}

// LocalPlans opens the plans in a directory that stands in for a store.
func LocalPlans(ctx context.Context, stateDir, dir string, say func(string, ...any),
) (*planstore.Store, planstore.Current, error) {
	st, err := store.Open(ctx, store.Config{URL: StoreURL(dir)})
	if err != nil {
		return nil, planstore.Current{}, err
	}
	names, err := repo.Clusters(ctx, st)
	if err != nil || len(names) == 0 {
		return nil, planstore.Current{}, err
	}
	r, err := repo.Open(ctx, st, names[0])
	if err != nil {
		return nil, planstore.Current{}, err
	}
	plans := planstore.Open(r, stateDir, say)
	current, err := plans.Current(ctx)
	return plans, current, err
}

// A File was imported as the restore point. Nothing tells what became of its cluster afterwards.
type File struct {
	Name string
	// Time is zero if unknown.
	Time time.Time
	// Origin says who vouches for it.
	Origin string
	// Served is a revision that clients may have seen, although the repository does not know it.
	Served revision.Revision
}

// String describes the file for people.
func (f *File) String() string {
	if f.Time.IsZero() {
		return f.Name + ", " + f.Origin
	}
	return f.Name + " of " + dated(f.Time) + ", " + f.Origin
}

// relateFile completes the old cluster from this machine's data: a file has no cluster ID, and lacks the
// members that joined later.
func (r *Restoration) relateFile() {
	e, err := r.site.Machine.Etcd(r.site.Etcd)
	if err != nil {
		return
	}
	// Credentials go to these URLs, and nobody vouches for those in the file.
	r.basis.Members[0].ClientURLs = e.URLs("advertise-client-urls")
	listsOwn := slices.ContainsFunc(r.basis.Old, func(m cluster.Member) bool {
		// After a change of address, this machine's own data has the earlier one too.
		isStored := slices.ContainsFunc(r.present.stored, func(own dbfile.Member) bool {
			return own.Name == r.basis.Members[0].Name && overlap(m.PeerURLs, own.PeerURLs)
		})
		return isStored || isPlanned(cluster.Basis{Members: r.basis.Members[:1]}, m.Name, m.PeerURLs)
	})
	if id, err := r.site.Machine.Whose(e); err == nil {
		r.basis.OldClusterID = object.ClusterID(id.Cluster)
		r.point.OldClusterID = r.basis.OldClusterID
	}
	if !listsOwn && !r.basis.Moved && len(r.basis.Old) > 0 {
		r.warn("THE FILE IS OF OTHER MACHINES: it does not list this member")
	}
	for name, peers := range e.InitialCluster() { // early etcd 3.5 has no names for members that joined
		for i, m := range r.basis.Old {
			if m.Name == "" && overlap(m.PeerURLs, peers) {
				r.basis.Old[i].Name = name
			}
		}
	}
	for _, m := range r.present.stored {
		if m.Name != e.Member() {
			r.basis.AddOld(m.Name, m.PeerURLs, m.ClientURLs)
		}
	}
}
