package kit

import (
	"path"
	"slices"

	"etcd-steward/internal/host"
)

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

// addServer adds the keys of the Secrets of k3s or RKE2, for reading backups elsewhere. Their restore takes
// the keys from the snapshot. It also adds the files of a server whose etcd is external.
func (c *collector) addServer(m *host.Machine) {
	keep, secretKeys := m.ServerFiles()
	if secretKeys == nil {
		return
	}
	c.addDistribution(&host.Distribution{Keep: slices.Concat(keep, secretKeys)})
	for _, file := range secretKeys {
		if c.options.CAKeys && c.Exists(file) { // as a setting of the API server, where all releases look
			const program = "kube-apiserver"
			c.uses = append(c.uses, Use{program, program, encryptionFlags[0], c.resolveLinks(file)})
		}
	}
}

// withholdsSecrets reports whether the kit of a distribution omits its secrets, for lack of kit.ca_keys.
func (k *Kit) withholdsSecrets() bool {
	return slices.ContainsFunc(k.Missing, func(m Missing) bool { return m.Why == whyNoToken })
}

// addController adds what a controller of k0s needs beside a snapshot. A join token is left out: it expires,
// and until then it yields the keys of the authorities.
func (c *collector) addController(k0s *host.Controller) {
	c.addAll(k0s.PKI())
	c.addAll(k0s.Manifests())
	for _, name := range k0s.Files {
		c.add(name)
	}
	const keys = "encryption-provider-config"
	if name := k0s.APIServer[keys]; path.IsAbs(name) {
		c.uses = append(c.uses, Use{Workload: "k0s", Program: "kube-apiserver", Flag: keys, Path: c.resolveLinks(name)})
	}
}
