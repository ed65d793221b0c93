package act

import (
	"context"
	"fmt"
	"path/filepath"

	"etcd-steward/internal/host"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/host/setup"
	"etcd-steward/restore"
)

// rebuild builds the new data directory where a rename can put it in place. etcd may still run.
func (j *job) rebuild(ctx context.Context) error {
	dirs, err := j.dirs()
	if err != nil {
		return err
	}
	next := make([]string, 2) // of the data, and of a separate WAL
	for i, dir := range dirs {
		if next[i], err = disk.SuccessorPath(dir, j.suffix()); err != nil {
			return err
		}
	}
	if disk.Exists(next[0]) { // an earlier run has built it; the restore renames it when it is complete
		return adoptRebuilt(ctx, j, next[0])
	}
	ids, err := j.site.Identities(ctx, j.Plan)
	if err != nil {
		return err
	}
	uid, gid, err := ownerOf(j.machine, j.etcd, dirs[0])
	if err != nil {
		return err
	}
	p, err := restore.Prepare(ctx, restore.Options{
		Repo: j.site.Repo, Point: j.basis.Point(), Identities: ids,
		DataDir: next[0], WALDir: next[1], Name: j.member.Name,
		InitialCluster: j.basis.InitialCluster, InitialAdvertisePeerURLs: j.member.PeerURLs,
		InitialClusterToken: j.basis.Token, BumpRevision: &j.basis.Bump,
		ServerVersion: j.basis.ServerVersion, Owner: fmt.Sprintf("%d:%d", uid, gid),
		Progress: j.site.Progress, Clone: j.basis.Clone,
	})
	if err != nil {
		return err
	}
	res, err := p.Execute(ctx)
	if err != nil {
		return err
	}
	j.Say("revision %d rebuilt in %.1f s, HashKV %08x", res.Revision, res.Seconds, res.HashKV)
	j.Output, err = res.Built()
	return err
}

// ownerOf returns who owns the present data of an etcd, or else the user that it runs as.
func ownerOf(m *host.Machine, e *host.Workload, dataDir string) (uid, gid int, err error) {
	for _, dir := range []string{filepath.Join(dataDir, "member"), dataDir} {
		if d, err := disk.Inspect(dir); err != nil || d.Exists {
			return d.UID, d.GID, err
		}
	}
	return setup.RunsAs(m, e)
}
