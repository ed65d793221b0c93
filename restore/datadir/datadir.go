// Package datadir finishes an etcd data directory around a db file that is in place: membership, the revision
// bump, the write-ahead log and the raft snapshot. The result equals that of `etcdutl snapshot restore`,
// against which it is tested, except for the traps that [Report] lists. It opens the file once instead of
// three or four times. Nothing is durable before [Sync].
//
// [Boot] restores with stock etcdutl and starts etcd on the result, to prove that a backup does not need this
// program.
package datadir

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/storage/schema"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/revision"
)

// MaxRevision is the highest revision that a bump may lead to: half of etcd's range, so that later restores
// have room.
const MaxRevision revision.Revision = 1 << 62

// Config says how to finish a data directory.
type Config struct {
	// Dir is the data directory under construction. It has the checked file DBPath(Dir), without etcd's
	// 32-byte trailer.
	Dir string
	// WALDir is for a separate write-ahead log and must not exist. If it is empty, the log is in Dir.
	WALDir string
	Bootstrap
	// Bump is added to the newest revision, and everything up to the result is marked as compacted, so that
	// clients that watch the lost history must read again. 0 leaves the history unchanged.
	Bump int64
	// ServerVersion is the minor version ("3.6") of the etcd that will run, if it is older than the one that
	// wrote the file: everything that it would refuse is removed.
	ServerVersion string
	// AllowKnownMembers accepts a new member with the ID of one in the file, instead of [ErrKnownMember].
	AllowKnownMembers bool
	// EndLeases are revoked in the revision after the bump, which deletes their keys.
	EndLeases Leases
	// Step, unless nil, is called before each step.
	Step func(name string)
}

// Report describes the result of [Build].
type Report struct {
	Cluster *Cluster `json:"-"`
	// Revision and CompactRevision are those before the bump, NewRevision is the one after it.
	Revision        revision.Revision `json:"revision"`
	CompactRevision revision.Revision `json:"compact_revision"`
	NewRevision     revision.Revision `json:"new_revision"`
	AuthEnabled     bool              `json:"auth_enabled"`
	StorageVersion  string            `json:"storage_version,omitempty"`
	// Cleared lists what was removed from the file, Kept what remains and needs a decision. Each is one line.
	Cleared []string `json:"cleared,omitempty"`
	Kept    []string `json:"kept,omitempty"`
}

// The errors of [Build] that callers distinguish.
var (
	// ErrKnownMember means that a new member has the ID of one in the file, since token and URLs are those of
	// the old cluster. Its surviving members could join the restored one and diverge unnoticed.
	ErrKnownMember = errors.New("the new cluster would have a member of the old one")
	// ErrNewer means that the file was written by an etcd that is newer than this program supports.
	ErrNewer = errors.New("written by a newer etcd than this program supports")
	// ErrRevision means that the bump leads beyond [MaxRevision].
	ErrRevision = errors.New("the bumped revision is out of range")
)

// DBPath returns the path of the db file in a data directory.
func DBPath(dir string) string { return filepath.Join(dir, "member", "snap", "db") }

// WALPath returns the path of the write-ahead log in a data directory, unless it is separate.
func WALPath(dir string) string { return filepath.Join(dir, "member", "wal") }

// Build finishes the directory. After an error the directory is useless.
func Build(c Config) (Report, error) {
	cluster, err := c.Predict()
	if err != nil {
		return Report{}, err
	}
	db := DBPath(c.Dir)
	var info dbfile.Info
	ending := revocation{Leases: c.EndLeases}
	if err := dbfile.Read(db, func(f *dbfile.File) (err error) {
		if info, err = f.Summary(); err != nil {
			return err
		}
		return ending.read(f, info.Revision)
	}); err != nil {
		return Report{}, err
	}
	r := Report{
		Cluster: cluster, Revision: info.Revision, CompactRevision: info.CompactRevision,
		NewRevision: info.Revision + revision.Revision(c.Bump), AuthEnabled: info.AuthEnabled,
		StorageVersion: info.StorageVersion,
	}
	if r.NewRevision < r.Revision || r.NewRevision > MaxRevision && c.Bump > 0 {
		return r, fmt.Errorf("%w: a bump of %d from revision %d", ErrRevision, c.Bump, r.Revision)
	}
	c.beforeStep("edit")
	if err := dbfile.Update(db, func(tx *bbolt.Tx) error {
		return errors.Join(c.editAll(tx, &r), ending.apply(tx, &r))
	}); err != nil {
		return r, err
	}
	c.beforeStep("log")
	walDir := c.WALDir
	if walDir == "" {
		walDir = WALPath(c.Dir)
	}
	if err := writeLog(cluster, walDir, filepath.Dir(db)); err != nil {
		return r, fmt.Errorf("write the raft log of %s: %w", c.Dir, err)
	}
	return r, nil
}

func (c Config) beforeStep(name string) {
	if c.Step != nil {
		c.Step(name)
	}
}

// editAll makes all changes to the file, in one transaction.
func (c Config) editAll(tx *bbolt.Tx, r *Report) error {
	if err := c.clearTraps(tx, r); err != nil {
		return err
	}
	if !c.AllowKnownMembers {
		if err := refuseKnown(tx, r.Cluster); err != nil {
			return err
		}
	}
	if err := replaceMembers(tx, r.Cluster); err != nil {
		return err
	}
	if c.Bump > 0 {
		if err := dbfile.Bump(tx, r.NewRevision); err != nil {
			return err
		}
	}
	return setConsistentIndex(tx, commitIndex(r.Cluster), firstTerm)
}

// Sync makes a directory and everything below it durable.
func Sync(dir string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	err = fs.WalkDir(root.FS(), ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		f, err := root.Open(name)
		if err != nil {
			return err
		}
		return errors.Join(f.Sync(), f.Close())
	})
	if err := errors.Join(err, root.Close()); err != nil {
		return fmt.Errorf("sync %s: %w", dir, err)
	}
	return nil
}

// The buckets and keys of etcd's schema that a restore reads or writes.
var (
	keyBucket     = schema.Key.Name()
	metaBucket    = schema.Meta.Name()
	alarmBucket   = schema.Alarm.Name()
	clusterBucket = schema.Cluster.Name()
	memberBucket  = schema.Members.Name()
	removedBucket = schema.MembersRemoved.Name()

	scheduledCompactKey = schema.ScheduledCompactKeyName
	storageVersionKey   = schema.MetaStorageVersionName
	clusterVersionKey   = schema.ClusterClusterVersionKeyName
	downgradeKey        = schema.ClusterDowngradeKeyName
)

// refuseKnown returns [ErrKnownMember] if the file's member table has one of the new IDs.
func refuseKnown(tx *bbolt.Tx, c *Cluster) error {
	b := tx.Bucket(memberBucket)
	if b == nil {
		return nil
	}
	for _, m := range c.Members {
		if b.Get(schema.BackendMemberKey(types.ID(m.ID))) != nil {
			return fmt.Errorf("%w: %s (%s)", ErrKnownMember, m.ID, m.Name)
		}
	}
	return nil
}

// replaceMembers replaces all members by those of the new cluster, as voters.
func replaceMembers(tx *bbolt.Tx, c *Cluster) error {
	for _, name := range [][]byte{memberBucket, removedBucket} {
		if tx.Bucket(name) != nil {
			if err := tx.DeleteBucket(name); err != nil {
				return err
			}
		}
		if _, err := tx.CreateBucket(name); err != nil {
			return err
		}
	}
	if _, err := tx.CreateBucketIfNotExists(clusterBucket); err != nil {
		return err
	}
	for _, m := range c.raft.Members() {
		value, err := json.Marshal(m)
		if err != nil {
			return err
		}
		if err := tx.Bucket(memberBucket).Put(schema.BackendMemberKey(m.ID), value); err != nil {
			return err
		}
	}
	return nil
}

// setConsistentIndex tells etcd that the file includes the raft log up to that index: all that writeLog
// writes.
func setConsistentIndex(tx *bbolt.Tx, index, term uint64) error {
	meta := tx.Bucket(metaBucket)
	if err := meta.Put(schema.MetaConsistentIndexKeyName,
		binary.BigEndian.AppendUint64(nil, index)); err != nil {
		return err
	}
	return meta.Put(schema.MetaTermKeyName, binary.BigEndian.AppendUint64(nil, term))
}
