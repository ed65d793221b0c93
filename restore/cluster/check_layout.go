package cluster

import (
	"os"

	"etcd-steward/internal/host"
)

// CheckLayout returns the error with which a restore would refuse this machine's files and directories. It
// returns nil where that cannot be told, or where steward never restores in place: without root or an etcd,
// for a container, and under a distribution that has a restore of its own.
func CheckLayout(m *host.Machine, etcd *host.Workload) error {
	if etcd == nil || etcd.Kind == host.Container || etcd.Held || m.Owner != nil || os.Geteuid() != 0 {
		return nil
	}
	_, err := CheckCanFence(m, etcd)
	if err != nil {
		return err
	}
	return checkDirs(&job{machine: m, etcd: etcd})
}
