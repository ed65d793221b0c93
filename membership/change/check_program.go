package change

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/coreos/go-semver/semver"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
)

// checkProgram wants an etcd that runs, in a version that can join the cluster.
func (l *local) checkProgram(ctx context.Context, w wanted) (err error) {
	e := l.etcd
	if e == nil {
		e = new(host.Workload)
		e.Path, e.Image, e.Container = w.place.Binary, w.place.Image, w.place.Image != ""
	}
	var have *semver.Version
	if e.Container || !slices.Contains(e.Files, e.Path) { // a script may ignore --version, and start etcd
		have, err = control.EtcdVersion(ctx, l.Machine, e)
	}
	switch {
	case err != nil:
	case have == nil:
		term.Warn(l.Say, "the version of this machine's etcd is unknown; the cluster runs %s", l.basis.Version)
	default:
		err = checkVersion(*have, l.basis.Version)
	}
	return fail.Refused(err, fmt.Sprintf("install etcd %s here, and run the same command again", l.basis.Version))
}

// checkVersion wants the minor version of the oldest member, or the next: etcd mixes no others.
func checkVersion(have semver.Version, oldest string) error {
	want, err := semver.NewVersion(oldest)
	if err == nil && (have.Major != want.Major || have.Minor < want.Minor || have.Minor > want.Minor+1) {
		return fmt.Errorf("this machine has etcd %s, which cannot join a cluster of etcd %s", have, want)
	}
	return nil
}

// checkKubelet wants the kubelet of a static pod to run.
func (l *local) checkKubelet(ctx context.Context, e *host.Workload) error {
	if e.Kind != host.StaticPod || kubeletStaysUp(ctx, l.Machine) {
		return nil
	}
	advice := hint.F("{systemctl enable --now kubelet}, and run the same command again")
	if l.etcd == nil {
		way := hint.F("{kubeadm join --control-plane}")
		if l.basis.Removes != 0 {
			way = hint.F("{steward member remove %s} on another master, and %s here", l.basis.Removes.String(), way)
		}
		advice = hint.F("start it; if it has no configuration yet, roll this plan back, and use %s", way.Elsewhere())
	}
	return fail.Refused(errors.New("the kubelet is not running, and etcd's static pod needs it"), advice)
}

// kubeletStaysUp looks several times: a kubelet without a configuration starts and exits again and again.
func kubeletStaysUp(ctx context.Context, m *host.Machine) bool {
	const every, times, limit = 250 * time.Millisecond, 4, 5 * time.Second
	seen := 0
	up, _ := wait.Until(ctx, every, limit, func() (bool, error) {
		if seen++; !m.KubeletRuns() {
			seen = 0
		}
		return seen == times, nil
	})
	return up
}
