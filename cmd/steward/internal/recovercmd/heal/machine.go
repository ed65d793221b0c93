package heal

import (
	"context"
	"errors"
	"path/filepath"
	"syscall"
	"time"

	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/examiner"
	"etcd-steward/internal/fact"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/platform"
)

// own returns this master's etcd as it is now, and its data directory.
func (p *pass) own() (m *host.Machine, e *host.Workload, dir string, err error) {
	m = p.Machine()
	e, err = m.Etcd(p.EtcdName())
	if err == nil {
		dir, err = e.DataDir()
	}
	return m, e, m.Path(dir), err
}

func (p *pass) isNewborn() bool {
	m, e, _, err := p.own()
	return err == nil && examiner.IsNewborn(m, e)
}

// nearest returns the directory that has a path, or would have it.
func nearest(dir string) (string, error) {
	target, err := disk.FollowLinks(dir)
	if err == nil {
		target, err = disk.NearestDir(target)
	}
	if err != nil {
		return "", err
	}
	return filepath.EvalSymlinks(target)
}

// mountOf returns the mount point of a directory's file system; "" if it is unknown.
func mountOf(dir string) string {
	at, err := nearest(dir)
	if err != nil {
		return ""
	}
	for at != "/" {
		var own, above syscall.Stat_t
		err := errors.Join(syscall.Stat(at, &own), syscall.Stat(filepath.Dir(at), &above))
		isRoot, _ := platform.MountRoot(at) // only newer kernels tell, but also of a bind mount
		if err != nil || isRoot || own.Dev != above.Dev {
			break
		}
		at = filepath.Dir(at)
	}
	return at
}

// vigil gathers what only this unit knows.
func (p *pass) vigil(ctx context.Context) (v recovery.HealState, _ error) {
	m, e, dir, err := p.own()
	if err != nil {
		return v, err
	}
	j := p.journal
	v = recovery.HealState{Known: j.known(), Begun: j.Begun.order(), Recent: len(j.recent(time.Now()))}
	v.Newborn = p.isNewborn()
	if j.Mount != "" && mountOf(j.Mount) != j.Mount {
		v.Unmounted = j.Mount
	}
	v.Stopped, err = isStopped(ctx, m, e)
	if err != nil {
		return v, err
	}
	v.Pause = p.readPause(ctx)
	at, err := nearest(dir)
	if err == nil {
		v.Free, err = disk.FreeSpace(at)
	}
	return v, err
}

// isStopped tells an etcd that a person has stopped from one that fails.
func isStopped(ctx context.Context, m *host.Machine, e *host.Workload) (bool, error) {
	switch {
	case e.Held:
		return true, nil
	case e.Kind == host.StaticPod:
		return !m.KubeletRuns(), nil
	case e.Kind != host.Unit:
		return false, nil // steward does not control it, which the choice says
	}
	state, err := control.New(m).Services.State(ctx, e.Unit)
	return state.Active == "inactive", err
}

func (p *pass) readPause(ctx context.Context) fact.Status {
	if p.Config.Store == "" {
		return fact.Found(false)
	}
	r, err := command.ReachRepository(ctx, p.Silent())
	if err != nil {
		return fact.Failed(err)
	}
	pause, err := r.Marks().Pause(ctx)
	if err != nil {
		return fact.Failed(err)
	}
	return fact.Found(pause.Holds(time.Now()))
}
