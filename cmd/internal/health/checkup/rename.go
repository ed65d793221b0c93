package checkup

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/rootdir"
)

// renameShown is how long an earlier name is reported once setup has nothing left to do.
const renameShown = 30 * 24 * time.Hour

// readRename finds the last other name under which this machine's stewardd has backed up the same etcd in
// the same store. It uses the daemon's memory, because a master's keys may reach only its own repository.
func (k *Checkup) readRename(ctx context.Context, r reader) (found *health.ClusterRename) {
	if r.Newest == nil {
		return nil
	}
	dir, parent := filepath.Dir(k.Cluster.MemoryFile()), strings.TrimSuffix(r.Backup.Store, r.repo.Cluster())
	files, _ := rootdir.Names(dir) // only root and the daemon can read it
	var last time.Time
	for _, file := range files {
		name, isMemory := strings.CutSuffix(file, ".json")
		isConfigured := func(cl config.Cluster) bool { return cl.Name == name }
		if !isMemory || slices.ContainsFunc(k.Config.Clusters, isConfigured) {
			continue
		}
		m, _ := repo.LoadMemory(filepath.Join(dir, file))
		isSameEtcd := strings.HasPrefix(m.Newest.Manifest, r.Newest.Timeline.Cluster.String()+"-")
		if isSameEtcd && m.Store == k.location(parent+name) && m.Newest.ID.Time().After(last) {
			last, found = m.Newest.ID.Time(), &health.ClusterRename{Name: name, Repository: parent + name}
		}
	}
	if found != nil && k.Config.Trust.RosterKey != "" && k.Cluster.Secondary == "" {
		_, err := coord.ReadRoster(ctx, r.repo.Documents(), r.repo.Trust().RosterKey)
		found.NeedsSetup = errors.Is(err, coord.ErrNoRoster) || errors.Is(err, coord.ErrForeignRoster)
	}
	if found != nil && !found.NeedsSetup && r.Backup.Read.Sub(last) > renameShown {
		return nil
	}
	return found
}

// location returns how a memory names a repository of the configured store.
func (k *Checkup) location(repository string) string {
	if server := k.Config.Stores().Server(); server != "" {
		return repository + " at " + server
	}
	return repository
}
