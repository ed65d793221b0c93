package install

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
)

// HoldEtcds holds every etcd of the machine that is not held. If there are any, it must be called before
// Prepare: they would start on an empty directory as soon as their files are there, and Hold parks the
// present manifest where Execute writes that of the kit.
func HoldEtcds(ctx context.Context, c *control.Control) error {
	for i := range c.Machine.Etcds {
		if e := &c.Machine.Etcds[i]; !e.Held && e.Kind != host.Container {
			if err := c.Hold(ctx, e); err != nil {
				return fmt.Errorf("hold %s until it has data: %w", e.Label(), err)
			}
		}
	}
	return nil
}

// Boot brings the machine to where a reboot would, except that every etcd is held until it has data. Units
// that started with the kit's machine do so here, too. It returns the names of the units that it has started.
func (p *Plan) Boot(ctx context.Context, c *control.Control) (started []string, err error) {
	if err := c.Services.Reload(ctx); err != nil {
		return nil, err
	}
	if err := HoldEtcds(ctx, c); err != nil {
		return nil, err
	}
	m := c.Machine
	for i := range m.Etcds {
		err = errors.Join(err, p.enable(ctx, c, &m.Etcds[i]))
	}
	others := slices.Clone(m.Parts)
	if m.Kubelet != nil {
		others = append(others, *m.Kubelet)
	}
	for i := range others {
		w := &others[i]
		if w.Kind != host.Unit || !slices.Contains(p.enabled, w.Unit) || w.Held {
			continue
		}
		one := p.enable(ctx, c, w)
		// It may run with the files of an earlier kit. A restore restarts the control plane, but no kubelet.
		if one == nil && i == len(m.Parts) {
			one = c.Stop(ctx, w)
		}
		if one == nil {
			one = c.Begin(ctx, w)
		}
		if one == nil {
			started = append(started, w.Unit)
		}
		err = errors.Join(err, one)
	}
	return started, err
}

func (p *Plan) enable(ctx context.Context, c *control.Control, w *host.Workload) error {
	if w.Kind != host.Unit || !slices.Contains(p.enabled, w.Unit) {
		return nil
	}
	return c.Enable(ctx, w, true)
}
