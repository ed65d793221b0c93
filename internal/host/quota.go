package host

import (
	"os"

	"etcd-steward/internal/host/etcdconf"
)

// Quota returns the quota of the etcd with that name, or of the only one. If the machine defines none, etcd's
// variable in this process's environment counts, as in etcd's pod.
func (m *Machine) Quota(name string) etcdconf.Quota {
	if m.Owner != nil && m.Owner.Settings != nil {
		return m.Owner.Settings.Quota()
	}
	e, err := m.Etcd(name)
	if err == nil && (!e.Bare() || e.Settings[etcdconf.QuotaFlag].Value != "") {
		return e.Settings.Quota()
	}
	if value := os.Getenv(etcdconf.Variable(etcdconf.QuotaFlag)); value != "" {
		return etcdconf.Settings{etcdconf.QuotaFlag: {Value: value}}.Quota()
	}
	return etcdconf.UnknownQuota
}
