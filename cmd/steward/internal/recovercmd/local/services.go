package local

import (
	"context"
	"time"

	"etcd-steward/cmd/internal/incident"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/healthcmd"
	"etcd-steward/cmd/steward/internal/restorecmd"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/setup"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/wait"
)

// servesWithin is how long an etcd that was started gets to serve, before the masters are looked at again.
const servesWithin = 30 * time.Second

// ownEtcd returns this machine's etcd, and what controls it.
func (j *job) ownEtcd() (*command.Session, *setup.Control, *host.Workload, error) {
	s, err := j.Session()
	if err != nil {
		return nil, nil, nil, err
	}
	m := s.Machine()
	e, err := m.Etcd(s.EtcdName())
	return s, setup.NewControl(m), e, err
}

// start starts etcd, what it runs on, and what a plan that was closed has left stopped.
func (j *job) start(ctx context.Context) error {
	s, control, e, err := j.ownEtcd()
	if err != nil {
		return err
	}
	err = j.startKubelet(ctx, control, e)
	if err != nil {
		return err
	}
	j.Call.Note("starting %s", e.Label())
	all := []*host.Workload{e}
	for i := range control.Machine.Parts {
		if control.Machine.Parts[i].Held {
			all = append(all, &control.Machine.Parts[i])
		}
	}
	for _, w := range all {
		err = control.Release(ctx, w)
		if err == nil {
			err = control.WakeKubelet(ctx, j.Call.Note, w)
		}
		if err == nil {
			err = control.Begin(ctx, w)
		}
		if err != nil {
			return err
		}
	}
	_, err = wait.Until(ctx, time.Second, servesWithin, func() (bool, error) {
		a := askOwn(ctx, s, e)
		return a != nil && a.Quorum, nil
	})
	return err
}

// startKubelet starts what a static pod needs, if that is stopped.
func (j *job) startKubelet(ctx context.Context, control *setup.Control, e *host.Workload) error {
	m := control.Machine
	if e.Kind != host.StaticPod {
		return nil
	}
	units := []string{healthcmd.StoppedRuntime(ctx, m)}
	if m.Kubelet != nil && !m.KubeletRuns() {
		units = append(units, m.Kubelet.Unit)
	}
	for _, unit := range units {
		if unit == "" {
			continue
		}
		j.Call.Note("starting %s", unit)
		err := control.Services.Do(ctx, setup.VerbStart, unit)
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
	if j.Action != incident.Rejoin {
		restorecmd.KeepEtcdProgram(ctx, s)
	}
	j.Call.Note("stopping %s", e.Label())
	return control.Stop(ctx, e)
}

// clearWay stops an etcd that is no part of the cluster which it is to join.
func (j *job) clearWay(ctx context.Context) error {
	if !j.StopFirst {
		return nil
	}
	err := marksOf(j.Call).write(strayMark, "")
	if err != nil {
		return err
	}
	return j.stop(ctx)
}

// askOwn returns nil unless an etcd of this machine answers.
func askOwn(ctx context.Context, s *command.Session, e *host.Workload) *probe.Answer {
	access, err := s.Access()
	if err != nil {
		return nil
	}
	access.Endpoints = e.ClientURLs()
	v, err := probe.Look(ctx, access, probe.Options{GivenOnly: true})
	if err != nil || len(v.Answering()) == 0 {
		return nil
	}
	return v.Answering()[0]
}

// isKeyless reports whether an etcd answers, and never had a key.
func isKeyless(ctx context.Context, s *command.Session, e *host.Workload) bool {
	a := askOwn(ctx, s, e)
	return a != nil && a.Revision == 1
}
