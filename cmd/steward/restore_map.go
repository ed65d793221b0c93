package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup/repo/manifest"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/address"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/rootdir"
	"etcd-steward/restore"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/move"
)

const (
	// mapFile, in the state directory, has the map with which this machine's kit was restored.
	mapFile = "map.json"
	mapMax  = 1 << 20

	cloneNeedsMap = "--clone needs other addresses than the backed-up cluster has: pass --map"
)

func mapFlag(more string) cli.Flag {
	return command.ListFlag("map", "`LIST` of the members' new names and addresses: m1=n1@10.1.0.11,..."+more)
}

// typedMap returns the map of the command line; nil if there is none.
func typedMap(s *command.Session) (*move.Map, error) {
	if len(s.Words("map")) == 0 {
		return nil, nil
	}
	return move.Parse(s.Words("map"))
}

// writeState keeps a value in a file of the state directory.
func writeState(s *command.Session, file string, v any) error {
	text, err := json.Marshal(v)
	if err != nil {
		return err
	}
	dir, err := rootdir.MakeState(s.StateDir())
	if err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(dir, file), text, 0o600)
}

func readState(s *command.Session, file string, v any) error {
	dir, err := rootdir.OpenState(s.StateDir())
	if err != nil {
		return err
	}
	text, err := rootdir.ReadFile(filepath.Join(dir, file), mapMax)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, v)
}

// savedMap returns the resolved map of this machine's kit; nil if there is none.
func savedMap(s *command.Session) (m *move.Map, err error) {
	if err := readState(s, mapFile, &m); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fail.Hint(fmt.Errorf("read the map of this machine's kit: %w", err), "pass it with --map")
	}
	return m, nil
}

// useMap lets the options follow the typed map, or the saved one if the backup is from before the move.
func (r *restoration) useMap(o *restore.Options) {
	o.Clone = r.Bool("clone")
	here := func(m manifest.ClusterMember) bool { return address.SameSet(m.PeerURLs, o.Etcd.PeerURLs) }
	o.Move = func(old []manifest.ClusterMember) ([]manifest.ClusterMember, error) {
		m, err := typedMap(r.Session)
		typed := m != nil
		switch {
		case typed:
			err = m.Resolve(old)
		case err == nil && !slices.ContainsFunc(old, here):
			m, err = savedMap(r.Session)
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
				"on each new machine: "+kitHint(r.Session, cluster.Kit{}, m.Text))
		}
		return r.moved, nil
	}
}

// checkMove completes the basis of a restore onto other addresses, and says what becomes of the old cluster.
func (r *restoration) checkMove(ctx context.Context) error {
	clone := r.Bool("clone")
	switch {
	case r.moved == nil && clone:
		return r.Usage(cloneNeedsMap)
	case r.moved == nil:
		return nil
	case clone:
		r.warnings = append(r.warnings, "This is a clone: the original cluster is not contacted, and its "+
			"repository refuses the clone's backups. Both have the same Secrets and accept the same "+
			"credentials: keep the clone away from the original's network and cloud accounts")
	default:
		r.warnings = append(r.warnings, "The new cluster REPLACES the old one: later restores use its "+
			"backups. For a copy that runs beside the old one: --clone")
	}
	if err := r.basis.Move(r.moved, clone); err != nil {
		return err
	}
	return r.site.CheckMoved(ctx, r.basis)
}
