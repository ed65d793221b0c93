package daemon

import (
	"time"

	"etcd-steward/cmd/internal/daemon/status"
)

var mRenewalOK = metric("renewal_ok",
	"0 if the automatic renewal of certificates fails or has not run for three hours.")

// keepRenewal sets whether the results of steward-renew.service are reported. The daemon itself can neither
// read the CA's key nor write etcd's files.
func (c *clusterState) keepRenewal(name string, enabled bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if since := time.Now(); !enabled {
		c.renewal = nil
	} else if c.renewal == nil {
		c.renewal = func() status.Job { return status.MachineRenewals.Job(name, since, time.Now()) }
	}
}
