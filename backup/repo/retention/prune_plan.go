package retention

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

const (
	prunedPrefix = object.CoordinationPrefix + "pruned/"
	planFormat   = 1
)

// PrunePlan is what a prune removes and keeps, with the reasons. It is stored before anything is removed.
type PrunePlan struct {
	ID      string       `json:"id"` // a ULID
	Cluster string       `json:"cluster"`
	Created time.Time    `json:"created"`
	Host    string       `json:"host"`
	Policy  string       `json:"policy"` // in words
	Remove  []Removal    `json:"remove"`
	Keep    []KeptBackup `json:"keep"`
	// Segments of the change log that are removed, oldest first, after the backups.
	Segments []SegmentRemoval `json:"segments,omitempty"`
	// Kits are removed last.
	Kits []KitRemoval `json:"kits,omitempty"`
	// RemoveLater and KeepMore are the backups that exceed the size of a plan: the next one removes the
	// former.
	RemoveLater int `json:"remove_later,omitempty"`
	KeepMore    int `json:"keep_more,omitempty"`
	// SegmentsLater is the number of segments that the next plan removes.
	SegmentsLater int `json:"segments_later,omitempty"`
}

// SegmentRemoval has segments of one timeline that are removed for the same reason.
type SegmentRemoval struct {
	Timeline object.Timeline `json:"timeline"`
	Why      string          `json:"why"`
	Bytes    int64           `json:"bytes"`
	Keys     []string        `json:"keys"` // in the order in which they are removed
}

// Removal is one backup, or the data of one abandoned upload, that a plan removes.
type Removal struct {
	ID       object.SnapshotID `json:"id"`
	Timeline object.Timeline   `json:"timeline"`
	Revision object.Revision   `json:"revision"`
	// Keys of the objects in the order in which they are removed: the manifest first, without which it is no
	// backup, then the data. An abandoned upload has no manifest.
	Keys  []string `json:"keys"`
	Bytes int64    `json:"bytes"`
	Why   string   `json:"why"`
}

// KeptBackup is one backup that stays.
type KeptBackup struct {
	ID       object.SnapshotID `json:"id"`
	Timeline object.Timeline   `json:"timeline"`
	Revision object.Revision   `json:"revision"`
	Why      []string          `json:"why"`
}

// PrunePlans are the prune plans of a repository.
type PrunePlans struct {
	repo *repo.Repo
	docs *object.Documents
}

// PrunePlansOf returns the prune plans of a repository.
func PrunePlansOf(r *repo.Repo) PrunePlans { return PrunePlans{repo: r, docs: r.Documents()} }

// planMax bounds the removals and the kept backups of a plan, and PlanSegmentsMax its segments, so that it
// fits into a document.
const (
	planMax         = 2000
	PlanSegmentsMax = 10000
)

// RemovalOf returns the removal of an entry.
func RemovalOf(e repo.Entry, why string) Removal {
	r := Removal{
		ID: e.ID, Timeline: e.Timeline, Revision: e.Revision, Bytes: e.Manifest.Size + e.Data.Size,
		Why: why,
	}
	for _, key := range []string{e.Manifest.Key, e.Data.Key} {
		if key != "" {
			r.Keys = append(r.Keys, key)
		}
	}
	return r
}

// New returns a plan; remove and keep are oldest first. If they exceed the size of a plan, the youngest
// removals wait for the next one, and the oldest kept backups are only counted.
func (ps PrunePlans) New(now time.Time, host, policy string, remove []Removal, keep []KeptBackup) *PrunePlan {
	p := &PrunePlan{
		ID: string(object.NewSnapshotID(now)), Cluster: ps.docs.Cluster,
		Created: now.UTC().Truncate(time.Millisecond), Host: host, Policy: policy,
	}
	p.RemoveLater = max(0, len(remove)-planMax)
	p.Remove = slices.Clone(remove[:len(remove)-p.RemoveLater])
	p.KeepMore = max(0, len(keep)-planMax)
	p.Keep = slices.Clone(keep[p.KeepMore:])
	return p
}

// Validate checks a plan against itself: it names objects of snapshots only, and never one that it keeps.
func (p *PrunePlan) Validate() error {
	if _, err := object.ParseSnapshotID(p.ID); err != nil {
		return fmt.Errorf("prune plan: %w", err)
	}
	kept := map[object.SnapshotID]bool{}
	for _, k := range p.Keep {
		kept[k.ID] = true
	}
	if len(p.Remove) > planMax || len(p.Keep) > planMax {
		return fmt.Errorf("prune plan %s: %d to remove, %d to keep, more than a plan may name", p.ID,
			len(p.Remove), len(p.Keep))
	}
	if err := errors.Join(p.validateSegments(), p.validateKits()); err != nil {
		return err
	}
	for _, rm := range p.Remove {
		manifest := object.ManifestKey(rm.Timeline, rm.Revision, rm.ID)
		data := []string{
			object.DataKey(rm.Timeline, rm.Revision, rm.ID, false),
			object.DataKey(rm.Timeline, rm.Revision, rm.ID, true),
		}
		if _, err := object.ParseSnapshotID(string(rm.ID)); err != nil || rm.Timeline.Cut == 0 ||
			kept[rm.ID] || len(rm.Keys) == 0 || len(rm.Keys) > 2 {
			return fmt.Errorf("prune plan %s: it cannot remove backup %s with objects %q", p.ID, rm.ID,
				rm.Keys)
		}
		for i, key := range rm.Keys {
			isManifest, isData := i == 0 && key == manifest, i == len(rm.Keys)-1 && slices.Contains(data, key)
			if !isManifest && !isData {
				return fmt.Errorf("prune plan %s: object %q does not belong to backup %s, or out of order",
					p.ID, key, rm.ID)
			}
		}
	}
	return nil
}

// hasManifest reports whether it removes a backup, not an abandoned upload.
func (rm Removal) hasManifest() bool { return strings.HasSuffix(rm.Keys[0], ".json") }

// Put stores a plan for Execute.
func (ps PrunePlans) Put(ctx context.Context, p *PrunePlan) error {
	doc, err := ps.encodePlan(p)
	if err == nil {
		_, err = ps.docs.Write(ctx, object.PlanKey(p.ID), doc, store.PutOptions{IfAbsent: true})
	}
	if err != nil {
		return fmt.Errorf("store prune plan %s: %w", p.ID, err)
	}
	return nil
}

func (ps PrunePlans) encodePlan(p *PrunePlan) ([]byte, error) {
	if err := p.Validate(); err != nil {
		return nil, err
	}
	if p.Cluster != ps.docs.Cluster {
		return nil, fmt.Errorf("it is of cluster %q, this is the repository of %q", p.Cluster,
			ps.docs.Cluster)
	}
	return ps.docs.Seal(object.PlanKey(p.ID), "prune", planFormat, p)
}

// errForeignPlan is returned for a prune plan that no trusted host has signed. It is not executed.
var errForeignPlan = errors.New("no trusted host has signed it")

// Read reads a stored plan.
func (ps PrunePlans) Read(ctx context.Context, id string) (*PrunePlan, error) {
	var p PrunePlan
	doc, err := ps.docs.Read(ctx, object.PlanKey(id))
	if err == nil {
		if _, ok := ps.docs.BelievedBy(ctx, trust.Host, object.PlanKey(id), doc, time.Time{}); !ok {
			err = errForeignPlan
		}
	}
	if err == nil {
		err = object.Unseal("prune", planFormat, doc, &p)
	}
	if err == nil {
		if bad := p.Validate(); bad != nil {
			err = fmt.Errorf("%w: %w", object.ErrDamaged, bad)
		}
	}
	if err == nil && (p.ID != id || p.Cluster != ps.docs.Cluster) {
		err = fmt.Errorf("%w: it is plan %s of cluster %q", object.ErrDamaged, p.ID, p.Cluster)
	}
	if err != nil {
		return nil, fmt.Errorf("read prune plan %s: %w", id, err)
	}
	return &p, nil
}

// Unfinished returns the stored plans without a mark of their end, oldest first: a prune was interrupted, or
// is running. Execute finishes them with BegunOnly, once this process holds the prune lease.
func (ps PrunePlans) Unfinished(ctx context.Context) ([]*PrunePlan, error) {
	finished := map[string]bool{}
	for info, err := range ps.docs.Store.List(ctx, prunedPrefix, "") {
		if err != nil {
			return nil, fmt.Errorf("list finished prune plans: %w", err)
		}
		finished[info.Key] = true
	}
	stored, err := object.ListNamed(ctx, ps.docs, object.PlansPrefix, object.ParsePlanKey)
	if err != nil {
		return nil, err
	}
	var open []*PrunePlan
	for _, plan := range stored {
		if finished[prunedKey(plan.ID)] {
			continue
		}
		p, err := ps.Read(ctx, plan.ID)
		if errors.Is(err, object.ErrDamaged) || errors.Is(err, errForeignPlan) {
			continue // a removal that it has begun becomes an abandoned upload
		}
		if err != nil {
			return nil, err
		}
		open = append(open, p)
	}
	return open, nil
}

// storedAs returns an error unless exactly this plan is stored.
func (ps PrunePlans) storedAs(ctx context.Context, p *PrunePlan) error {
	there, err := ps.Read(ctx, p.ID)
	if err != nil && !errors.Is(err, store.NotFound) && !errors.Is(err, object.ErrDamaged) {
		return err
	}
	if err == nil {
		var want, got []byte // another host may have signed it
		want, err = object.Seal("prune", planFormat, p)
		if err == nil {
			got, err = object.Seal("prune", planFormat, there)
		}
		if err == nil && bytes.Equal(want, got) {
			return nil
		}
	}
	return fmt.Errorf("%s is not this plan", object.PlanKey(p.ID))
}

func prunedKey(id string) string { return prunedPrefix + id + ".json" }

// KitRemoval is one version of a host's node kit that a plan removes.
type KitRemoval struct {
	Host string            `json:"host"`
	ID   object.SnapshotID `json:"id"`
	// Keys of the objects: the manifest first, without which it is no kit.
	Keys  []string `json:"keys"`
	Bytes int64    `json:"bytes"`
	Why   string   `json:"why"`
}

// AddKits adds removals of node kits to a plan, up to its maximum, and returns their number.
func (p *PrunePlan) AddKits(all []KitRemoval) int {
	p.Kits = all[:min(len(all), planMax)]
	return len(p.Kits)
}

// validateKits checks that a plan names only the objects of these kits.
func (p *PrunePlan) validateKits() error {
	if len(p.Kits) > planMax {
		return fmt.Errorf("prune plan %s: %d node kits, more than %d", p.ID, len(p.Kits), planMax)
	}
	for _, rm := range p.Kits {
		for i, key := range rm.Keys {
			n, err := object.ParseKitKey(key)
			if err != nil || n.Host != rm.Host || n.ID != rm.ID || n.Manifest && i > 0 {
				return fmt.Errorf("prune plan %s: object %q does not belong to node kit %s of %s", p.ID, key,
					rm.ID, rm.Host)
			}
		}
	}
	return nil
}

// removeKits removes a plan's node kits. What an interrupted prune leaves, the next one decides about.
func (ps PrunePlans) removeKits(ctx context.Context, p *PrunePlan, o ExecuteOptions) (gone int, bytes int64,
	err error,
) {
	for _, rm := range p.Kits {
		all := true
		for _, key := range rm.Keys {
			res, err := ps.removeSegment(ctx, key, o.Now)
			if err != nil {
				return gone, bytes, err
			}
			if all = res.Gone; !all {
				break // the store has locked it
			}
		}
		if all {
			gone++
			bytes += rm.Bytes
		}
	}
	return gone, bytes, nil
}

// SegmentsRemoved is the result of a plan for its segments.
type SegmentsRemoved struct {
	Gone  int   `json:"gone"`
	Bytes int64 `json:"bytes"`
	// Locked is the number of segments that the store has locked, the last one until LockedUntil.
	Locked      int       `json:"locked,omitempty"`
	LockedUntil time.Time `json:"locked_until,omitzero"`
}

// AddSegments adds removals of segments to a plan, up to its maximum, and returns their number. segs are
// oldest first; why returns the reason of each.
func (p *PrunePlan) AddSegments(segs []object.Segment, why func(object.Segment) string) int {
	segs = segs[:min(len(segs), PlanSegmentsMax)]
	for _, s := range segs {
		w := why(s)
		if n := len(p.Segments); n == 0 || p.Segments[n-1].Timeline != s.Timeline ||
			p.Segments[n-1].Why != w {
			p.Segments = append(p.Segments, SegmentRemoval{Timeline: s.Timeline, Why: w})
		}
		last := &p.Segments[len(p.Segments)-1]
		last.Keys = append(last.Keys, s.Key)
		last.Bytes += s.Size
	}
	return len(segs)
}

// validateSegments checks that a plan names only segments.
func (p *PrunePlan) validateSegments() error {
	n := 0
	for _, rm := range p.Segments {
		n += len(rm.Keys)
		for _, key := range rm.Keys {
			s, err := object.ParseSegmentKey(key)
			if err != nil || s.Timeline != rm.Timeline {
				return fmt.Errorf("prune plan %s: object %q is not a segment of timeline %s", p.ID, key,
					rm.Timeline)
			}
		}
	}
	if n > PlanSegmentsMax {
		return fmt.Errorf("prune plan %s: %d segments, more than %d", p.ID, n, PlanSegmentsMax)
	}
	return nil
}

// removeWorkers is how many segments are removed at once.
const removeWorkers = 16

// removeSegments removes a plan's segments. Each removal is a single step, so an interrupted prune leaves
// nothing to finish.
func (ps PrunePlans) removeSegments(ctx context.Context, p *PrunePlan, o ExecuteOptions,
) (SegmentsRemoved, error) {
	var out SegmentsRemoved
	for _, rm := range p.Segments { // oldest first
		all, err := ps.removeKeys(ctx, rm.Keys, o)
		for _, res := range all {
			if res.Gone {
				out.Gone++
				// a role without the right to read data does not know the size of each
				out.Bytes += rm.Bytes / int64(len(rm.Keys))
				continue
			}
			out.Locked++
			if res.LockedUntil.After(out.LockedUntil) {
				out.LockedUntil = res.LockedUntil
			}
		}
		if err != nil {
			return out, err
		}
	}
	return out, nil
}

// removeKeys returns the results, also those before an error.
func (ps PrunePlans) removeKeys(ctx context.Context, keys []string, o ExecuteOptions) ([]Removed, error) {
	var mu sync.Mutex
	var all []Removed
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(removeWorkers)
	for _, key := range keys {
		g.Go(func() error {
			res, err := ps.removeSegment(gctx, key, o.Now)
			if err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			all = append(all, res)
			if report := o.ReportSegment; report != nil {
				report()
			}
			return nil
		})
	}
	err := g.Wait()
	return all, err
}

func (ps PrunePlans) removeSegment(ctx context.Context, key string, now time.Time) (res Removed, err error) {
	if ok, err := ps.unlocked(ctx, key, now, &res); err != nil || !ok {
		return res, err
	}
	res.Gone, err = ps.deleteUnlocked(ctx, key, &res)
	return res, err
}
