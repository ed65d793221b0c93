package planner

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/address"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/restore"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/install"
)

const (
	// mapFile, in the state directory, has the map with which this machine's kit was restored.
	mapFile = "map.json"

	cloneNeedsMap = "--clone needs other addresses than the backed-up cluster has: pass --map"
)

// typedMap returns the map of the options; nil if there is none.
func (n *Node) typedMap() (*install.AddressMap, error) {
	if len(n.Kit.Map) == 0 {
		return nil, nil
	}
	return install.ParseAddressMap(n.Kit.Map)
}

// savedMap returns the resolved map of this machine's kit; nil if there is none.
func (n *Node) savedMap() (*install.AddressMap, error) {
	m, err := atomicfile.ReadState[*install.AddressMap](n.StateDir, mapFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fail.Hint(fmt.Errorf("read the map of this machine's kit: %w", err), "pass it with --map")
	}
	return m, nil
}

// useMap lets the options follow the typed map, or the saved one if the backup is from before the move.
func (r *Restoration) useMap(o *restore.Options) {
	o.Clone = r.options.Clone
	here := func(m object.ClusterMember) bool { return address.SameSet(m.PeerURLs, o.Etcd.PeerURLs) }
	o.Move = func(old []object.ClusterMember) ([]object.ClusterMember, error) {
		m, err := r.typedMap()
		typed := m != nil
		switch {
		case typed:
			err = m.Resolve(old)
		case err == nil && !slices.ContainsFunc(old, here):
			m, err = r.savedMap()
		}
		if err != nil || m == nil {
			return nil, err
		}
		moved := m.Apply(old)
		if i := slices.IndexFunc(moved, here); i >= 0 && moved[i].Name == o.Etcd.Name {
			r.moved, r.siteMap = moved, m
		} else if typed {
			return nil, fail.Refused(
				fmt.Errorf("this machine's etcd is %s at %s, which is no new member in the map", o.Etcd.Name,
					o.Etcd.PeerURLs),
				hint.F("on each new machine: %s", r.kitHint(cluster.Kit{}, m.Text).Elsewhere()))
		}
		return r.moved, nil
	}
}

// checkMove completes the basis of a restore onto other addresses, and says what becomes of the old cluster.
func (r *Restoration) checkMove(ctx context.Context) error {
	clone := r.options.Clone
	switch {
	case r.moved == nil && clone:
		return r.Usage(cloneNeedsMap)
	case r.moved == nil:
		return nil
	case clone:
		r.warnings = append(r.warnings, "This is a clone: the original cluster is not contacted, and its repository refuses the clone's backups. Both have the same Secrets and accept the same credentials: keep the clone away from the original's network and cloud accounts")
	default:
		r.warnings = append(r.warnings, "The new cluster REPLACES the old one: later restores use its backups. For a copy that runs beside the old one: --clone")
	}
	if err := r.basis.Move(r.moved, clone); err != nil {
		return err
	}
	return r.site.CheckMoved(ctx, r.basis)
}

// MapOf returns the resolved map of a restore; nil if neither the plan nor this machine has it.
func (n *Node) MapOf(b cluster.Basis) *install.AddressMap {
	if b.Map != nil {
		return b.Map
	}
	m, _ := n.savedMap()
	return m
}

// MapFrom returns the map with which this machine's kit was restored, if a backup is from before that move.
func MapFrom(stateDir string, backup *object.Manifest) (*install.AddressMap, error) {
	m, err := (&Node{StateDir: stateDir}).savedMap()
	if m == nil || len(m.Members) == 0 {
		return nil, err
	}
	for _, was := range backup.Source.Members {
		moved, found := m.MemberAt(was.PeerURLs)
		if found && moved.Old == was.Name {
			return m, nil
		}
	}
	return nil, nil
}
