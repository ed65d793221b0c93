package repo

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
)

// Bounds of a cluster's history, in addition to those of package object.
const (
	// CutMax bounds the counter of a timeline, and cutStep its growth between two known timelines.
	CutMax  = 1 << 16
	cutStep = 100
	// revisionsPerSecond is more than any etcd reaches. revisionJump is several times the bump of a restore.
	revisionsPerSecond                 = 100_000
	revisionJump       object.Revision = 10_000_000_000
)

// Implausible is an object with an impossible name. The rest of a Catalog ignores it.
type Implausible struct {
	Key     string `json:"key"`
	Problem string `json:"problem"`
}

// claim is the information in the name of one object.
type claim struct {
	timeline object.Timeline
	revision object.Revision
	stored   time.Time // by the store's clock; zero if unknown
	dated    time.Time // by the name, but not after stored
	key      string
	bytes    int64
	span     object.Revision // number of revisions; 0 if that does not depend on the size
}

// ceiling is the highest plausible revision of a timeline, and its time.
type ceiling struct {
	revision object.Revision
	at       time.Time
}

// allows returns the highest possible revision at a time. Its terms are bounded, so the sum cannot overflow.
func (c ceiling) allows(at time.Time) object.Revision {
	seconds := max(0, min(int64(at.Sub(c.at)/time.Second), int64(object.RevisionMax)/revisionsPerSecond))
	return min(object.RevisionMax, min(c.revision, object.RevisionMax)+revisionJump+
		object.Revision(seconds)*revisionsPerSecond)
}

// sieve moves impossible entries and segments to Implausible. It compares each object with those that the
// store received before, so that later ones cannot discredit it.
func (c *Catalog) sieve() {
	claims := make([]claim, 0, len(c.Entries)+len(c.Segments))
	for _, e := range c.Entries {
		claims = append(claims, newClaim(e.Timeline, e.Revision, e.ID, e.Stored(), e.key()))
	}
	for _, s := range c.Segments {
		claims = append(claims, segmentClaim(s))
	}
	slices.SortFunc(claims, func(a, b claim) int {
		return cmp.Or(a.stored.Compare(b.stored), a.dated.Compare(b.dated),
			cmp.Compare(a.revision, b.revision), cmp.Compare(a.key, b.key))
	})
	c.ceilings = map[object.Timeline]ceiling{}
	cuts := map[object.ClusterID]uint32{}
	out := map[string]bool{}
	leap := false // accepted only because of the time since the previous claim
	for _, one := range claims {
		top, known := c.ceilings[one.timeline]
		if problem := one.judge(c.ceilings, cuts); problem != "" {
			out[one.key] = true
			c.implausible(one.key, problem)
		} else if known && one.revision > top.revision+revisionJump {
			leap = true
		}
	}
	c.Entries = slices.DeleteFunc(c.Entries, func(e Entry) bool { return out[e.key()] })
	c.Segments = slices.DeleteFunc(c.Segments, func(s object.Segment) bool {
		c.foldsInDoubt = c.foldsInDoubt || s.Fold != nil && (leap || out[s.Key])
		return out[s.Key]
	})
	c.Recorded = slices.DeleteFunc(c.Recorded, func(t object.Timeline) bool {
		problem := cutProblem(t, cuts)
		if problem != "" {
			c.implausible(coord.RecordedKey(t), problem)
		}
		return problem != ""
	})
}

func newClaim(t object.Timeline, r object.Revision, id object.SnapshotID, stored time.Time,
	key string,
) claim {
	return claim{timeline: t, revision: r, stored: stored, dated: object.CredibleTime(id, stored), key: key}
}

func segmentClaim(s object.Segment) claim {
	c := newClaim(s.Timeline, s.Last, s.ID, s.Modified, s.Key)
	c.bytes, c.span = s.Size, s.Last-s.First+1
	return c
}

// sizeProblem returns why a claim is impossible whatever the others are; "" if it is not.
func (c claim) sizeProblem() string {
	switch {
	case c.revision > object.RevisionMax:
		return fmt.Sprintf("revision %d is higher than any etcd reaches", c.revision)
	case c.bytes > 0 && c.span > object.Revision(c.bytes):
		return fmt.Sprintf("%d bytes cannot hold %d revisions", c.bytes, c.span)
	}
	return ""
}

// judge returns why a claim is impossible; "" if it is plausible, and then later ones are compared with it.
func (c claim) judge(tops map[object.Timeline]ceiling, cuts map[object.ClusterID]uint32) string {
	if problem := cmp.Or(c.sizeProblem(), cutProblem(c.timeline, cuts)); problem != "" {
		return problem
	}
	top, known := tops[c.timeline]
	if most := top.allows(c.dated); known && c.revision > most {
		return fmt.Sprintf("revision %d is impossible: %d was the newest on %s, and no etcd is that fast",
			c.revision, top.revision, top.at.UTC().Format(time.DateTime))
	}
	cuts[c.timeline.Cluster] = max(cuts[c.timeline.Cluster], c.timeline.Cut)
	if c.revision >= top.revision {
		if top.at.Before(c.dated) {
			top.at = c.dated
		}
		tops[c.timeline] = ceiling{c.revision, top.at}
	}
	return ""
}

// cutProblem returns why a timeline is impossible; cuts are the highest known ones.
func cutProblem(t object.Timeline, cuts map[object.ClusterID]uint32) string {
	if cut, known := cuts[t.Cluster]; t.Cut > CutMax || known && t.Cut > cut+cutStep {
		return fmt.Sprintf("timeline %s does not follow any other", t)
	}
	return ""
}

func (c *Catalog) implausible(key, problem string) {
	c.ImplausibleCount++
	if len(c.Implausible) < strangeMax {
		c.Implausible = append(c.Implausible, Implausible{Key: key, Problem: problem})
	}
}

// Plausible reports whether a timeline can have reached a revision at a time, according to its stored
// objects.
func (c *Catalog) Plausible(t object.Timeline, r object.Revision, at time.Time) bool {
	if r < 0 || r > object.RevisionMax || t.Cut > CutMax {
		return false
	}
	top, known := c.ceilings[t]
	return !known || r <= top.allows(at)
}

// twinsRead bounds how many manifests with one ID are read to find a signed one.
const twinsRead = 100

// dropTwins leaves one entry for each ID. IDs are random, so a second entry with the same one is an attempt
// to hide the first. The entry that a trusted host has signed counts, then a complete one, then the one that
// was stored first. The others become Implausible.
func (r *Repo) dropTwins(ctx context.Context, c *Catalog) error {
	var twins [][]Entry
	for from := 0; from < len(c.Entries); { // in the order of their IDs
		to := from + 1
		for to < len(c.Entries) && c.Entries[to].ID == c.Entries[from].ID {
			to++
		}
		if to > from+1 {
			twins = append(twins, slices.Clone(c.Entries[from:to]))
		}
		from = to
	}
	if len(twins) == 0 {
		return nil
	}
	signed := make([]bool, len(twins))
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(readers)
	for i := range twins {
		g.Go(func() (err error) {
			signed[i], err = r.rankTwins(gctx, twins[i])
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return fmt.Errorf("compare backups that have the same ID: %w", err)
	}
	out := map[string]bool{}
	for i, same := range twins {
		why := "which the store received first"
		if signed[i] {
			why = "which a trusted host has signed"
		}
		for _, e := range same[1:] {
			out[e.key()] = true
			c.implausible(e.key(), fmt.Sprintf("same ID as %s, %s", same[0].key(), why))
		}
	}
	c.Entries = slices.DeleteFunc(c.Entries, func(e Entry) bool { return out[e.key()] })
	return nil
}

// rankTwins sorts entries with the same ID so that the one that counts is first, and reports whether a
// trusted host has signed it.
func (r *Repo) rankTwins(ctx context.Context, same []Entry) (signed bool, err error) {
	slices.SortFunc(same, func(a, b Entry) int {
		switch {
		case a.Complete() && !b.Complete():
			return -1
		case b.Complete() && !a.Complete():
			return 1
		}
		return cmp.Or(a.received().Compare(b.received()), cmp.Compare(a.key(), b.key()))
	})
	if r.docs.Trust == nil {
		return false, nil
	}
	for i, e := range same[:min(len(same), twinsRead)] {
		if e.Manifest.Key == "" {
			continue
		}
		m, err := ReadManifest(ctx, r, e)
		switch {
		case err == nil && m.Signed.State == trust.Trusted, object.IsRefusal(err):
			same[0], same[i] = same[i], same[0]
			return true, nil
		case err != nil && !object.Unusable(err):
			return false, err
		}
	}
	return false, nil
}

// received returns when the store received the first object of the entry.
func (e Entry) received() time.Time {
	if e.Manifest.Key == "" || e.Data.Key != "" && e.Data.Modified.Before(e.Manifest.Modified) {
		return e.Data.Modified
	}
	return e.Manifest.Modified
}
