package checkup

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/health"
)

// visitedDirectory is a directory: a cluster's, or one with further directories inside.
type visitedDirectory struct {
	dir    string
	row    *FleetRow
	inside []string
}

// visit reads a directory. A repository that has lost repository.json is recognized by its directories.
func (o *FleetOptions) visit(ctx context.Context, dir string, descend bool) visitedDirectory {
	v := visitedDirectory{dir: dir}
	parent, name := path.Split(dir)
	view := &fleetListing{st: o.Store, parent: parent, documents: map[string]fetchedDocument{}}
	if _, err := view.Get(ctx, name+"/repository.json", 0, -1); errors.Is(err, store.NotFound) {
		inside, err := directories(ctx, o.Store, dir, maxFleetDirectories)
		if err != nil {
			v.row = unreadableRow(dir, err)
			return v
		}
		if !slices.ContainsFunc(inside, isOfRepository) {
			for i := 0; descend && i < len(inside); i++ {
				v.inside = append(v.inside, dir+"/"+inside[i])
			}
			return v
		}
	}
	if o.wants(dir) {
		v.row = o.readCluster(ctx, view, dir)
	}
	return v
}

// directories returns the names of at most limit directories in a directory. Wrappers must not change keys.
func directories(ctx context.Context, st store.Store, dir string, limit int) ([]string, error) {
	switch s := st.(type) {
	case interface {
		Directories(ctx context.Context, dir string, limit int) ([]string, error)
	}:
		return s.Directories(ctx, dir, limit)
	case interface{ Unwrap() store.Store }:
		return directories(ctx, s.Unwrap(), dir, limit)
	}
	return nil, fmt.Errorf("%s cannot list directories", st)
}

func isOfRepository(directory string) bool {
	_, err := object.ParseTimeline(directory)
	return err == nil || directory+"/" == object.CoordinationPrefix
}

// readCluster returns the row of a repository. If keys are pinned and none of them has signed a backup, the
// row shows what the other keys claim, and says so.
func (o *FleetOptions) readCluster(ctx context.Context, view *fleetListing, dir string) *FleetRow {
	if err := view.load(ctx, path.Base(dir)); err != nil {
		return unreadableRow(dir, err)
	}
	policy, err := o.Trust()
	if err != nil {
		return unreadableRow(dir, err)
	}
	row := examineRepository(ctx, view, dir, policy)
	if !row.Pinned || row.Backup != nil {
		return row.conclude()
	}
	// The pins stay, so that a revoked key remains revoked.
	lenient := &trust.Policy{Ring: &trust.Ring{}}
	for _, p := range policy.Pins() {
		if lenient.Ring.AddMore(p.Pin); !p.Revoked.IsZero() {
			lenient.Ring.Revoke(p.Key, p.Revoked)
		}
	}
	claimed := examineRepository(ctx, view, dir, lenient)
	if b := claimed.Backup; b == nil || b.Signed.State != trust.Unknown || row.hasFinding(kindDamaged) ||
		row.hasFinding(string(health.BackupDamaged)) {
		return row.conclude()
	}
	claimed.Findings = slices.Insert(claimed.Findings, 0, FleetFinding{
		Severity: health.Warning, Kind: kindSignature,
		Text: "no pinned key has signed the newest backups: the row shows what unknown keys claim",
	})
	return claimed.conclude()
}

// examineRepository reads a repository with one policy.
func examineRepository(ctx context.Context, view *fleetListing, dir string, policy *trust.Policy) *FleetRow {
	row := newFleetRow(dir)
	r, err := repo.Open(ctx, view, path.Base(dir))
	if r == nil || errors.Is(err, object.ErrNewerFormat) {
		return unreadableRow(dir, err)
	}
	_, identified := r.Identity()
	if errors.Is(err, store.Unreadable) {
		row.add(health.Warning, kindUnreadable, "%v", err)
	} else if err != nil {
		row.add(health.Critical, kindDamaged, "new backups are refused: %v", err)
	}
	e := &fleetExamination{FleetRow: row, repo: r.Trusting(policy), view: view}
	if failed := e.readAll(ctx); failed != nil {
		row.add(health.Warning, kindUnreadable, "%v", failed)
	}
	if err == nil && !identified && row.Backup != nil {
		row.add(health.Warning, kindDamaged, "repository.json is missing")
	}
	return row
}
