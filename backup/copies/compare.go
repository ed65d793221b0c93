package copies

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
)

const (
	progressKey    = object.CoordinationPrefix + "copied.json"
	progressKind   = "copied"
	progressFormat = 1
	// settledAfter is the age from which no segment is expected to appear before another in a listing.
	settledAfter = 5 * time.Minute
	// sweptPerHour is how many older segments are compared again, in turn. That finds late uploads and losses
	// of the copy, within a day for the change log of the default retention.
	sweptPerHour = 1800
)

// copyProgress is a document in the copy. Without it, everything is compared.
type copyProgress struct {
	From string    `json:"from"`
	At   time.Time `json:"at"`
	// Through has a segment's key for each timeline, sorted. The copy had all segments up to it.
	Through []string `json:"through"`
	// Swept is the older segment that was last compared again.
	Swept string `json:"swept"`
}

// A Comparison has the catalogs of a repository and of its copy, as repo.ComparedCatalogs returns them.
type Comparison struct {
	Have, There *repo.Catalog

	first, second *repo.Repo
	next          copyProgress
}

// Compare lists both repositories. With recent, it leaves out most segments that an earlier run has copied,
// and all that only the copy has.
func Compare(ctx context.Context, first, second *repo.Repo, recent bool) (c *Comparison, err error) {
	c = &Comparison{first: first, second: second}
	c.next = copyProgress{From: first.Store().String(), At: time.Now().UTC()}
	if recent {
		var p copyProgress
		doc, _ := second.Documents().Read(ctx, progressKey) // the listing reports a store that fails
		if object.Unseal(progressKind, progressFormat, doc, &p) == nil && p.From == c.next.From {
			if err := c.listSince(ctx, p); !errors.Is(err, errTooMany) {
				return c, err
			}
		}
	}
	c.Have, c.There, err = repo.ComparedCatalogs(ctx, first, second)
	return c, err
}

// confirmedEnds returns the keys of a progress that the copy still has.
func (c *Comparison) confirmedEnds(ctx context.Context, p copyProgress) (map[object.Timeline]string, error) {
	var claimed []store.Info
	for _, key := range p.Through {
		if _, err := object.ParseSegmentKey(key); err == nil {
			claimed = append(claimed, store.Info{Key: key})
		}
	}
	found, err := counterparts(ctx, c.second.Store(), claimed)
	ends := map[object.Timeline]string{}
	for _, info := range found {
		s, _ := object.ParseSegmentKey(info.Key)
		ends[s.Timeline] = s.Key
	}
	return ends, err
}

func (c *Comparison) listSince(ctx context.Context, p copyProgress) error {
	ends, err := c.confirmedEnds(ctx, p)
	if err != nil {
		return err
	}
	if _, err := object.ParseSegmentKey(p.Swept); err != nil {
		p.Swept = ""
	}
	budget := max(1, int(sweptPerHour*c.next.At.Sub(p.At).Hours()))
	without := []string{object.AuditPrefix, object.PlansPrefix, object.CoordinationPrefix + "plans/"}
	s := &seeker{store: c.first.Store()}
	ours, err := s.walk(ctx, without, func(info store.Info) (bool, string) {
		seg, bad := object.ParseSegmentKey(info.Key)
		end := ends[seg.Timeline]
		switch {
		case bad != nil || info.Key >= end:
			return true, ""
		case budget == 0:
			return false, justBefore(end)
		case info.Key <= p.Swept:
			return false, min(p.Swept, justBefore(end))
		}
		budget--
		if budget == 0 {
			c.next.Swept = info.Key
		}
		return true, ""
	})
	if err != nil {
		return err
	}
	theirs, err := counterparts(ctx, c.second.Store(), ours)
	if err != nil {
		return err
	}
	if c.Have, err = repo.CatalogOf(ctx, c.first, ours); err != nil {
		return err
	}
	for i, seg := range c.Have.Segments {
		twin := lookUp(theirs, seg.Key)
		c.Have.Segments[i].Copied = twin.Key != "" && twin.Size == seg.Size
	}
	c.There, err = repo.CatalogOf(ctx, c.second, theirs)
	return err
}

// NoteCopied records that the copy now has all segments of Have.
func (c *Comparison) NoteCopied(ctx context.Context) error {
	ends := map[object.Timeline]string{}
	for _, s := range slices.Backward(c.Have.Segments) {
		if s.Fold != nil || s.Key < ends[s.Timeline] || c.next.At.Sub(s.ID.Time()) < settledAfter {
			continue
		}
		_, ok := genuineSegment(c.first, c.Have, store.Info{Key: s.Key, Size: s.Size, Modified: s.Modified})
		if ok {
			ends[s.Timeline] = s.Key
		}
	}
	c.next.Through = slices.Sorted(maps.Values(ends))
	doc, err := object.Seal(progressKind, progressFormat, c.next)
	if err == nil {
		_, err = c.second.Documents().Write(ctx, progressKey, doc, store.PutOptions{})
	}
	if errors.Is(err, store.Denied) {
		return nil // the next run lists more
	}
	return err
}
