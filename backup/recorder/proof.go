package recorder

import (
	"context"
	"errors"
	"fmt"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/wait"
)

const (
	// proofTries is how often a member is asked for one proof: a follower can be behind the revision, or have
	// compacted it meanwhile.
	proofTries   = 5
	proofPause   = time.Second
	proofTimeout = 2 * time.Minute
	// proofAgain is the wait for a running compaction, which the next interval might meet again.
	proofAgain = time.Minute
)

// recordProofs asks for a member's HashKV at the interval, and when Prove was called.
func (s *session) recordProofs(ctx context.Context) {
	var tick, again <-chan time.Time
	if s.r.o.ProofEvery > 0 {
		t := time.NewTicker(s.r.o.ProofEvery)
		defer t.Stop()
		tick = t.C
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		case <-again:
		case <-s.r.prove:
		}
		switch err := s.recordProof(ctx); {
		case err == nil || ctx.Err() != nil:
		case errors.Is(err, probe.ErrCompacting):
			again = time.After(proofAgain)
		case errors.Is(err, errNoKeptHash):
			s.r.o.Log.Info("proof left to the next snapshot or compaction", "reason", err)
		default:
			s.r.o.Log.Warn("proof not taken", "error", err)
		}
	}
}

// recordProof asks a follower if there is one. A member applies no write while it hashes, because it holds
// the lock that a commit needs (server/v3 storage/mvcc/kvstore.go, hashByRev).
func (s *session) recordProof(ctx context.Context) (err error) {
	endpoint := s.m.Endpoint
	for _, v := range s.m.voters {
		if v.Leader != v.MemberID {
			endpoint = v.Endpoint
			break
		}
	}
	for try := range proofTries {
		if try > 0 {
			_ = wait.Sleep(ctx, proofPause)
		}
		if err = s.recordProofOf(ctx, endpoint); err == nil || ctx.Err() != nil {
			return err
		}
	}
	return err
}

func (s *session) recordProofOf(ctx context.Context, endpoint string) error {
	r := s.r
	r.mu.Lock()
	rev, keys, t := r.tail.have, r.tail.keys, r.known.timeline
	r.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, proofTimeout)
	defer cancel()
	var p changelog.Proof
	v, err := s.surveyIfLarge(ctx, endpoint)
	if v != nil {
		p, err = keptProof(v, t.Cluster, keys)
	} else if err == nil {
		p, err = s.freshProof(ctx, endpoint, t.Cluster, rev)
	}
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.known.timeline != t || !r.known.located {
		return nil
	}
	r.notes.add(changelog.Record{Kind: changelog.KindProof, Proof: p})
	r.update(func(st *Status) { st.Proof, st.ProofTime = p.Revision, p.Time })
	return nil
}

// freshProof has a member compute the hash of a revision.
func (s *session) freshProof(ctx context.Context, endpoint string, cluster object.ClusterID,
	rev object.Revision,
) (changelog.Proof, error) {
	resp, err := s.m.cli.HashKV(ctx, endpoint, int64(rev))
	if err != nil {
		return changelog.Proof{}, fmt.Errorf("ask %s for the hash of revision %d: %w", endpoint, rev, err)
	}
	compact := object.Revision(max(0, resp.CompactRevision))
	if id := object.ClusterID(resp.Header.ClusterId); id != cluster || resp.HashRevision != 0 &&
		object.Revision(resp.HashRevision) != rev || compact > rev {
		return changelog.Proof{}, fmt.Errorf(
			"%s returned the hash of revision %d of cluster %s, compacted at %d, not of %d of %s",
			endpoint, resp.HashRevision, id, compact, rev, cluster)
	}
	return changelog.Proof{
		Revision: rev, CompactRevision: compact, Hash: resp.Hash, MemberID: resp.Header.MemberId,
		Time: s.r.o.now(),
	}, nil
}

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
