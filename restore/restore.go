package restore

import (
	"context"
	"os"

	"filippo.io/age"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/foreign"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/restore/datadir"
)

// Options say what to restore, and into which member of which cluster. They are named as in etcdutl.
type Options struct {
	// Repo and Point choose a restore point; the zero Point is the newest that can be reached. Alternatively,
	// File is a snapshot on this machine, in any format of docs/restore/files.md.
	Repo  *repo.Repo
	Point point.Point
	File  string
	// OpenFile, if set, returns File sealed. It is called once, after the other options were checked. The
	// caller closes the result after the restore.
	OpenFile func(context.Context) (*foreign.File, error)
	// SkipHashCheck accepts a File without etcd's SHA-256 trailer (a db file copied from a data directory),
	// or one that a program has opened for writing.
	SkipHashCheck bool
	// Standby is the directory of a standby to start from, if it holds the point's snapshot. Its owner is
	// trusted not to forge it.
	Standby string
	// StandbyCache is the Dir of a standby.Cache, which is tried before the store.
	StandbyCache string
	// MoveStandby lets the restore take the standby's database instead of copying it: see standby.Move.
	MoveStandby bool
	// Spare, if set, is filled by Try. Execute uses it up, if it holds the same restore point.
	Spare *Spare
	// Identities decrypt.
	Identities []age.Identity

	// DataDir is the directory to create; it must be missing or empty. WALDir is for a separate write-ahead
	// log; if it is empty, the log is inside DataDir.
	DataDir string
	WALDir  string
	// Name, InitialCluster and InitialAdvertisePeerURLs are the flags with which etcd will be started. By
	// default they, and the directories, are those of Etcd, and the members those of the backed-up cluster.
	// Without Etcd, the member is the only one of the backup that agrees with them.
	Name                     string
	InitialCluster           string
	InitialAdvertisePeerURLs []string
	// Single makes a cluster of this member alone.
	Single bool
	// Move, if set, returns the members of the backed-up cluster with their new names and URLs; nil if they
	// have not moved.
	Move func([]object.ClusterMember) ([]object.ClusterMember, error)
	// Clone keeps the new cluster from being recorded as a successor, so the repository refuses its backups.
	Clone bool
	// InitialClusterToken is random by default for a single member. For several it is derived from the
	// snapshot, the bump and the members, so that hosts that were restored from different inputs refuse each
	// other.
	InitialClusterToken string
	// BumpRevision is added to the snapshot's revision, and everything below is marked as compacted, so that
	// clients of the lost history notice. By default (nil) no known revision is repeated; 0 restores the
	// exact history.
	BumpRevision *int64
	// ConfirmStaleCaches, if set, is called before a Kubernetes database is restored without a bump. An error
	// aborts the restore.
	ConfirmStaleCaches func(ctx context.Context, warning string) error
	// Users decides about a point whose users are older than the cluster's were. By default, it is refused.
	Users point.UsersConsent
	// EndLeases end before etcd starts, and their keys are deleted. All members need the same.
	EndLeases datadir.Leases
	// Inspect may be nil.
	Inspect Inspector
	// Consent, if set, is called once Inspect has read the proved database, before the directory is in place.
	// An error aborts the restore.
	Consent func(context.Context) error
	// Served is a revision that the present cluster has reached. The repository may not know it, as that of a
	// clone. The default bump leads past it, unless it is implausible.
	Served revision.Revision
	// MarkCompacted is etcdutl's flag: a bump implies it, and it requires one.
	MarkCompacted bool
	// ServerVersion ("3.6") is the etcd that will run, if it is older than that of the backup.
	ServerVersion string
	// AllowSameClusterID accepts a cluster ID that the repository has seen. Surviving members of that cluster
	// would join.
	AllowSameClusterID bool

	// Owner is "user:group", "uid:gid" or "user". If it is empty or "auto", it is the user of Etcd if DataDir
	// is its data directory, else the owner of the previous directory, else the user of Etcd, else the owner
	// of the parent.
	Owner string
	// Etcd is the etcd of this machine that is meant; nil if there is none.
	Etcd *Etcd
	// Mode is that of the data directory; 0 means 0700, as in etcd.
	Mode os.FileMode
	// Progress is called with the completed bytes of a stage, from several goroutines. A total of 0 is
	// unknown.
	Progress point.Progress
	// CommonArgs are the flags for store, cluster and identity in the commands of the Result.
	CommonArgs []string
	// History decides whether the history is dropped. The zero value assumes etcd's default quota.
	History dbfile.HistoryPolicy

	step func(name string) // tests: called before each step that a crash can come before
}

func (o Options) beforeStep(step string) {
	if o.step != nil {
		o.step(step)
	}
}
