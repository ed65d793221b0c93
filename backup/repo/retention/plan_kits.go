package retention

import (
	"context"
	"fmt"

	"etcd-steward/backup/repo/object"
)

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
