package point

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/damage"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// noteImplausible returns a note about objects that are ignored because their names are impossible.
func noteImplausible(c *repo.Catalog) []string {
	if c.ImplausibleCount == 0 {
		return nil
	}
	first := c.Implausible[0]
	note := fmt.Sprintf("%s ignored: %s: %s",
		term.Counted(c.ImplausibleCount, "impossible object", "impossible objects"), first.Key, first.Problem)
	if c.ImplausibleCount > 1 {
		note += hint.F("; `{steward backup verify}` names the others").String()
	}
	return []string{note}
}

// refusals are the backups that are not used because of their signatures, by the keys of their manifests:
// with write access to the store, a second backup can get the ID of another one.
type refusals struct {
	repo *repo.Repo
	why  map[string]error
}

// add keeps an entry whose manifest was refused, and reports whether it was.
func (r *refusals) add(e repo.Entry, err error) bool {
	if !errors.Is(err, trust.ErrUntrusted) {
		return false
	}
	if r.why == nil {
		r.why = map[string]error{}
	}
	r.why[e.Manifest.Key] = err
	return true
}

// sift returns the catalog without the refused backups, and a note about those that are skipped. blocked is
// set if the newest backup is refused and cannot be skipped: a person must decide whether an older one is
// used.
func (r *refusals) sift(c *repo.Catalog) (usable *repo.Catalog, notes []string, blocked error) {
	if len(r.why) == 0 {
		return c, nil, nil
	}
	passed := func(e repo.Entry) bool {
		why := r.why[e.Manifest.Key]
		return why != nil && r.repo.Trust().PassOverError(why)
	}
	considered := WithoutEntries(c, passed)
	usable = WithoutEntries(considered, func(e repo.Entry) bool { return r.why[e.Manifest.Key] != nil })
	for _, e := range slices.Backward(c.Entries) {
		if passed(e) {
			why, n := r.why[e.Manifest.Key], len(c.Entries)-len(considered.Entries)
			notes = append(notes, fmt.Sprintf("%s ignored, the newest because %v; %s",
				term.Counted(n, "backup", "backups"), why, fail.AdviceOf(why)))
			break
		}
	}
	best, some := usable.Newest()
	if !some {
		considered = c
	}
	newest, _ := considered.Newest()
	if blocked = r.why[newest.Manifest.Key]; blocked != nil && some {
		blocked = fail.Refused(blocked,
			hint.F("the newest trusted backup is %s: --timeline %s --to-revision %d; %s",
				best.ID, best.Timeline, best.Revision, fail.AdviceOf(blocked)))
	}
	return usable, notes, blocked
}

// WithoutEntries returns the catalog without some entries.
func WithoutEntries(c *repo.Catalog, drop func(repo.Entry) bool) *repo.Catalog {
	out := *c
	out.Entries = slices.DeleteFunc(slices.Clone(c.Entries), drop)
	return &out
}

// siftNewest returns the catalog, without all untrusted backups if the newest one is untrusted. It reads one
// manifest, and the others only in that case.
func siftNewest(ctx context.Context, r *repo.Repo, c *repo.Catalog) (*repo.Catalog, error) {
	newest, ok := c.Newest()
	if !ok {
		return c, nil
	}
	refused := refusals{repo: r}
	_, err := r.Manifest(ctx, newest)
	if !refused.add(newest, err) {
		return c, nil // any other problem is found when it is used
	}
	var mu sync.Mutex
	err = Each(ctx, c.Backups(), func(ctx context.Context, _ int, e repo.Entry) error {
		_, err := r.Manifest(ctx, e)
		mu.Lock()
		defer mu.Unlock()
		if _, about := damage.Of(ctx, err); refused.add(e, err) || about {
			return nil
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	usable, notes, blocked := refused.sift(c)
	if v, ok := trust.VerdictOf(refused.why[newest.Manifest.Key]); ok && len(notes) > 0 {
		r.Documents().Ignore(newest.Manifest.Key, v)
	}
	return usable, blocked
}

// refusedSegment is an untrusted segment. There may be very many, and a signature is checked only once.
type refusedSegment struct {
	object.Segment
	signed trust.Verdict
}

// siftSegments removes the untrusted segments from the search.
func (l *locator) siftSegments() {
	verdicts := judgeSegments(l.repo, l.catalog.Segments)
	if !slices.ContainsFunc(verdicts, func(v trust.Verdict) bool { return !l.repo.Trust().Uses(v) }) {
		return
	}
	kept := make([]object.Segment, 0, len(l.catalog.Segments))
	for i, s := range l.catalog.Segments {
		if l.repo.Trust().Uses(verdicts[i]) {
			kept = append(kept, s)
		} else {
			l.refused = append(l.refused, refusedSegment{s, verdicts[i]})
		}
	}
	c := *l.catalog
	c.Segments = kept
	l.catalog = &c
	if first := l.refused[0].signed; isRevoked(first) {
		l.notes = append(l.notes, fmt.Sprintf("%s of the change log ignored, such as those of the revoked %s",
			term.Counted(len(l.refused)+l.inventory.Omitted, "segment", "segments"), first.Host))
		return
	}
	l.notes = append(l.notes, hint.F("%s of the change log ignored, not signed by a trusted host, such as %s; --trust \"HOST KEY\" adds a host; run `{steward config show}` there to see its key",
		term.Counted(len(l.refused)+l.inventory.Omitted, "segment", "segments"), l.refused[0].Key).String())
}

// judgeSegments checks the signatures of many segments, on every processor.
func judgeSegments(r *repo.Repo, segs []object.Segment) []trust.Verdict {
	out := make([]trust.Verdict, len(segs))
	var g errgroup.Group
	share := max(1000, len(segs)/runtime.GOMAXPROCS(0)+1)
	for from := 0; from < len(segs); from += share {
		g.Go(func() error {
			for i := from; i < min(from+share, len(segs)); i++ {
				out[i] = r.JudgeSegment(segs[i])
			}
			return nil
		})
	}
	_ = g.Wait() // nothing fails
	return out
}

// refuseUndecided refuses the newest point if later revisions are in segments of a host that is neither
// trusted nor rejected.
func (l *locator) refuseUndecided(t object.Timeline, to object.Revision) error {
	for _, s := range l.refused {
		if s.Timeline != t || s.Last <= to || l.repo.Trust().PassOver(s.signed) {
			continue
		}
		return fail.Refused(fmt.Errorf(
			"revisions up to %d were recorded by a host that is not trusted here (segment %s: %w, %s)",
			s.Last, s.Key, trust.ErrUntrusted, s.signed),
			fmt.Sprintf("--trust \"HOST KEY\" adds the host; --to-revision %d restores what is trusted; "+
				"--allow-unsigned \"REASON\" uses all", to))
	}
	return nil
}

// Vouched returns how a snapshot made from the point is signed: not at all if any part of it is untrusted, so
// that a compaction does not vouch for data that others would refuse.
func (l *Located) Vouched() trust.Verdict {
	for _, v := range append(judgeSegments(l.repo, l.Segments), l.Snapshot.Signed) {
		if v.State != "" && v.State != trust.Trusted {
			return trust.Verdict{State: trust.Unsigned}
		}
	}
	return trust.Verdict{}
}
