package local

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"etcd-steward/cmd/internal/health/diagnosis"
	"etcd-steward/cmd/internal/operation/restores"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/recovery/examiner"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/wait"
)

// servesWithin is how long an etcd that was started gets to serve, before the masters are looked at again.
const servesWithin = 30 * time.Second

// beginsWithin is how long systemd gets to give a unit a process. It leaves no error if a condition fails.
const beginsWithin = 12 * time.Second

// ownEtcd returns this machine's etcd, and what controls it.
func (j *job) ownEtcd() (*session.Session, *control.Control, *host.Workload, error) {
	s, err := j.Session()
	if err != nil {
		return nil, nil, nil, err
	}
	m := s.Machine()
	e, err := m.Etcd(s.EtcdName())
	return s, diagnosis.NewControl(m), e, err
}

// start starts etcd, what it runs on, and what a plan that was closed has left stopped.
func (j *job) start(ctx context.Context) error {
	s, control, e, err := j.ownEtcd()
	if err != nil {
		return err
	}
	began, hadKubelet := time.Now(), e.Kind != host.StaticPod || control.Machine.KubeletRuns()
	err = j.startKubelet(ctx, control, e)
	if err != nil {
		return err
	}
	j.Base.Note("starting %s", e.Label())
	err = j.release(ctx, control, e) // it also has systemd read the unit again
	if err != nil {
		return err
	}
	if !hadKubelet {
		err = watchKubelet(ctx, control, e, began)
	}
	if err == nil {
		err = j.begin(ctx, control, e)
	}
	for i := range control.Machine.Parts {
		w := &control.Machine.Parts[i]
		if err == nil && w.Held {
			err = j.resume(ctx, control, w)
		}
	}
	if err == nil {
		err = awaitStart(ctx, s, control, e, began)
	}
	failure := control.FailureSince(ctx, e, began)
	if failure != nil { // no error of this step: the next look finds it, and decides what follows
		j.Base.Note("%v", failure.Err())
		return ctx.Err()
	}
	return err
}

// refusesWithin is how long a kubelet takes to refuse its settings.
const refusesWithin = 3 * time.Second

// watchKubelet returns the failure of a kubelet that has just been started. The later waits would see only
// the next failure, after systemd's pause.
func watchKubelet(ctx context.Context, control *control.Control, e *host.Workload, began time.Time) error {
	_, err := wait.Until(ctx, refusesWithin/10, refusesWithin, func() (bool, error) {
		return control.Machine.PodProcess(e) != 0, control.CheckStart(ctx, e, began)
	})
	return err
}

// awaitStart returns once etcd serves or has failed, or after a limit.
func awaitStart(ctx context.Context, s *session.Session, control *control.Control, e *host.Workload,
	began time.Time,
) error {
	_, err := wait.Until(ctx, time.Second, servesWithin, func() (bool, error) {
		if diagnosis.Latest(ctx, control, e).Down {
			return control.FailureSince(ctx, e, began) != nil || time.Since(began) > beginsWithin, nil
		}
		return isServing(ctx, s, e), nil
	})
	return err
}

// release lets a workload start. A mask is a person's setting, so they must learn that it is gone.
func (j *job) release(ctx context.Context, control *control.Control, w *host.Workload) error {
	if w.Service != nil && w.Service.Masked {
		j.Base.Note("unmasking %s", w.Unit)
	}
	return control.Release(ctx, w)
}

func (j *job) resume(ctx context.Context, control *control.Control, w *host.Workload) error {
	err := j.release(ctx, control, w)
	if err != nil {
		return err
	}
	return j.begin(ctx, control, w)
}

// begin starts a workload that is not held. systemd would let a unit that has failed finish its pause first.
func (j *job) begin(ctx context.Context, ctl *control.Control, w *host.Workload) error {
	if w.Kind == host.Unit {
		st, err := ctl.Services.State(ctx, w.Unit)
		if err == nil && st.Sub == "auto-restart" {
			return ctl.Services.Do(ctx, control.VerbRestart, w.Unit)
		}
	}
	err := ctl.WakeKubelet(ctx, j.Base.Note, w)
	if err != nil {
		return err
	}
	return ctl.Begin(ctx, w)
}

// isServing reports whether an etcd of this machine has a quorum, or has judged a login, which takes one.
func isServing(ctx context.Context, s *session.Session, e *host.Workload) bool {
	return slices.ContainsFunc(surveyOwn(ctx, s, e), func(a probe.Answer) bool {
		return a.Quorum || (a.AuthRefused && !errors.Is(a.AuthErr, probe.ErrLoginQuorum))
	})
}

// giveData changes the owner of this machine's data.
func (j *job) giveData() error {
	_, ctl, e, err := j.ownEtcd()
	if err != nil {
		return err
	}
	j.Base.Note("changing the owner of the data of %s", e.Label())
	return control.GiveData(ctl.Machine, e)
}

// startKubelet starts what a static pod needs, if that is stopped.
func (j *job) startKubelet(ctx context.Context, ctl *control.Control, e *host.Workload) error {
	m := ctl.Machine
	if e.Kind != host.StaticPod {
		return nil
	}
	units := []string{examiner.StoppedRuntime(ctx, m)}
	if m.Kubelet != nil && !m.KubeletRuns() {
		units = append(units, m.Kubelet.Unit)
	}
	for _, unit := range units {
		if unit == "" {
			continue
		}
		j.Base.Note("starting %s", unit)
		err := ctl.Services.Do(ctx, control.VerbStart, unit)
		if err != nil {
			return err
		}
	}
	return nil
}

func (j *job) stop(ctx context.Context) error {
	s, control, e, err := j.ownEtcd()
	if err != nil {
		return err
	}
	if j.Action != recovery.Rejoin {
		restores.KeepEtcdProgram(ctx, s)
	}
	j.Base.Note("stopping %s", e.Label())
	return control.Stop(ctx, e)
}

// clearWay stops an etcd that is no part of the cluster which it is to join.
func (j *job) clearWay(ctx context.Context) error {
	if !j.StopFirst {
		return nil
	}
	err := marksOf(j.Base).write(strayMark, "")
	if err != nil {
		return err
	}
	return j.stop(ctx)
}

// surveyOwn returns the answers of an etcd of this machine; none if it cannot be asked.
func surveyOwn(ctx context.Context, s *session.Session, e *host.Workload) []probe.Answer {
	access, err := s.Access()
	if err != nil {
		return nil
	}
	access.Endpoints = e.ClientURLs()
	v, err := probe.Look(ctx, access, probe.Options{GivenOnly: true})
	if err != nil {
		return nil
	}
	return v.Answers
}

// startAdded starts etcd as a voter that is in the member list, and has never run. A later run repeats what
// an interruption has left, since the member stays unstarted.
func (j *job) startAdded(ctx context.Context) error {
	_, ctl, e, err := j.ownEtcd()
	if err != nil {
		return err
	}
	dirs, err := e.DataDirs()
	if err == nil {
		err = marksOf(j.Base).write(strayMark, "")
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
		aside, isMoved, err := disk.SetAside(target, suffix, j.Why)
		if err != nil {
			return err
		}
		if isMoved {
			j.Base.Note("renamed %s to %s", dir, aside)
		}
	}
	err = disk.Prepare(m.Path(dirs[0]), uid, gid)
	if err != nil {
		return err
	}
	return control.PrepareWAL(m, e, uid, gid)
}
