package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/wait"
)

// Control starts and stops workloads. All calls are idempotent, and can be interrupted and repeated. They
// refuse to touch an etcd that a distribution manages.
type Control struct {
	Machine  *host.Machine
	Services Services
	// Patience bounds the wait for a process to start or to end; 0 means 2 minutes.
	Patience time.Duration
	// Diagnose, if set, ends a wait for etcd once its start has failed. It returns the failure of the
	// latest start; nil if etcd runs, or has not started since that time.
	Diagnose func(ctx context.Context, c *Control, e *host.Workload, since time.Time) *host.Cause
}

const normalPatience = 2 * time.Minute

// New returns the control of a machine over systemd's D-Bus. It connects on first use: static pods
// need no systemd.
func New(m *host.Machine) *Control {
	bus := &systemd{}
	if m.Root != "/" {
		bus.socket = m.Path("/run/dbus/system_bus_socket")
	}
	return &Control{Machine: m, Services: bus}
}

// Start starts a unit, and waits until systemd considers it started. For a static pod it ends a Hold, and
// waits for the process.
func (c *Control) Start(ctx context.Context, w *host.Workload) error {
	return c.start(ctx, w, VerbStart)
}

// Begin is Start without the wait for a unit: the members of a new cluster wait for each other.
func (c *Control) Begin(ctx context.Context, w *host.Workload) error {
	return c.start(ctx, w, VerbBegin)
}

func (c *Control) start(ctx context.Context, w *host.Workload, verb Verb) error {
	if err := c.checkOwner(w); err != nil {
		return err
	}
	if w.Kind == host.Unit {
		return c.Services.Do(ctx, verb, w.Unit)
	}
	if err := c.unparkPod(w); err != nil {
		return err
	}
	return c.waitFor(ctx, w, true)
}

// Stop stops a workload, and waits until its process has ended. It holds a static pod, which cannot be
// stopped otherwise.
func (c *Control) Stop(ctx context.Context, w *host.Workload) error {
	if w.Kind == host.StaticPod {
		return c.Hold(ctx, w)
	}
	if err := c.checkOwner(w); err != nil {
		return err
	}
	return c.stopUnit(ctx, w)
}

func (c *Control) stopUnit(ctx context.Context, w *host.Workload) error {
	if err := c.Services.Do(ctx, VerbStop, w.Unit); err != nil {
		return err
	}
	return c.waitFor(ctx, w, false)
}

// Hold stops a workload and keeps it from starting, also after a reboot, until Release. A unit gets a drop-in
// with an assertion that fails, since a mask is impossible above a unit file in /etc. A static pod's manifest
// moves to steward-parked, beside the kubelet's directory.
func (c *Control) Hold(ctx context.Context, w *host.Workload) error {
	if err := c.checkOwner(w); err != nil {
		return err
	}
	if w.Kind == host.StaticPod {
		return c.holdPod(ctx, w)
	}
	// Hold it before it stops: nothing can start it in between.
	if err := holdUnit(c.Machine, w.Unit); err != nil {
		return err
	}
	if err := c.Services.Reload(ctx); err != nil {
		return err
	}
	w.Held = true
	return c.stopUnit(ctx, w)
}

// Release ends a Hold, and removes a mask. The kubelet then starts a static pod by itself; a unit needs
// Start.
func (c *Control) Release(ctx context.Context, w *host.Workload) error {
	if err := c.checkOwner(w); err != nil {
		return err
	}
	if w.Kind == host.StaticPod {
		return c.unparkPod(w)
	}
	if err := releaseUnit(c.Machine, w.Unit); err != nil {
		return err
	}
	if err := c.Services.Unmask(ctx, w.Unit); err != nil {
		return err
	}
	if err := c.Services.Reload(ctx); err != nil {
		return err
	}
	w.Held = false
	return nil
}

// checkOwner refuses workloads that a distribution manages, or docker alone runs.
func (c *Control) checkOwner(w *host.Workload) error {
	if w.Kind == host.Container {
		return fail.Hint(w.CheckWritable(), w.ByHand())
	}
	return c.Machine.Refuse(host.Other)
}

// Enable makes a unit start with the machine, or not. The kubelet starts every static pod that is not held.
func (c *Control) Enable(ctx context.Context, w *host.Workload, on bool) error {
	if err := c.checkOwner(w); err != nil || w.Kind == host.StaticPod {
		return err
	}
	return c.Services.Enable(ctx, w.Unit, on)
}

// Reload makes systemd read its files again, after Configure. It does nothing if there are only static pods:
// the kubelet notices changed manifests.
func (c *Control) Reload(ctx context.Context) error {
	if slices.ContainsFunc(slices.Concat(c.Machine.Etcds, c.Machine.Parts),
		func(w host.Workload) bool { return w.Kind == host.Unit }) {
		return c.Services.Reload(ctx)
	}
	return nil
}

// Running returns the process of a workload; 0 if there is none, -1 if its number is unknown. For an etcd,
// this includes any process that holds the lock of its database.
func (c *Control) Running(ctx context.Context, w *host.Workload) (pid int, err error) {
	if w.Kind == host.Unit {
		st, err := c.Services.State(ctx, w.Unit)
		if err != nil || st.PID > 0 {
			return st.PID, err
		}
		if st.Running() {
			return -1, nil
		}
	} else if pid := c.Machine.PodProcess(w); pid > 0 {
		return pid, nil
	}
	if dir, err := w.DataDir(); w.Program == "etcd" && w.Unclear == nil && err == nil {
		return disk.Holder(c.Machine.Path(dir))
	}
	return 0, nil
}

// Process describes the process of a workload, as in "process 12"; "" if there is none.
func (c *Control) Process(ctx context.Context, w *host.Workload) (string, error) {
	pid, err := c.Running(ctx, w)
	if err != nil || pid == 0 {
		return "", err
	}
	if pid > 0 {
		return fmt.Sprintf("process %d", pid), nil
	}
	if w.Kind == host.Unit {
		if st, err := c.Services.State(ctx, w.Unit); err == nil && st.Sub == "auto-restart" {
			return "systemd keeps restarting it", nil
		} else if err == nil && st.Running() {
			return fmt.Sprintf("systemd reports %s, %s", st.Active, st.Sub), nil
		}
	}
	return "a process that is not visible from here has its database open", nil
}

// waitFor waits until a workload has a process, or has none.
func (c *Control) waitFor(ctx context.Context, w *host.Workload, running bool) error {
	patience := cmp.Or(c.Patience, normalPatience)
	var unknown, failed error
	began := time.Now()
	reached, err := wait.Until(ctx, processPoll, patience, func() (bool, error) {
		pid, err := c.Running(ctx, w)
		unknown = err
		if running && pid == 0 { // a process that ends at once is rarely seen
			failed = c.CheckStart(ctx, w, began)
		}
		return failed != nil || (err == nil && (pid != 0) == running), context.Cause(ctx)
	})
	if reached {
		return failed
	}
	if err != nil {
		return fmt.Errorf("wait for %s: %w", w.Label(), err)
	}
	what, err := c.Process(ctx, w)
	if err = errors.Join(unknown, err); err != nil {
		return err
	}
	if !running {
		return explainRunning(w, what, patience)
	}
	return fail.Hint(fmt.Errorf("%s did not start within %v", w.Label(), patience),
		hint.F("{systemctl status kubelet}; {crictl ps -a --name %s}", w.Program))
}

// explainRunning returns the error of a workload that does not stop, with a command that stops it.
func explainRunning(w *host.Workload, what string, patience time.Duration) error {
	const why = "a kubelet that has not reached an API server since it started does not stop static pods"
	pid, known := strings.CutPrefix(what, "process ")
	advice := hint.F("{systemctl status %s}", w.Unit)
	switch {
	case known && w.Kind == host.StaticPod:
		advice = hint.F("{kill %s}, and repeat the command: %s", pid, why)
	case known:
		advice = hint.F("{ps -fp %s} shows the process; %s", pid, advice)
	case w.Kind == host.StaticPod:
		advice = hint.F("{crictl ps --name %s} shows the container, and {crictl stop ID} stops it: %s", w.Program, why)
	}
	return fail.Hint(fmt.Errorf("%s still runs after %v: %s", w.Label(), patience, what), advice)
}
