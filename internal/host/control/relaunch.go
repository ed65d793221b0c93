package control

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/platform"
)

// Relaunch calls change, which may edit the workload's files or be nil, and restarts the workload once. It
// returns when a new process runs, which need not be ready yet. A workload that is down is started.
//
// Unlike with Restart, systemd or the kubelet both stop and start it. So it does not stay stopped if the
// caller is killed.
func (c *Control) Relaunch(ctx context.Context, w *host.Workload, say func(string, ...any),
	change func() error,
) error {
	if err := c.checkOwner(w); err != nil {
		return err
	}
	if w.Held {
		return fail.Refused(fmt.Errorf("%s is held, and cannot restart", w.Label()),
			hint.F("{steward plan list} shows the plan that holds it; without one: %s", ReleaseByHand(w)))
	}
	if change == nil {
		change = func() error { return nil }
	}
	if w.Kind == host.StaticPod {
		return (&podRestart{Control: c, w: w, say: say}).replacePod(ctx, change)
	}
	if err := change(); err != nil {
		return err
	}
	err := c.relaunchUnit(ctx, w)
	if err != nil || w != c.Machine.Kubelet {
		return err
	}
	return c.endStuckAPIServers(ctx, say, nil)
}

// staysDown is how long a restarted unit must be down to count as failed. It passes such states briefly.
const staysDown = 5 * time.Second

func (c *Control) relaunchUnit(ctx context.Context, w *host.Workload) error {
	if err := c.Services.Reload(ctx); err != nil {
		return err
	}
	old, err := c.Services.State(ctx, w.Unit)
	if err != nil {
		return err
	}
	if err := c.Services.Do(ctx, VerbRestart, w.Unit); err != nil {
		return err
	}
	now, started, alive := old, false, time.Now()
	_, err = pollFor(ctx, cmp.Or(c.Patience, normalPatience), func() (_ bool, err error) {
		now, err = c.Services.State(ctx, w.Unit)
		if now.Running() && now.Sub != "auto-restart" {
			alive = time.Now()
		}
		// A unit that starts a detached container has no process.
		started = now.PID > 0 && now.PID != old.PID ||
			now.Active == "active" && now.Invocation != old.Invocation
		return started || time.Since(alive) > staysDown, err
	})
	if err != nil || started {
		return err
	}
	return fail.Hint(fmt.Errorf("%s did not restart: systemd reports %s", w.Label(),
		cmp.Or(now.Sub, now.Active)),
		hint.F("{journalctl -u %s -e} shows its log; {steward doctor -u %s} explains it", w.Unit, w.Unit))
}

// A podRestart makes the kubelet replace a static pod.
type podRestart struct {
	*Control
	w   *host.Workload
	say func(string, ...any)
	old []int // processes from before the change
}

func (r *podRestart) replacePod(ctx context.Context, change func() error) error {
	m := r.Machine
	if err := errors.Join(r.w.RefuseCopies(m.CopiesOf(r.w)), r.checkKubelet(ctx)); err != nil {
		return err
	}
	before, err := readFile(m, r.w.Manifest)
	if err != nil {
		return err
	}
	r.old = m.PodProcesses(r.w)
	if err := change(); err != nil {
		return err
	}
	after, err := readFile(m, r.w.Manifest)
	if err != nil {
		return err
	}
	if samePod(before, after) {
		r.old = append(r.old, m.PodProcesses(r.w)...)
		if err := toggleMark(m, r.w.Manifest, after); err != nil {
			return fmt.Errorf("restart %s: %w", r.w.Label(), err)
		}
	}
	if r.w, err = m.WithManifest(r.w, after); err != nil {
		return err
	}
	return r.awaitPod(ctx)
}

// kubeletUnit returns the unit of the kubelet, or "".
func (r *podRestart) kubeletUnit() string {
	if r.Machine.Kubelet == nil {
		return ""
	}
	return r.Machine.Kubelet.Unit
}

// checkKubelet refuses if the kubelet is stopped: the pod would restart at an unknown later time.
func (r *podRestart) checkKubelet(ctx context.Context) error {
	if r.kubeletUnit() == "" {
		return nil
	}
	st, err := r.Services.State(ctx, r.kubeletUnit())
	if err != nil || st.Running() || r.Machine.KubeletRuns() {
		return err
	}
	return fail.Refused(fmt.Errorf("%s cannot restart: the kubelet is not running", r.w.Label()),
		hint.F("{systemctl start %s}, then repeat the command", r.kubeletUnit()))
}

// samePod reports whether two manifests differ at most in their layout, which the kubelet ignores.
func samePod(a, b []byte) bool {
	var x, y any
	return conf.DecodeYAML(a, &x) == nil && conf.DecodeYAML(b, &y) == nil && reflect.DeepEqual(x, y)
}

// restartMark is the path of the annotation that makes a pod a new one for the kubelet. Ending the process
// instead would count as a crash, and the kubelet would delay every further start by 10 seconds or more.
var restartMark = []string{"metadata", "annotations", "etcd-steward/restarted"}

func withMark(text []byte) *yamlText {
	y := &yamlText{text: text}
	y.setValue(`"true"`, restartMark...)
	return y
}

// toggleMark adds restartMark to a manifest, or removes it. The second call restores every byte.
func toggleMark(m *host.Machine, file string, text []byte) error {
	real, err := disk.Resolve(m.Path(file))
	if err != nil {
		return err
	}
	kept := editor{m, "restart"}.keptPath(file)
	previous, err := readFile(m, kept)
	y := &yamlText{text: text, err: err}
	switch {
	case y.valueAt(restartMark...) == "":
		y.setValue(`"true"`, restartMark...)
	case bytes.Equal(withMark(previous).text, text):
		y.text = previous
	default:
		y.removeKey(restartMark...)
	}
	if err := errors.Join(y.err, disk.MkdirAll(filepath.Dir(m.Path(kept)), 0o755)); err != nil {
		return err
	}
	if y.valueAt(restartMark...) != "" {
		if err := writeLike(m.Path(kept), real, text, 0o600); err != nil {
			return err
		}
	}
	return writeLike(real, real, y.text, 0o600)
}

// sortProcesses returns the pod's processes from before and after the change. A crash-looping pod can start
// once more with its previous flags.
func (r *podRestart) sortProcesses() (stale, fresh []int) {
	for _, pid := range r.Machine.PodProcesses(r.w) {
		if slices.Contains(r.old, pid) || r.w.Outdated(r.Machine, pid) {
			stale = append(stale, pid)
		} else {
			fresh = append(fresh, pid)
		}
	}
	return stale, fresh
}

func (r *podRestart) isReplaced() (bool, error) {
	stale, fresh := r.sortProcesses()
	return len(stale) == 0 && len(fresh) > 0, nil
}

// If a pod's predecessor still runs, the kubelet tries to start it again after 10 to 15 seconds.
const (
	earliestRetry = 10 * time.Second
	latestRetry   = 15 * time.Second
	// sandboxEnds is how long the kubelet takes to finish a pod whose process has exited.
	sandboxEnds = 1500 * time.Millisecond
)

// awaitKubelet reports whether the kubelet replaces the pod by itself.
func (r *podRestart) awaitKubelet(ctx context.Context) (bool, error) {
	began, limit := time.Now(), max(kubeletActs, r.kubeletWindow())
	isGone := func() (bool, error) {
		stale, _ := r.sortProcesses()
		return len(stale) == 0, nil
	}
	gone, err := pollFor(ctx, limit, isGone)
	if err == nil && !gone && r.mayBeDraining(ctx) {
		gone, err = pollFor(ctx, podGrace, isGone)
	}
	if err != nil || !gone {
		return false, err
	}
	if done, err := pollFor(ctx, sandboxEnds, r.isReplaced); err != nil || done {
		return done, err
	}
	if len(r.old) > 0 && time.Since(began) < earliestRetry-settling { // later, it would abort the start
		_ = announceAgain(r.Machine, r.w.Manifest) // it only saves time
	}
	return pollFor(ctx, limit+latestRetry, r.isReplaced)
}

// mayBeDraining reports whether the old process may be shutting down already. etcd closes a listener, and
// then waits for its watches for 5 seconds plus two election timeouts. An API server can keep listening.
func (r *podRestart) mayBeDraining(ctx context.Context) bool {
	return r.w.Program != "etcd" || slices.ContainsFunc(r.w.ClientURLs(), func(url string) bool {
		_, addr, _ := strings.Cut(strings.TrimSuffix(url, "/"), "://")
		conn, err := (&net.Dialer{Timeout: time.Second}).DialContext(ctx, "tcp", addr)
		return err != nil || conn.Close() != nil
	})
}

// announceAgain makes the kubelet try a waiting pod now. It exchanges the manifest with a copy, which inotify
// reports as a removal and an addition. The file is never missing.
func announceAgain(m *host.Machine, manifest string) error {
	file := filepath.Join(m.Path(filepath.Dir(manifest)), filepath.Base(manifest))
	if st, err := os.Lstat(file); err != nil || !st.Mode().IsRegular() {
		return err
	}
	twin := m.Path(editor{m, "twin"}.keptPath(manifest))
	text, err := m.Tree().Read(manifest)
	if err == nil {
		err = writeLike(twin, file, text, 0o600)
	}
	if err != nil {
		return err
	}
	err = platform.Exchange(file, twin)
	return errors.Join(err, os.Remove(twin))
}

// awaitPod waits for the new process. A kubelet that has reached no API server since it started neither stops
// the old pod nor starts the new one. It is restarted first, so that a successor is certain, and then the old
// process is ended.
func (r *podRestart) awaitPod(ctx context.Context) error {
	began, patience := time.Now(), cmp.Or(r.Patience, normalPatience)
	done, err := r.awaitKubelet(ctx)
	if err != nil || done {
		return err
	}
	replaced := r.isReplaced
	if r.kubeletUnit() != "" {
		r.say("restarting the kubelet: it has not replaced %s within %v", r.w.Name,
			time.Since(began).Round(time.Second))
		if err := r.Services.Do(ctx, VerbRestart, r.kubeletUnit()); err != nil {
			return err
		}
		err = r.endStuckAPIServers(ctx, r.say, r.w)
		if err != nil {
			return err
		}
		f := podFence{control: r.Control}
		replaced = func() (bool, error) {
			stale, _ := r.sortProcesses()
			if err := f.signalPod(r.w, stale, podGrace); err != nil {
				return false, err
			}
			return r.isReplaced()
		}
	}
	if done, err = pollFor(ctx, patience, replaced); err != nil || done {
		return err
	}
	return fail.Hint(fmt.Errorf("%s did not restart within %v", r.w.Label(), patience),
		hint.F("{systemctl status kubelet}; {crictl ps -a --name %s}", r.w.Program))
}
