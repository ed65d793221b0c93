package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/platform"
	"etcd-steward/internal/wait"
)

const (
	// kubeletActs is how long a kubelet has to react to a moved manifest. It takes a second or two.
	kubeletActs = 10 * time.Second
	// podGrace is the time between SIGTERM and SIGKILL. It is the kubelet's default.
	podGrace = 30 * time.Second
	// settling is added to the kubelet's interval, so that it can act on the files that it has read.
	settling = 2 * time.Second
	// runtimeActs is how long a container runtime has to finish a start that an ended kubelet had ordered.
	runtimeActs = 4 * time.Second
)

// Fence holds groups of workloads, one group after the other. Unless the kubelet itself has stopped every
// static pod, it then watches all of them together for one interval of the kubelet. If etcd has never run,
// a restart of the kubelet replaces that interval.
func (c *Control) Fence(ctx context.Context, say func(string, ...any), groups ...[]*host.Workload) error {
	f := podFence{control: c}
	if all := slices.Concat(groups...); slices.ContainsFunc(all, c.awaitsData) {
		groups, f.neverRan = [][]*host.Workload{all}, true // no order matters without a running etcd
	}
	for _, group := range groups {
		var stops errgroup.Group // side by side, as each may take many seconds
		var pods []*host.Workload
		for _, w := range group {
			say("stopping %s", w.Label())
			if w.Kind == host.StaticPod {
				pods = append(pods, w)
			} else {
				stops.Go(func() error { return c.Hold(ctx, w) })
			}
		}
		if err := stops.Wait(); err != nil {
			return err
		}
		if err := f.holdPods(ctx, pods...); err != nil {
			return err
		}
	}
	if !f.copies && !f.idle && len(f.signalled) == 0 {
		return nil
	}
	say("checking for %v that the static pods stay stopped", f.window())
	return f.watchPods(ctx)
}

// awaitsData reports whether a workload is an etcd as a node kit leaves it: held and empty.
func (c *Control) awaitsData(w *host.Workload) bool {
	dir, err := w.DataDir()
	if w.Program != "etcd" || !w.Held || err != nil {
		return false
	}
	d, err := disk.Inspect(c.Machine.Path(dir))
	return err == nil && (!d.Exists || d.Empty)
}

// holdPod holds one static pod. If several files defined it, the kubelet may be about to start another one.
func (c *Control) holdPod(ctx context.Context, w *host.Workload) error {
	f := podFence{control: c}
	if err := f.holdPods(ctx, w); err != nil || !f.copies {
		return err
	}
	return f.watchPods(ctx)
}

// kubeletWindow is the time after which the kubelet has read its directory again.
func (c *Control) kubeletWindow() time.Duration { return c.Machine.ManifestCheck + settling }

// A podFence stops static pods. A kubelet that has reached no API server since it started does not stop them.
// It does not restart them either, once their manifests are gone.
type podFence struct {
	control   *Control
	pods      []*host.Workload
	copies    bool              // several files defined a pod
	idle      bool              // a pod had no process: the kubelet may have been starting one
	signalled map[int]time.Time // when processes got SIGTERM
	neverRan  bool              // etcd is held and empty, so the pods have nothing to finish
	forgotten bool              // the kubelet has restarted since the manifests were parked
}

// window is the time for which a parked pod can still start.
func (f *podFence) window() time.Duration {
	if f.forgotten {
		return runtimeActs
	}
	return f.control.kubeletWindow()
}

// restartKubelet reports whether a new kubelet runs. A new kubelet knows no pod whose manifest is parked.
// A failure only costs the usual waits.
func (c *Control) restartKubelet(ctx context.Context) bool {
	kubelet := c.Machine.Kubelet
	if kubelet == nil || kubelet.Kind != host.Unit {
		return false
	}
	st, err := c.Services.State(ctx, kubelet.Unit)
	return err == nil && st.PID > 0 && c.Services.Do(ctx, verbTryRestart, kubelet.Unit) == nil
}

// holdPods parks the manifests of pods, and returns when their processes have ended.
func (f *podFence) holdPods(ctx context.Context, pods ...*host.Workload) error {
	c := f.control
	for _, w := range pods {
		if err := c.checkOwner(w); err != nil {
			return err
		}
		f.idle = f.idle || c.Machine.PodProcess(w) == 0
		several, err := c.parkPod(w)
		if err != nil {
			return err
		}
		f.pods, f.copies = append(f.pods, w), f.copies || several
	}
	f.forgotten = f.neverRan && len(pods) > 0 && c.restartKubelet(ctx)
	if len(f.signalled) == 0 && !f.forgotten { // otherwise waiting for the kubelet has failed before
		limit := min(kubeletActs, cmp.Or(c.Patience, kubeletActs))
		gone := func() (bool, error) { return f.firstAlive() == nil, nil }
		if _, err := pollFor(ctx, limit, gone); err != nil {
			return err
		}
	}
	return f.endPods(ctx)
}

// firstAlive returns a pod that has a process, or nil.
func (f *podFence) firstAlive() *host.Workload {
	for _, w := range f.pods {
		if f.control.Machine.PodProcess(w) != 0 {
			return w
		}
	}
	return nil
}

// endPods ends the processes of the pods in all their sandboxes, as the kubelet would.
func (f *podFence) endPods(ctx context.Context) error {
	c := f.control
	patience := cmp.Or(c.Patience, normalPatience)
	grace := min(podGrace, patience/2)
	if f.neverRan { // an API server without etcd would use the whole period
		grace = time.Second
	}
	var left *host.Workload
	var what string
	gone, err := pollFor(ctx, patience, func() (_ bool, err error) {
		for _, w := range f.pods {
			for _, pid := range c.Machine.PodProcesses(w) {
				if err := f.signalPod(w, pid, grace); err != nil && !errors.Is(err, unix.ESRCH) {
					return false, fmt.Errorf("end %s: %w", w.Label(), err)
				}
			}
		}
		for _, left = range f.pods {
			if what, err = c.Process(ctx, left); err != nil || what != "" {
				return false, err
			}
		}
		return true, nil
	})
	if err != nil || gone {
		return err
	}
	return explainRunning(left, what, patience)
}

// signalPod sends SIGTERM to a process once, and SIGKILL when the grace period is over.
func (f *podFence) signalPod(w *host.Workload, pid int, grace time.Duration) error {
	m := f.control.Machine
	since, asked := f.signalled[pid]
	if asked && time.Since(since) < grace || m.ProcDir() != "/proc" { // there, numbers have another meaning
		return nil
	}
	fd, err := platform.OpenProcess(pid)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }()
	if !slices.Contains(m.PodProcesses(w), pid) { // the number may be another process's by now
		return nil
	}
	if asked {
		return platform.SignalProcess(fd, unix.SIGKILL)
	}
	if f.signalled == nil {
		f.signalled = map[int]time.Time{}
	}
	f.signalled[pid] = time.Now()
	return platform.SignalProcess(fd, unix.SIGTERM)
}

// maxReturns is how often held pods are ended again.
const maxReturns = 3

// watchPods returns when no pod has had a process for one interval of the kubelet.
func (f *podFence) watchPods(ctx context.Context) error {
	var back *host.Workload
	for range maxReturns {
		returned, err := pollFor(ctx, f.window(), func() (bool, error) {
			back = f.firstAlive()
			return back != nil, nil
		})
		if err != nil || !returned {
			return err
		}
		if err := f.endPods(ctx); err != nil {
			return err
		}
	}
	return fail.Refused(fmt.Errorf("%s keeps restarting after its manifests were moved", back.Label()),
		hint.F("check {ls -la %s}, run {systemctl restart kubelet}, and repeat the command", f.control.Machine.Manifests))
}

// WakeKubelet waits for the process of a released static pod, and restarts the kubelet once if none appears.
// A kubelet without an API server never starts a changed pod otherwise. For a unit, it does nothing.
func (c *Control) WakeKubelet(ctx context.Context, say func(string, ...any), w *host.Workload) error {
	kubelet := c.Machine.Kubelet
	if w.Kind != host.StaticPod || kubelet == nil || kubelet.Kind != host.Unit {
		return nil
	}
	limit := max(kubeletActs, c.kubeletWindow())
	began := time.Now()
	runs, err := pollFor(ctx, limit, func() (bool, error) {
		return c.Machine.PodProcess(w) != 0, c.CheckStart(ctx, w, began)
	})
	if err != nil || runs {
		return err
	}
	say("restarting the kubelet: it has not started %s within %v", w.Name, limit)
	err = c.Services.Do(ctx, verbTryRestart, kubelet.Unit)
	if err != nil {
		return err
	}
	return c.endStuckAPIServers(ctx, say, nil)
}

const processPoll = 100 * time.Millisecond

// pollFor reports whether a condition on processes is met within a limit.
func pollFor(ctx context.Context, limit time.Duration, met func() (bool, error)) (bool, error) {
	ok, err := wait.Until(ctx, processPoll, limit, met)
	if err != nil && errors.Is(err, context.Cause(ctx)) {
		err = fmt.Errorf("wait for a process: %w", err)
	}
	return ok, err
}

// endStuckAPIServers follows every restart of the kubelet. Before a new kubelet starts a static pod, it asks
// its API server for the mirror pod, and one that has no etcd lets it wait twice for a minute. A closed port
// refuses at once. No manifest is moved, so the kubelet starts the API server again whatever becomes of this
// process. replaced is a pod whose process is about to be ended, or nil.
func (c *Control) endStuckAPIServers(ctx context.Context, say func(string, ...any),
	replaced *host.Workload,
) error {
	m := c.Machine
	for _, w := range m.Part("kube-apiserver") {
		pids := m.PodProcesses(w)
		if w.Kind != host.StaticPod || len(pids) == 0 || !c.lacksEtcd(w, replaced) {
			continue
		}
		st, err := c.Services.State(ctx, m.Kubelet.Unit)
		if err != nil || !st.Running() { // nothing would start it again
			return err
		}
		say("ending %s, which has no etcd and would delay the kubelet", w.Name)
		for _, pid := range pids {
			// After SIGTERM it would keep its port until its requests have timed out.
			f := podFence{control: c, signalled: map[int]time.Time{pid: {}}}
			err = f.signalPod(w, pid, 0)
			if err != nil && !errors.Is(err, unix.ESRCH) {
				return fmt.Errorf("end %s: %w", w.Label(), err)
			}
		}
	}
	return nil
}

// lacksEtcd reports whether an API server's only etcd is a static pod here that is down or being replaced.
func (c *Control) lacksEtcd(apiServer, replaced *host.Workload) bool {
	servers := apiServer.MainEtcdServers()
	e := c.Machine.EtcdAt(servers)
	isOther := func(url string) bool { return !e.Serves([]string{url}) }
	if e == nil || e.Kind != host.StaticPod || slices.ContainsFunc(servers, isOther) {
		return false
	}
	return (replaced != nil && replaced.Manifest == e.Manifest) || c.Machine.PodProcess(e) == 0
}
