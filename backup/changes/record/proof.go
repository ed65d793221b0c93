package record

import (
	"context"
	"fmt"
	"time"

	"etcd-steward/backup/changes"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/wait"
)

const (
	// proofTries is how often a member is asked for one proof: a follower can be behind the revision, or have
	// compacted it meanwhile.
	proofTries = 5
	proofPause = time.Second
	// proofTimeout bounds one HashKV: a member hashes about 3 GB a second.
	proofTimeout = 2 * time.Minute
)

// recordProofs asks for a member's HashKV at the interval, and when Prove was called.
func (s *session) recordProofs(ctx context.Context) {
	var tick <-chan time.Time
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
		case <-s.r.prove:
		}
		if err := s.recordProof(ctx); err != nil && ctx.Err() == nil {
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
	rev, t := r.tail.have, r.known.timeline
	r.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, proofTimeout)
	defer cancel()
	resp, err := s.m.cli.HashKV(ctx, endpoint, int64(rev))
	if err != nil {
		return fmt.Errorf("ask %s for the hash of revision %d: %w", endpoint, rev, err)
	}
	compact := object.Revision(max(0, resp.CompactRevision))
	if id := object.ClusterID(resp.Header.ClusterId); id != t.Cluster || resp.HashRevision != 0 &&
		object.Revision(resp.HashRevision) != rev || compact > rev {
		return fmt.Errorf(
			"%s returned the hash of revision %d of cluster %s, compacted at %d, not of %d of %s",
			endpoint, resp.HashRevision, id, compact, rev, t.Cluster)
	}
	now := r.o.now()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.known.timeline != t || !r.known.located {
		return nil
	}
	r.notes.add(changes.Record{Kind: changes.KindProof, Proof: changes.Proof{
		Revision: rev, CompactRevision: compact, Hash: resp.Hash, MemberID: resp.Header.MemberId, Time: now,
	}})
	r.update(func(st *Status) { st.Proof, st.ProofTime = rev, now })
	return nil
}
