package cluster

import (
	"context"
	"fmt"
	"net/url"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
)

// CheckCanFence returns an error if the etcd or the control plane of a machine could not be kept stopped, or not
// be started as planned. The warnings name lesser risks.
func CheckCanFence(m *host.Machine, etcd *host.Workload) (warnings []string, err error) {
	for _, w := range append([]host.Workload{*etcd}, m.Parts...) {
		if w.Kind != host.StaticPod {
			continue
		}
		if err := w.RefuseCopies(m.CopiesOf(&w)); err != nil {
			return nil, err
		}
	}
	if err := etcd.Changeable(); err != nil {
		return nil, err
	}
	if warnings, err = checkForced(etcd); err != nil {
		return nil, err
	}
	more, err := host.CheckStarters(m, etcd)
	return append(warnings, more...), err
}

// reportFence is CheckCanFence as a part of a step.
func reportFence(j *job) error {
	warnings, err := CheckCanFence(j.machine, j.etcd)
	for _, w := range warnings {
		term.Warn(j.Say, "%s", w)
	}
	return err
}

// awaitClosed waits until nothing listens on the ports of stopped workloads. It finds processes that were
// started by hand, or that outlive their unit.
func awaitClosed(ctx context.Context, pace Pace, stopped []*host.Workload) error {
	var urls []string
	for _, w := range stopped {
		if w.Program == "etcd" {
			urls = append(urls, w.ClientURLs()...)
		} else {
			urls = append(urls, host.ControlPlaneURL(w))
		}
	}
	at, err := awaitSilence(ctx, pace, urls)
	if err != nil || at == "" {
		return err
	}
	u, err := url.Parse(at)
	if err != nil {
		return err
	}
	return fail.Refused(fmt.Errorf("%s is still open after etcd and the control plane were stopped", u.Host),
		hint.F("stop the process that {ss -ltnp} sport = :%s shows, then: {steward restore run}", u.Port()))
}

// awaitSilence waits until none of the URLs accepts connections. If that takes too long, it returns one that
// does.
func awaitSilence(ctx context.Context, pace Pace, urls []string) (at string, err error) {
	_, err = wait.Until(ctx, pace.Poll, pace.Silent, func() (_ bool, err error) {
		at, err = firstAnswering(ctx, urls)
		return at == "", err
	})
	if err != nil {
		return "", err
	}
	return at, nil
}
