package control

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"etcd-steward/internal/host"
)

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
