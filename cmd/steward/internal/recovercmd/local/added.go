package local

import (
	"cmp"
	"context"
	"strings"
	"time"

	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
)

// startAdded starts etcd as a voter that is in the member list, and has never run. A later run repeats what
// an interruption has left, since the member stays unstarted.
func (j *job) startAdded(ctx context.Context) error {
	_, ctl, e, err := j.ownEtcd()
	if err != nil {
		return err
	}
	dirs, err := e.DataDirs()
	if err == nil {
		err = marksOf(j.Call).write(strayMark, "")
	}
	if err == nil {
		err = j.stop(ctx)
	}
	if err != nil {
		return err
	}
	var members []string
	for _, m := range j.Members {
		if m.ID == j.Member.ID {
			m.Name = j.Member.Name
		}
		members = append(members, cmp.Or(m.Name, m.ID)+"="+m.PeerURL)
	}
	tag := disk.AsideSuffix(time.Now())
	settings := map[string]string{"initial-cluster": strings.Join(members, ","), "initial-cluster-state": "existing"}
	_, err = control.Configure(ctl.Machine, e, settings, tag)
	if err == nil {
		err = j.emptyData(ctl.Machine, e, dirs, tag)
	}
	if err != nil {
		return err
	}
	return j.start(ctx)
}

// emptyData renames directories, and leaves empty ones: etcd's user may not be able to create them.
func (j *job) emptyData(m *host.Machine, e *host.Workload, dirs []string, suffix string) error {
	uid, gid, err := control.RunsAs(m, e)
	if err != nil {
		return err
	}
	for _, dir := range dirs {
		target, err := disk.FollowLinks(m.Path(dir))
		if err != nil {
			return err
		}
		aside, isMoved, err := disk.SetAside(target, suffix)
		if err != nil {
			return err
		}
		if isMoved {
			j.Call.Note("renamed %s to %s", dir, aside)
		}
	}
	err = disk.Prepare(m.Path(dirs[0]), uid, gid)
	if err != nil {
		return err
	}
	return control.PrepareWAL(m, e, uid, gid)
}
