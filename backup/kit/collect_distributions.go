package kit

import "etcd-steward/internal/host"

const whyNoToken = "a secret of the cluster, or a file that can have one; kit.ca_keys is not set"

// addDistribution adds what the restore of k3s or RKE2 needs. They write all other files from the snapshot.
func (c *collector) addDistribution(d *host.Distribution) {
	for _, name := range d.Keep {
		switch {
		case !c.Exists(name):
		case c.options.CAKeys:
			c.addNamed(name)
		default:
			c.missing[name] = whyNoToken
		}
	}
	for _, name := range c.options.Paths {
		c.addNamed(name)
	}
}
