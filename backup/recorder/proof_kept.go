package recorder

import (
	"context"
	"errors"
	"fmt"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/probe"
)

// errNoKeptHash is no fault: verifications and a standby still have the hashes of the snapshots.
var errNoKeptHash = errors.New("no usable hash of a compaction, and a new hash would delay writes")

// surveyIfLarge returns a view with the voters' kept hashes, or nil if endpoint can be asked for a new one.
func (s *session) surveyIfLarge(ctx context.Context, endpoint string) (*probe.View, error) {
	ask, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	st, err := s.m.cli.Status(ask, endpoint)
	if err == nil && (&probe.Answer{DBInUse: st.DbSizeInUse}).HashesQuickly() {
		return nil, nil
	}
	access := s.r.o.Cluster.Access
	access.Endpoints = nil
	for _, v := range s.m.voters {
		access.Endpoints = append(access.Endpoints, v.Endpoint)
	}
	v, err := probe.Look(ctx, access,
		probe.Options{Harmless: true, Metrics: true, GivenOnly: true, Unkept: s.r.unkept})
	if err != nil {
		return nil, err
	}
	if v.Unkept > 0 {
		s.r.unkept = v.Unkept
	}
	if v.Kept {
		return v, nil
	}
	for _, a := range v.Answers {
		if a.Endpoint == endpoint && a.Err != nil { // so its size is unknown
			return nil, fmt.Errorf("ask %s for its status: %w", endpoint, a.Err)
		}
	}
	return nil, nil
}

// keptProof returns the hash that the members of a cluster agree on.
func keptProof(v *probe.View, cluster object.ClusterID, keys keySpan) (p changelog.Proof, err error) {
	var found *probe.Hash
	why := errors.New("no member of this cluster answered")
	for _, a := range v.Answers {
		switch {
		case object.ClusterID(a.ClusterID) != cluster:
		case a.Hash == nil:
			if a.HashErr != nil && !errors.Is(why, probe.ErrCompacting) {
				why = a.HashErr
			}
		case found == nil:
			found, p.MemberID = a.Hash, a.MemberID
		case *found != *a.Hash:
			return p, fmt.Errorf("members have different hashes of revision %d", found.Revision)
		}
	}
	if found == nil {
		return p, fmt.Errorf("%w: %w", errNoKeptHash, why)
	}
	p.Revision, p.CompactRevision = object.Revision(found.Revision), object.Revision(max(0, found.Compact))
	p.Hash, p.Time = found.Sum, v.HashedAt
	if p.Revision < keys.from || p.Revision > keys.to {
		return p, fmt.Errorf("%w: no recorded key is known to exist at revision %d", errNoKeptHash, p.Revision)
	}
	return p, nil
}

// A keySpan is a range of revisions at each of which some key exists. The hash of a compaction that left no
// key cannot be reproduced (see dbfile.File.HashKV), and as a proof it would make restores fail. Asking etcd
// whether there is a key would walk its whole index.
type keySpan struct{ from, to object.Revision }

// addEvent also returns how the event changes the number of keys.
func (k *keySpan) addEvent(ev revision.Record) (growth int64) {
	kv, err := revision.ParseKeyValue(ev.Value)
	if ev.Tombstone || err != nil {
		return -1
	}
	if created := object.Revision(kv.CreateRevision); created < k.from || created > k.to+1 {
		k.from = created
	}
	k.to = ev.Revision
	if kv.Version == 1 {
		return 1
	}
	return 0
}
