package membercmd

import (
	"context"
	"errors"
	"slices"
	"time"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/wait"
	"etcd-steward/membership"
	"etcd-steward/restore/planner"
)

const (
	promotedWithin = 10 * time.Minute
	readyWithin    = 3 * time.Minute
	// relaunchesMax allows for an API server that has started just before etcd served, and exits once more.
	relaunchesMax = 2
)

// awaitControlPlane waits for the API server that a node kit has started before there was an etcd. The change
// of members has succeeded whatever becomes of it, so a failure is a warning.
func awaitControlPlane(ctx context.Context, s *command.Session, b membership.Basis) {
	if !planner.HasKit(s.StateDir()) || len(etcdsWithoutData(s)) > 0 {
		return
	}
	control := control.New(s.Machine())
	for _, w := range control.Machine.Part("kube-apiserver") {
		pid, err := control.Running(ctx, w)
		if w.Held || w.Kind != host.StaticPod && pid == 0 { // nothing would start it
			continue
		}
		s.Note("waiting for %s", w.Label())
		if err == nil {
			err = awaitVoter(ctx, s, b)
		}
		if err == nil {
			err = awaitAPIServer(ctx, control, w, s.Note, readyWithin)
		}
		if err != nil {
			s.Alert("%s is not ready: %v; check its log, then: %s", w.Label(), err,
				hint.F("{steward kube verify}"))
			return
		}
		s.Note("%s is ready", w.Label())
	}
}

// awaitVoter waits for the promotion, which may be another machine's step. A learner serves no API server.
func awaitVoter(ctx context.Context, s *command.Session, b membership.Basis) error {
	access, err := s.Access()
	if err != nil {
		return err
	}
	access.Endpoints = slices.Concat(b.Endpoints(), access.Endpoints)
	promoted, err := wait.Until(ctx, time.Second, promotedWithin, func() (bool, error) {
		v, err := probe.Look(ctx, access, probe.Options{})
		if err != nil {
			return false, err
		}
		c, _ := membership.Read(v) // the next survey may succeed
		if c == nil {
			return false, nil
		}
		m, isMember := b.Added(c)
		if !isMember {
			return false, errors.New("its etcd was removed again")
		}
		return !m.Learner, nil
	})
	if err == nil && !promoted {
		err = errors.New("its etcd is still a learner")
	}
	return err
}

// awaitAPIServer waits until an API server is ready. After some crashes, the kubelet waits for up to five
// minutes before the next start, but not for a pod that is new to it.
func awaitAPIServer(ctx context.Context, c *control.Control, w *host.Workload, say func(string, ...any),
	limit time.Duration,
) error {
	var gate host.ReadyPoller
	var why error
	relaunches := 0
	ready, err := wait.Until(ctx, time.Second, limit, func() (bool, error) {
		why = gate.Ask(ctx, c.Machine, w)
		exited := w.Kind == host.StaticPod && c.Machine.PodProcess(w) == 0
		if why == nil || !exited || relaunches == relaunchesMax {
			return why == nil, nil
		}
		relaunches++
		say("restarting %s, which has exited without etcd", w.Label())
		return false, c.Relaunch(ctx, w, say, nil)
	})
	if err != nil || ready {
		return err
	}
	return why
}
