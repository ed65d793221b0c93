package probe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"etcd-steward/internal/wait"
)

const (
	defaultHashTimeout = 30 * time.Second
	// hashRounds bounds how often all hashes are asked for: members may be between two compactions, and a
	// difference counts only if it shows twice.
	hashRounds = 3
	hashPause  = 100 * time.Millisecond // in which a compaction may end
	// coldHashPerGB allows for a database that is not in the page cache. largestSum, in GB, bounds what
	// members can make a caller wait.
	coldHashPerGB = 30 * time.Second
	largestSum    = 40
)

var errHashTimeout = errors.New("timed out while computing the hash")

// compareHashes asks the voters of each cluster for their hash, and reports whether the answers hold a
// comparison, and whether it is that of a compaction.
func (l *looker) compareHashes(ctx context.Context) (hashed, kept bool) {
	ctx, cancel := context.WithTimeout(ctx, l.hashTimeout())
	defer cancel()
	for _, s := range l.all {
		if s.Err == nil && s.Learner {
			s.HashErr = errors.New("learners return no hash")
		}
	}
	clusters := l.votersByCluster()
	if l.options.Harmless && (l.options.KeptOnly || l.hasLargeVoter()) {
		for _, voters := range clusters {
			l.compareKept(ctx, voters)
		}
		return true, true
	}
	if at := l.options.Compaction; at > 0 {
		complete, equal := readKeptHashes(ctx, clusters, at)
		if complete && equal {
			return true, true
		}
		if equal { // but some are missing
			for _, s := range l.all {
				s.Hash = nil
			}
			if !l.options.Hash {
				return false, false
			}
		}
	}
	l.computeHashes(ctx, clusters)
	return true, false
}

// votersByCluster returns one answer of each voter.
func (l *looker) votersByCluster() map[uint64][]*asked {
	clusters := map[uint64][]*asked{}
	for _, s := range l.all {
		isSame := func(o *asked) bool { return o.MemberID == s.MemberID }
		known := slices.ContainsFunc(clusters[s.ClusterID], isSame)
		if s.Err == nil && !s.Learner && !known {
			clusters[s.ClusterID] = append(clusters[s.ClusterID], s)
		}
	}
	return clusters
}

// hashTimeout grows with the databases that are to be read. A member continues a hash that nobody waits for,
// and answers nothing meanwhile, so the caller's next survey would take it for dead.
func (l *looker) hashTimeout() time.Duration {
	given := cmp.Or(max(l.options.HashTimeout, 0), defaultHashTimeout)
	if l.options.Harmless || !l.options.Hash {
		return given
	}
	var gigabytes float64
	for _, voters := range l.votersByCluster() {
		for _, s := range voters {
			gigabytes += float64(s.DBInUse) / 1e9
		}
	}
	return max(given, time.Duration(min(gigabytes, largestSum)*float64(coldHashPerGB)))
}

// readKeptHashes asks for the hashes of a past compaction.
func readKeptHashes(ctx context.Context, clusters map[uint64][]*asked, at int64) (complete, equal bool) {
	complete, equal = len(clusters) > 0, true
	for _, voters := range clusters {
		inTurn(ctx, voters, func(s *asked) { _ = s.hashAt(ctx, at) }) // its error is a missing hash
		complete = complete && !slices.ContainsFunc(voters, func(s *asked) bool { return s.Hash == nil })
		equal = equal && sameHashes(voters)
	}
	return complete, equal
}

// computeHashes asks for the hashes at the smallest revision that any voter of a cluster has.
func (l *looker) computeHashes(ctx context.Context, clusters map[uint64][]*asked) {
	for round := range hashRounds {
		if round > 0 {
			_ = wait.Sleep(ctx, hashPause)
			if l.askAgain(ctx); ctx.Err() != nil {
				return // the hashes of the last round stay
			}
		}
		equal := true
		for _, voters := range clusters {
			keepingDifference(voters, func() { hashOnce(ctx, voters, round > 0) })
			equal = equal && sameHashes(voters)
		}
		if equal {
			return
		}
	}
}

// keepingDifference calls ask for new hashes. If the voters' hashes differed and the new ones do not arrive
// in time, the old ones stay: a confirmation that times out must not hide a difference.
func keepingDifference(voters []*asked, ask func()) {
	differed := !sameHashes(voters)
	var before []Answer
	for _, s := range voters {
		before = append(before, s.Answer)
	}
	ask()
	for i, s := range voters {
		if differed && before[i].Hash != nil && errors.Is(s.HashErr, errHashTimeout) {
			for i, s := range voters {
				s.Hash, s.HashErr = before[i].Hash, before[i].HashErr
			}
			return
		}
	}
}

// inTurn asks one voter after the other, so that the others can serve writes, and waits for all. A voter that
// hangs delays the next only by its share of the time until the deadline of ctx.
func inTurn(ctx context.Context, voters []*asked, ask func(*asked)) {
	deadline, _ := ctx.Deadline()
	share := time.Until(deadline) / time.Duration(len(voters)+1)
	var wg sync.WaitGroup
	for _, s := range voters {
		turn, end := context.WithTimeout(ctx, share)
		wg.Go(func() {
			defer end()
			ask(s)
		})
		<-turn.Done()
	}
	wg.Wait()
}

// hashOnce asks each of a cluster's voters for its hash at their smallest revision. A voter that lags so far
// behind that the others have compacted its revision cannot be compared, and is left out.
func hashOnce(ctx context.Context, voters []*asked, again bool) {
	for len(voters) > 0 {
		at := slices.MinFunc(voters, func(a, b *asked) int { return cmp.Compare(a.newest, b.newest) }).newest
		same := !slices.ContainsFunc(voters, func(s *asked) bool { return s.newest != at })
		// Only if there is no other way: each voter then hashes up to its own newest revision, which makes
		// the hashes of a busy cluster incomparable.
		unnamed := same && again && slices.ContainsFunc(voters, func(s *asked) bool {
			return errors.Is(s.HashErr, rpctypes.ErrCompacted) || s.Hash != nil && s.Hash.Compact >= at
		})
		// Named, the revision of a compaction gets the kept hash, which misses later damage.
		unnamed = unnamed || same && voters[0].Metrics != nil && voters[0].Metrics.Compacted == at
		inTurn(ctx, voters, func(s *asked) { s.readHash(ctx, at, same, unnamed) })
		if same || !slices.ContainsFunc(voters,
			func(s *asked) bool { return errors.Is(s.HashErr, rpctypes.ErrCompacted) }) {
			return
		}
		voters = slices.DeleteFunc(slices.Clone(voters), func(s *asked) bool {
			if s.newest == at {
				s.Hash, s.HashErr = nil, fmt.Errorf("revision %d is compacted on other members", at)
			}
			return s.newest == at
		})
	}
}

// readHash asks for the hash at a revision. If all voters have that as their newest, it need not be named:
// 3.5 returns no hash at a revision at which it was compacted, and a member that was compacted there and not
// restarted still has the hash from before, which the others can no longer compute.
func (s *asked) readHash(ctx context.Context, at int64, same, unnamed bool) {
	var err error
	if !unnamed {
		err = s.hashAt(ctx, at)
	}
	if unnamed || errors.Is(err, rpctypes.ErrCompacted) && same {
		err = s.hashAt(ctx, 0)
	}
	if s.HashErr = err; err == nil {
		return
	}
	s.Hash = nil
	s.noteRefusal(ctx, err)
	if errors.Is(err, context.DeadlineExceeded) {
		s.HashErr = errHashTimeout
	}
}

func (s *asked) hashAt(ctx context.Context, at int64) error {
	return s.withUser(ctx, func(ctx context.Context) error {
		r, err := pb.NewMaintenanceClient(s.conn).HashKV(ctx, &pb.HashKVRequest{Revision: at})
		if err != nil {
			return err
		}
		h := r.GetHeader()
		if !s.isSame(h) {
			return fmt.Errorf("another member, %016x, answered at %s", h.GetMemberId(), s.e.URL)
		}
		// 3.5 does not name the revision; it hashes up to its newest.
		s.Hash = &Hash{
			Revision: cmp.Or(at, r.GetHashRevision(), h.GetRevision()), Compact: r.GetCompactRevision(),
			Sum: r.GetHash(),
		}
		return nil
	})
}

// Compare reports whether two hashes prove that their members' data are equal, or that they differ. They
// prove neither unless they cover the same revisions.
func (h Hash) Compare(other Hash) (equal, differ bool) {
	sameKeys := h.Revision == other.Revision && h.Compact == other.Compact
	return h == other, sameKeys && h.Sum != other.Sum
}

// sameHashes reports whether a cluster's hashes can be compared and are equal.
func sameHashes(voters []*asked) bool {
	var first *Hash
	for _, s := range voters {
		if first == nil {
			first = s.Hash
		} else if s.Hash != nil && *s.Hash != *first {
			return false
		}
	}
	return true
}

// CopyHashes copies the hashes of another view: they remain what these members had at one revision.
func CopyHashes(v, from *View) {
	v.Hashed, v.Kept, v.HashedAt = true, from.Kept, from.HashedAt
	for i := range v.Answers {
		a := &v.Answers[i]
		if b := from.ByID(a.MemberID); a.Err == nil && b != nil && b.ClusterID == a.ClusterID {
			a.Hash, a.HashErr = b.Hash, b.HashErr
		}
	}
}
