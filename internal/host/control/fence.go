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
	"etcd-steward/internal/platform"
	"etcd-steward/internal/wait"
)

const (
	// kubeletActs is how long a kubelet has to react to a moved manifest. It takes a second or two.
	kubeletActs = 10 * time.Second
	// kubeletStarts is how long a new kubelet may take before it starts any pod. For each dead container
	// whose control group is left, it asks the runtime for 6 seconds.
	kubeletStarts = 30 * time.Second
	// podGrace is the time between SIGTERM and SIGKILL. It is the kubelet's default.
	podGrace = 30 * time.Second
	// settling is how long a prompt kubelet takes to act on the files that it has read.
	settling = 2 * time.Second
	// runtimeActs is how long a container runtime has to finish a start that an ended kubelet had ordered.
	runtimeActs = 4 * time.Second
)

// Fence holds a control plane, calls awaitTurn unless that is nil, and holds etcd. Static pods of the control
// plane are killed, since an API server would serve its watches for another 30 seconds.
//
// A pod that the kubelet has not stopped itself may be started again. Fence then restarts the kubelet, which
// forgets the parked manifests, and watches the pods for a while.
func (c *Control) Fence(ctx context.Context, say func(string, ...any), etcd *host.Workload,
	controlPlane []*host.Workload, awaitTurn func(context.Context),
) error {
	f := podFence{control: c}
	if err := f.holdAll(ctx, say, controlPlane); err != nil {
		return err
	}
	if awaitTurn != nil {
		awaitTurn(ctx)
	}
	if err := f.holdAll(ctx, say, []*host.Workload{etcd}); err != nil {
		return err
	}
	if !f.copies && !f.idle && !f.ignored {
		if etcd.Kind != host.StaticPod {
			return nil
		}
		return wait.Sleep(ctx, sandboxEnds) // a successor that came earlier would wait for [earliestRetry]
	}
	window := c.kubeletWindow()
	if isNew, _ := c.RestartKubelet(ctx); isNew { // a failure only costs the longer watch
		window = runtimeActs
	}
	say("checking for %v that the static pods stay stopped", window)
	return f.watchPods(ctx, window)
}

// holdPod holds one static pod. If several files defined it, the kubelet may be about to start another one.
func (c *Control) holdPod(ctx context.Context, w *host.Workload) error {
	f := podFence{control: c}
	if err := f.holdPods(ctx, w); err != nil || !f.copies {
		return err
	}
	return f.watchPods(ctx, c.kubeletWindow())
}

// kubeletWindow is the time after which the kubelet has read its directory again.
func (c *Control) kubeletWindow() time.Duration { return c.Machine.ManifestCheck + settling }

// RestartKubelet restarts a kubelet that is a running unit, and reports whether it has.
func (c *Control) RestartKubelet(ctx context.Context) (bool, error) {
	kubelet := c.Machine.Kubelet
	if kubelet == nil || kubelet.Kind != host.Unit {
		return false, nil
	}
	st, err := c.Services.State(ctx, kubelet.Unit)
	if err != nil || st.PID <= 0 {
		return false, err
	}
	err = c.Services.Do(ctx, verbTryRestart, kubelet.Unit)
	return err == nil, err
}

// A podFence stops static pods. A kubelet that has reached no API server since it started does not stop them.
// It does not restart them either, once their manifests are gone.
type podFence struct {
	control   *Control
	pods      []*host.Workload
	copies    bool              // several files defined a pod
	idle      bool              // a pod had no process: the kubelet may have been starting one
	ignored   bool              // the kubelet has not stopped a pod in time
	signalled map[int]time.Time // when processes got SIGTERM
}

func (f *podFence) holdAll(ctx context.Context, say func(string, ...any), all []*host.Workload) error {
	var stops errgroup.Group // side by side, as each may take many seconds
	var pods []*host.Workload
	for _, w := range all {
		say("stopping %s", w.Label())
		if w.Kind == host.StaticPod {
			pods = append(pods, w)
		} else {
			stops.Go(func() error { return f.control.Hold(ctx, w) })
		}
	}
	if err := stops.Wait(); err != nil || len(pods) == 0 {
		return err
	}
	return f.holdPods(ctx, pods...)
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
	if !f.ignored {
		// The kubelet learns of the manifests in their order. Once it has stopped the later pods, it will not
		// start the first one again, which is the API server.
		later, limit := pods[min(1, len(pods)-1):], settling
		if pods[0].Program == "etcd" {
			limit = min(kubeletActs, cmp.Or(c.Patience, kubeletActs))
		}
		gone, err := pollFor(ctx, limit, func() (bool, error) { return c.firstAlive(later) == nil, nil })
		if f.ignored = !gone; err != nil {
			return err
		}
	}
	return f.endPods(ctx)
}

// firstAlive returns a pod that has a process, or nil.
func (c *Control) firstAlive(pods []*host.Workload) *host.Workload {
	for _, w := range pods {
		if c.Machine.PodProcess(w) != 0 {
			return w
		}
	}
	return nil
}

// endPods ends the processes of the pods in all their sandboxes. Only etcd gets the kubelet's grace period.
func (f *podFence) endPods(ctx context.Context) error {
	c := f.control
	patience := cmp.Or(c.Patience, normalPatience)
	var left *host.Workload
	var what string
	gone, err := pollFor(ctx, patience, func() (_ bool, err error) {
		for _, w := range f.pods {
			var grace time.Duration
			if w.Program == "etcd" {
				grace = min(podGrace, patience/2)
			}
			if err := f.signalPod(w, c.Machine.PodProcesses(w), grace); err != nil {
				return false, err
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

// signalPod signals some processes of a pod. Those that have ended are no error.
func (f *podFence) signalPod(w *host.Workload, pids []int, grace time.Duration) error {
	for _, pid := range pids {
		if err := f.signal(w, pid, grace); err != nil && !errors.Is(err, unix.ESRCH) {
			return fmt.Errorf("end %s: %w", w.Label(), err)
		}
	}
	return nil
}

// signal sends SIGTERM to a process once, and SIGKILL when the grace period is over, or if there is none.
func (f *podFence) signal(w *host.Workload, pid int, grace time.Duration) error {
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
	if asked || grace == 0 {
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

// watchPods returns when no pod has had a process for some time.
func (f *podFence) watchPods(ctx context.Context, window time.Duration) error {
	var back *host.Workload
	for range maxReturns {
		returned, err := pollFor(ctx, window, func() (bool, error) {
			back = f.control.firstAlive(f.pods)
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
	if len(c.stuckAPIServers(nil)) > 0 { // the kubelet may be waiting for one
		limit = settling
	} else if st, err := c.Services.State(ctx, kubelet.Unit); err == nil { // a new one would only begin again
		limit = max(limit, time.Until(st.Started.Add(kubeletStarts)).Round(time.Second))
	}
	began := time.Now()
	runs, err := pollFor(ctx, limit, func() (bool, error) {
		return c.Machine.PodProcess(w) != 0, c.CheckStart(ctx, w, began)
	})
	if err != nil || runs {
		return err
	}
	say("restarting the kubelet: it has not started %s within %v", w.Name, limit)
	if _, err := c.RestartKubelet(ctx); err != nil {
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
	for _, w := range c.stuckAPIServers(replaced) {
		st, err := c.Services.State(ctx, c.Machine.Kubelet.Unit)
		if err != nil || !st.Running() { // nothing would start it again
			return err
		}
		say("ending %s, which has no etcd and would delay the kubelet", w.Name)
		// After SIGTERM it would keep its port until its requests have timed out.
		if err := (&podFence{control: c}).signalPod(w, c.Machine.PodProcesses(w), 0); err != nil {
			return err
		}
	}
	return nil
}

// stuckAPIServers returns the static pods of API servers that run without their etcd.
func (c *Control) stuckAPIServers(replaced *host.Workload) []*host.Workload {
	return slices.DeleteFunc(c.Machine.Part("kube-apiserver"), func(w *host.Workload) bool {
		return w.Kind != host.StaticPod || c.Machine.PodProcess(w) == 0 || !c.lacksEtcd(w, replaced)
	})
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
