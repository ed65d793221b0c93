package recorder

import (
	"context"
	"errors"
	"fmt"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/repo/object"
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
