package probe

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// A Comparison has the hashes of some members of a cluster, all of the same revisions. It is a part of a
// stored document. Its methods accept nil, which has no members.
type Comparison struct {
	Cluster  string            `json:"cluster_id"`
	At       time.Time         `json:"at"`
	Revision int64             `json:"revision"`
	Compact  int64             `json:"compact_revision"`
	Sums     map[string]uint32 `json:"hashes"` // by HexID
}

// HexID returns the ID of a member or a cluster as documents have it.
func HexID(id uint64) string { return fmt.Sprintf("%016x", id) }

// Of returns a member's hash, or nil.
func (c *Comparison) Of(id uint64) *Hash {
	if c == nil {
		return nil
	}
	if sum, ok := c.Sums[HexID(id)]; ok {
		return &Hash{Revision: c.Revision, Compact: c.Compact, Sum: sum}
	}
	return nil
}

// Differs reports whether the members hold different data.
func (c *Comparison) Differs() bool { return c != nil && len(distinct(c.Sums)) > 1 }

func distinct(sums map[string]uint32) []uint32 {
	return slices.Compact(slices.Sorted(maps.Values(sums)))
}

// Then returns what holds after a later comparison. A difference ends only when members of all its sides are
// found equal.
func (c *Comparison) Then(later *Comparison) *Comparison {
	if later == nil {
		return c
	}
	if !c.Differs() || later.Differs() {
		return later
	}
	again := maps.Clone(c.Sums)
	maps.DeleteFunc(again, func(id string, _ uint32) bool { _, ok := later.Sums[id]; return !ok })
	if len(distinct(again)) < len(distinct(c.Sums)) {
		return c
	}
	return later
}

// In returns what still holds in a view: nothing of another cluster or of former members, and no difference
// that the hashes of hashed refute. That is the last view with hashes, or nil.
func (c *Comparison) In(v, hashed *View) *Comparison {
	agreed := v.Agreed()
	if c == nil || c.Cluster != HexID(agreed.ClusterID) {
		return nil
	}
	left := *c
	left.Sums = maps.Clone(c.Sums)
	maps.DeleteFunc(left.Sums, func(id string, _ uint32) bool {
		isIt := func(m Member) bool { return HexID(m.ID) == id }
		return agreed.Members != nil && !slices.ContainsFunc(agreed.Members, isIt)
	})
	if hashed == nil || !left.Differs() {
		return &left
	}
	live := &Comparison{Cluster: c.Cluster, At: hashed.HashedAt.UTC(), Sums: map[string]uint32{}}
	_, live.Revision = hashed.Compared()
	for _, a := range hashed.Answering() {
		if a.ClusterID == agreed.ClusterID && a.Hash != nil && a.Hash.Revision == live.Revision {
			live.Sums[HexID(a.MemberID)], live.Compact = a.Hash.Sum, a.Hash.Compact
		}
	}
	if live.Differs() || live.At.Before(c.At) || hashed.Kept && live.Revision < c.Revision {
		return &left
	}
	return left.Then(live)
}

// SetSnapshots gives a view and its answers the hashes of the members' snapshots.
func (v *View) SetSnapshots(c *Comparison) {
	v.Snapshots = c
	for i := range v.Answers {
		a := &v.Answers[i]
		if a.SnapshotHash = nil; c != nil && c.Cluster == HexID(a.ClusterID) {
			a.SnapshotHash = c.Of(a.MemberID)
		}
	}
}
