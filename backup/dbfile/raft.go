package dbfile

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"strconv"

	bolt "go.etcd.io/bbolt"
)

// Raft is what a db file says about the raft log that led to it, and about the members.
type Raft struct {
	// Index is that of the last log entry that the file includes: etcd's consistent index. Term is the
	// entry's; 0 before etcd 3.5.
	Index, Term uint64
	// ClusterVersion is the version on which all members agreed; empty in a young cluster.
	ClusterVersion string
	// StorageVersion is the schema's version; empty before etcd 3.6.
	StorageVersion string
	Members        []Member
	// Removed has the IDs of former members.
	Removed []uint64
}

// Member is a member in a db file.
type Member struct {
	ID         uint64   `json:"id"`
	Name       string   `json:"name"`
	PeerURLs   []string `json:"peerURLs"`
	ClientURLs []string `json:"clientURLs"`
	Learner    bool     `json:"isLearner"`
}

const storageVersionKey = "storageVersion"

// mostMembers bounds the members, former ones included. etcd never forgets a former one.
const mostMembers = 1 << 14

// Raft reads the raft index and the members.
func (f *File) Raft() (Raft, error) {
	var r Raft
	err := f.read("members", func() error {
		for name, visit := range map[string]func(k, v []byte) error{
			"meta": r.readMeta, "cluster": r.readCluster, "members": r.readMember,
			"members_removed": r.readRemoved,
		} {
			if err := f.tree.walkNamed(name, visit); err != nil {
				return err
			}
		}
		return nil
	})
	return r, err
}

func (r *Raft) readMeta(k, v []byte) error {
	switch string(k) {
	case "consistent_index", "term":
		if len(v) != 8 {
			return fmt.Errorf("%w: %s of %d bytes", ErrDamaged, k, len(v))
		}
		if string(k) == "term" {
			r.Term = binary.BigEndian.Uint64(v)
		} else {
			r.Index = binary.BigEndian.Uint64(v)
		}
	case storageVersionKey:
		r.StorageVersion = shortText(v)
	}
	return nil
}

func (r *Raft) readCluster(k, v []byte) error {
	if string(k) == "clusterVersion" {
		r.ClusterVersion = shortText(v)
	}
	return nil
}

// shortText returns a version; "" for what is too long to be one.
func shortText(v []byte) string {
	if len(v) > 32 {
		return ""
	}
	return string(v)
}

func (r *Raft) readMember(_, v []byte) error {
	var m Member
	if err := json.Unmarshal(v, &m); err != nil || len(r.Members) == mostMembers {
		return fmt.Errorf("%w: undecodable member", ErrDamaged)
	}
	r.Members = append(r.Members, m)
	return nil
}

func (r *Raft) readRemoved(k, _ []byte) error {
	id, err := strconv.ParseUint(string(k), 16, 64)
	if err != nil || len(r.Removed) == mostMembers {
		return fmt.Errorf("%w: undecodable former member", ErrDamaged)
	}
	r.Removed = append(r.Removed, id)
	return nil
}

// CopyCluster replaces the members and the versions in the db file at path by those of f. The encoding of
// everything else is the same from etcd 3.4 to 3.7.
func (f *File) CopyCluster(path string) error {
	return Update(path, func(tx *bolt.Tx) error {
		return f.read("members", func() error {
			for _, name := range []string{"members", "members_removed", "cluster"} {
				if tx.Bucket([]byte(name)) != nil {
					if err := tx.DeleteBucket([]byte(name)); err != nil {
						return err
					}
				}
				b, err := tx.CreateBucket([]byte(name))
				if err != nil {
					return err
				}
				if err := f.tree.walkNamed(name, b.Put); err != nil {
					return err
				}
			}
			return f.copyStorageVersion(tx.Bucket(metaBucket))
		})
	})
}

func (f *File) copyStorageVersion(meta *bolt.Bucket) error {
	if err := meta.Delete([]byte(storageVersionKey)); err != nil {
		return err
	}
	return f.tree.walkNamed("meta", func(k, v []byte) error {
		if string(k) != storageVersionKey {
			return nil
		}
		return meta.Put(k, v)
	})
}

// UpdateMembers replaces members of the db file at path by those with the same IDs.
func UpdateMembers(path string, members []Member) error {
	return Update(path, func(tx *bolt.Tx) error {
		b, err := tx.CreateBucketIfNotExists([]byte("members"))
		if err != nil {
			return err
		}
		for _, m := range members {
			value, err := json.Marshal(m)
			if err == nil {
				err = b.Put(strconv.AppendUint(nil, m.ID, 16), value)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}
