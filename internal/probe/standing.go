package probe

import (
	"context"
	"slices"
	"sync"
	"time"

	"etcd-steward/internal/wait"
)

// Standing is what a view shows of a member's life. Silence towards this client is not death: a member may
// listen on loopback only, or be behind a firewall or a forwarded port.
type Standing int

// The standings.
const (
	Answers Standing = iota
	Heard            // it does not answer here, but another member receives its messages
	Unseen           // it does not answer here, and that says nothing
	Down             // it does not answer here, and probably nowhere
)

// IsHidden reports whether a member that does not answer here may well be in order.
func (s Standing) IsHidden() bool { return s == Heard || s == Unseen }

// SeesMinority reports whether the cluster has a quorum, although too few voters for one answer here.
func (v *View) SeesMinority() bool {
	return v.Agreed().Quorum && len(v.Agreed().Members) > 0 && !v.Votes().CanCommit()
}

// Standings returns the standing of each agreed member, by its ID.
func (v *View) Standings() map[uint64]Standing {
	agreed, minority := v.Agreed(), v.SeesMinority()
	ours := slices.DeleteFunc(v.Answering(), func(a *Answer) bool { return a.ClusterID != agreed.ClusterID })
	all, down := map[uint64]Standing{}, 0
	for _, m := range agreed.Members {
		switch {
		case slices.ContainsFunc(ours, func(a *Answer) bool { return a.MemberID == m.ID }):
			all[m.ID] = Answers
		case slices.ContainsFunc(ours, func(a *Answer) bool { return a.Hears[m.ID] }):
			all[m.ID] = Heard
		case minority && m.Name != "" && !v.isMissed(ours, m.ID):
			all[m.ID] = Unseen
		default:
			all[m.ID] = Down
			if !m.Learner {
				down++
			}
		}
	}
	if s := v.Votes(); minority && s.Voters-down < s.Quorum {
		// The read has proven that some of these run, so the signs of their death are wrong.
		for _, m := range agreed.Members {
			if all[m.ID] == Down && m.Name != "" {
				all[m.ID] = Unseen
			}
		}
	}
	return all
}

// isMissed reports whether something other than its silence here says that a member is down.
func (v *View) isMissed(ours []*Answer, id uint64) bool {
	witnesses, connected, nearPeers := 0, false, false
	for _, a := range ours {
		hears, listened := a.Hears[id]
		if listened && !hears {
			return true
		}
		if a.Metrics != nil {
			witnesses, connected = witnesses+1, connected || a.Metrics.Peers[id]
		}
		nearPeers = nearPeers || a.PeerAsked && a.PeerErr == nil
	}
	return witnesses > 0 && !connected || nearPeers && v.SilentPeers[id] != nil
}

const (
	// listenFor is more than two heartbeats at k3s's interval, the longest in common use.
	listenFor   = 1200 * time.Millisecond
	listenEvery = 150 * time.Millisecond
)

// listen finds out which silent members still send messages to those that answer.
func (l *looker) listen(ctx context.Context) {
	var wg sync.WaitGroup
	for _, s := range l.all {
		if s.Err == nil && s.Quorum && s.Metrics != nil {
			silent := l.silentPeersOf(s)
			wg.Go(func() { s.Hears = s.listenTo(ctx, silent) })
		}
	}
	wg.Wait()
}

// silentPeersOf returns the members without an answer that must send messages to a member if they live:
// heartbeats pass only between the leader and its followers. etcd's gauge of connections cannot decide alone,
// since it can count one that is long gone.
func (l *looker) silentPeersOf(s *asked) (ids []uint64) {
	for _, m := range s.Members {
		answers := slices.ContainsFunc(l.all, func(o *asked) bool {
			return o.Err == nil && o.MemberID == m.ID && o.ClusterID == s.ClusterID
		})
		if !answers && s.Metrics.Peers[m.ID] && (s.Leader == s.MemberID || s.Leader == m.ID) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// listenTo returns for each of some members whether this one receives messages from it. A member is left out
// if the metrics stop before that is known.
func (s *asked) listenTo(ctx context.Context, ids []uint64) map[uint64]bool {
	if len(ids) == 0 {
		return nil
	}
	hears := map[uint64]bool{}
	for range listenFor / listenEvery {
		_ = wait.Sleep(ctx, listenEvery)
		now := s.metricsNow(ctx)
		if now == nil {
			return hears
		}
		for _, id := range ids {
			if now.Received[id] > s.Metrics.Received[id] {
				hears[id] = true
			}
		}
		if len(hears) == len(ids) {
			return hears
		}
	}
	for _, id := range ids {
		if !hears[id] {
			hears[id] = false
		}
	}
	return hears
}
