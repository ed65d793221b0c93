package planner

import (
	"slices"
	"time"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/restore/cluster"
)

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
