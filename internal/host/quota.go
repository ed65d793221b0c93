package host

import (
	"os"

	"etcd-steward/internal/host/conf"
)

// Quota returns the quota of the etcd with that name, or of the only one. If the machine defines none, etcd's
// variable in this process's environment counts, as in etcd's pod.
func (m *Machine) Quota(name string) conf.Quota {
	if m.Owner != nil && m.Owner.Settings != nil {
		return m.Owner.Settings.Quota()
	}
	e, err := m.Etcd(name)
	if err == nil && (!e.Bare() || e.Settings[conf.QuotaFlag].Value != "") {
		return e.Settings.Quota()
	}
	if value := os.Getenv(conf.FlagVariable(conf.QuotaFlag)); value != "" {
		return conf.Settings{conf.QuotaFlag: {Value: value}}.Quota()
	}
	return conf.UnknownQuota
}
