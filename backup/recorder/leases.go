package recorder

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/repo/object"
)

const (
	// leasesKnown bounds the leases that are remembered; of more, only the events tell.
	leasesKnown = 200000
	// leasesAsked is how many TTLs one round asks for, one after the other. The next round follows after
	// leasesSoon. A granted TTL never changes, so each is asked for once.
	leasesAsked = 2000
	// leasesAll is how often all leases are listed in a segment, and not only the new ones. They are listed
	// earlier after one has ended, but at most leasesRate a second on average, so that the log stays small.
	leasesAll  = 10 * time.Minute
	leasesRate = 100
	// leasesSoon is also how long the leases of events share one record.
	leasesSoon = 200 * time.Millisecond
	// leasesWait is how long a segment that is due waits for the TTLs of its leases.
	leasesWait = time.Second
)

// leaseBook remembers leases from session to session. Only one session's goroutine uses it.
type leaseBook struct {
	granted map[clientv3.LeaseID]changelog.Lease
	listed  time.Time // when all of them were last written
	ended   bool      // one has ended since
	limit   int       // how many are remembered; 0 means leasesKnown
	denied  bool
	// seenAt is the member's revision at the last list. While the log catches up, it is at an earlier one, at
	// which the leases were others.
	seenAt object.Revision

	backlog []clientv3.LeaseID // left for the next round
}

// due reports whether all n leases are to be listed again. Otherwise a lease without keys that has ended
// would come back with a restore.
func (b *leaseBook) due(n int) bool {
	since := time.Since(b.listed)
	return since >= leasesAll || b.ended && since >= time.Duration(n)*time.Second/leasesRate
}

// recordLeases records new leases as soon as an event comes with them, and all leases at intervals.
func (s *session) recordLeases(ctx context.Context) {
	book := &s.r.book
	book.limit, book.seenAt = cmp.Or(book.limit, leasesKnown), 0
	if book.granted == nil {
		book.granted = map[clientv3.LeaseID]changelog.Lease{}
	}
	tick := time.NewTicker(s.r.o.LeasesEvery)
	defer tick.Stop()
	for all := true; ; {
		s.r.asking.Store(true)
		err := s.noteLeases(ctx, all)
		s.r.asking.Store(false)
		if denied := errors.Is(err, rpctypes.ErrPermissionDenied); err != nil && ctx.Err() == nil &&
			(!denied || !book.denied) {
			book.denied = denied // logged once
			s.r.o.Log.Warn("leases not recorded", "endpoint", s.m.Endpoint, "error", err)
		}
		var more <-chan time.Time
		if len(book.backlog) > 0 {
			more = time.After(leasesSoon)
		}
		select {
		case <-ctx.Done():
			return
		case <-more:
			all = false
		case <-tick.C:
			all = true
		case <-s.leased:
			all = false
		}
	}
}

// noteLeases asks for unknown leases: those of events, and with all, those that the member lists.
func (s *session) noteLeases(ctx context.Context, all bool) error {
	r, book := s.r, &s.r.book
	r.mu.Lock()
	at := r.tail.have
	var ids []clientv3.LeaseID
	for _, id := range r.tail.leases {
		ids = append(ids, clientv3.LeaseID(id))
	}
	r.tail.leases = r.tail.leases[:0]
	r.mu.Unlock()
	if !all { // a list has them again
		ids = append(ids, book.backlog...)
	}
	book.backlog = nil
	asked, cut := time.Now(), false
	present := map[clientv3.LeaseID]bool{}
	if all {
		list, cancel := context.WithTimeout(ctx, askTimeout)
		resp, err := s.m.cli.Leases(list)
		cancel()
		if err != nil {
			return fmt.Errorf("list leases: %w", err)
		}
		book.seenAt = object.Revision(resp.GetRevision())
		cut = len(resp.Leases) > book.limit
		for _, l := range resp.Leases[:min(len(resp.Leases), book.limit)] {
			present[l.ID] = true
			ids = append(ids, l.ID)
		}
		for id := range book.granted {
			if !present[id] {
				delete(book.granted, id)
				book.ended = true
			}
		}
	}
	found, rest, err := s.askTTLs(ctx, ids)
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil && all {
		r.update(func(st *Status) { st.Leases = len(book.granted) })
	}
	complete := false
	if err == nil && all && !rest && book.due(len(present)) {
		found = found[:0]
		for id := range present {
			if l, ok := book.granted[id]; ok { // otherwise it has ended since it was listed
				found = append(found, l)
			}
		}
		book.listed, book.ended, complete = asked, false, !cut
		// Every lease is in this list, or as many as a list can have.
		r.notes = slices.DeleteFunc(r.notes,
			func(n changelog.Record) bool { return n.Kind == changelog.KindLeases })
	}
	// Also with an error: they are not asked for again.
	r.notes.addLeases(found, complete, max(at, book.seenAt), asked)
	return err
}

// askTTLs asks for the TTLs of leases that are not in the book, a bounded number at a time; rest means that
// some are left for the next time. With an error, found are those that were answered before it.
func (s *session) askTTLs(ctx context.Context, ids []clientv3.LeaseID) (found []changelog.Lease, rest bool,
	err error,
) {
	book := &s.r.book
	for _, id := range ids {
		if _, ok := book.granted[id]; ok {
			continue
		}
		if len(found) == leasesAsked || len(book.granted) >= book.limit {
			if rest = true; len(book.granted)+len(book.backlog) < book.limit {
				book.backlog = append(book.backlog, id)
			}
			continue
		}
		ask, cancel := context.WithTimeout(ctx, askTimeout)
		resp, err := s.m.cli.TimeToLive(ask, id)
		cancel()
		if errors.Is(err, rpctypes.ErrLeaseNotFound) {
			continue
		}
		if err != nil {
			return found, false, fmt.Errorf("ask for lease %x: %w", int64(id), err)
		}
		if resp.TTL < 0 {
			continue // it has ended, and its keys with it
		}
		l := changelog.Lease{ID: int64(id), Granted: resp.GrantedTTL, Remaining: resp.TTL}
		book.granted[id] = l
		found = append(found, l)
	}
	return found, rest, nil
}
