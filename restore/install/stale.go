package install

import (
	"context"
	"os"

	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
)

// RestartStaleControlPlane restarts the parts of the control plane that are older than their kubeconfigs. They read those
// only once, and the kubelet replaces a pod only if its manifest has changed.
func RestartStaleControlPlane(ctx context.Context, m *host.Machine, say func(string, ...any)) error {
	control := control.New(m)
	for i := range m.Parts {
		w := &m.Parts[i]
		pid, err := control.Running(ctx, w)
		if err == nil && pid > 0 && predatesKubeconfig(m, w, pid) {
			say("restarting %s, whose kubeconfig has changed", w.Name)
			err = control.Relaunch(ctx, w, say, nil)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func predatesKubeconfig(m *host.Machine, w *host.Workload, pid int) bool {
	file, err := w.HostPath(w.Value("kubeconfig"))
	if err != nil || w.Value("kubeconfig") == "" {
		return false
	}
	info, err := os.Stat(m.Path(file))
	if err != nil {
		return false
	}
	started, err := m.StartedAt(pid)
	return err == nil && started.Before(info.ModTime())
}
