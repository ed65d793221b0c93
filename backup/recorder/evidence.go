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

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/probe"
)

const (
	// countMax is how many keys a member is asked to count. It applies no write while it walks its index
	// (server/v3 storage/mvcc/index.go, CountRevisions).
	countMax  = 500000
	uncounted = -1
	// replayMax is how many revisions the spans of the recent segments cover at most.
	replayMax = 2 * timeline.SpanMax
	// replayTimeout is long, since a member may need long for the first message of a watch that is behind.
	replayTimeout = time.Minute
)

// present returns what the member has said without being asked for data.
func (m *member) present() timeline.Present {
	unwritten := timeline.ClusterOf(m.Answer, m.rev, "").Unwritten
	return timeline.Present{Revision: m.rev, Term: m.term, Unwritten: unwritten}
}

// wentBack returns why the cluster cannot be one that had reached a revision and a raft term, or "".
func (m *member) wentBack(rev object.Revision, term uint64) string {
	return timeline.Compare(timeline.Past{Reach: rev, Term: term}, m.present()).Contradiction()
}

// observe asks the member for the newest fact of each kind, as far as that does not hold up its writes. It
// does not read the events of revision watched.
func (m *member) observe(ctx context.Context, past timeline.Past, watched object.Revision,
) (timeline.Present, error) {
	now := m.present()
	count, ok := past.Newest(m.rev, timeline.FactKeys)
	if ok && count.Value <= countMax {
		keys, err := m.countKeys(ctx, count.Revision)
		if err != nil {
			return now, err
		}
		if keys != uncounted {
			now.Facts = append(now.Facts, timeline.FactKeys.Of(count.Revision, uint64(keys)))
		}
	}
	// Without any key, etcd has two hashes for one state: see dbfile.File.HashKV.
	hash, ok := past.Newest(m.rev, timeline.FactHash)
	if ok && m.HashesQuickly() && !slices.Contains(past.Facts, timeline.FactKeys.Of(hash.Revision, 0)) {
		now.Facts = append(now.Facts, m.hash(ctx, hash.Revision)...)
	}
	last, ok := past.Newest(m.rev, timeline.FactRecord, timeline.FactEvents, timeline.FactEmpty)
	if !ok || last.Revision == watched || last.Revision == hash.Revision && slices.Contains(now.Facts, hash) {
		return now, nil
	}
	facts, err := m.revisionFacts(ctx, last)
	now.Facts = append(now.Facts, facts...)
	return now, err
}

// Comparer compares a running member, as far as that does not hold up its writes.
func Comparer(ctx context.Context, access probe.Access, a *probe.Answer) timeline.Comparer {
	return func(past timeline.Past) (timeline.Verdict, error) {
		m, err := dial(ctx, access, a)
		if err != nil {
			return timeline.Verdict{}, err
		}
		defer m.close()
		now, err := m.observe(ctx, past, 0)
		return timeline.Compare(past, now), err
	}
}

// countKeys returns the number of keys at a revision; uncounted after an error or a compaction.
func (m *member) countKeys(ctx context.Context, rev object.Revision) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	resp, err := m.cli.Get(ctx, "\x00", clientv3.WithFromKey(), clientv3.WithCountOnly(),
		clientv3.WithRev(int64(rev)))
	switch {
	case errors.Is(err, rpctypes.ErrCompacted), errors.Is(err, rpctypes.ErrPermissionDenied):
		return uncounted, nil
	case err != nil:
		return uncounted, fmt.Errorf("count the keys of %s at revision %d: %w", m.Endpoint, rev, err)
	}
	return resp.Count, nil
}

// hash returns the member's hash of a revision; nothing if it is compacted, or if the user may not ask.
func (m *member) hash(ctx context.Context, rev object.Revision) []timeline.Fact {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	resp, err := m.cli.HashKV(ctx, m.Endpoint, int64(rev))
	if err != nil {
		return nil
	}
	return []timeline.Fact{timeline.HashFact(rev, object.Revision(max(0, resp.CompactRevision)), resp.Hash)}
}

// revisionFacts answers a fact about the events of a revision.
func (m *member) revisionFacts(ctx context.Context, asked timeline.Fact) ([]timeline.Fact, error) {
	held, err := m.holds(ctx, asked.Revision)
	if err != nil || !held {
		return nil, err
	}
	whole, err := m.holds(ctx, asked.Revision-1)
	switch {
	case err != nil:
		return nil, err
	case asked.Kind == timeline.FactEmpty && !whole:
		return []timeline.Fact{asked}, nil
	case asked.Kind == timeline.FactEmpty, m.rev-asked.Revision > checkMax:
		return nil, nil
	}
	t, err := m.replay(ctx, asked.Revision, asked.Revision)
	seen := t.seen
	// A compaction at this very revision may have removed events (etcd before 3.5.18), which proves nothing.
	if !whole && !slices.Contains(seen.facts(), asked) {
		return nil, err
	}
	return seen.facts(), err
}

// recentFacts answers the facts of the latest segments, if a further watch costs the member little.
// Otherwise, and after an error, they are left to the next snapshot.
func (m *member) recentFacts(ctx context.Context, asked []timeline.Fact) (answers []timeline.Fact) {
	from, last := m.rev, object.Revision(0)
	for _, f := range asked {
		from, last = min(from, cmp.Or(f.Since, f.Revision)), max(last, f.Revision)
	}
	if from >= last || last > m.rev || m.rev-from > fewRevisions || !m.HashesQuickly() {
		return nil
	}
	if whole, _ := m.holds(ctx, from-1); !whole {
		return nil
	}
	t, _ := m.replay(ctx, from, last)
	for _, f := range asked {
		answer := t.firstRecord(f.Revision)
		if f.Kind == timeline.FactSpan {
			answer, _ = timeline.SpanFact(f.Since, f.Revision, t.firstRecord)
		}
		answers = append(answers, answer)
	}
	return answers
}

// replay returns a tail that has seen the revisions up to rev; an empty one if the member cannot send them.
func (m *member) replay(ctx context.Context, from, rev object.Revision) (*tail, error) {
	ctx, cancel := context.WithTimeout(ctx, replayTimeout)
	defer cancel()
	stream, err := OpenWatch(ctx, m.cli.ActiveConnection(), WatchOptions{From: from})
	if err != nil {
		return &tail{}, err
	}
	defer stream.Close()
	// A check without facts stops the tail at the end of its revision, before anything is recorded.
	t := &tail{have: rev}
	t.resume(from, fingerprint{Revision: rev})
	for t.check.Revision != 0 {
		resp, err := stream.Next()
		if err == nil {
			err = t.addResponse(resp, time.Time{})
		}
		_, faulty := errors.AsType[*troubleError](err)
		switch {
		case err == nil, t.check.Revision == 0:
		case faulty, errors.Is(err, ErrMessageTooLarge), errors.Is(err, revision.ErrMalformedMessage),
			errors.Is(ctx.Err(), context.DeadlineExceeded):
			return &tail{}, nil
		default:
			return &tail{}, fmt.Errorf("compare revision %d: %w", rev, err)
		}
	}
	return t, nil
}
