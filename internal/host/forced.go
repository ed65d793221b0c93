package host

import (
	"etcd-steward/internal/host/etcdconf"
)

// Forced is an etcd that leaves its cluster and forms a new one whenever it starts.
type Forced struct {
	Name string // of the unit, pod or container
	Unit string // "" if it is not a unit
	// Source is the file that sets force-new-cluster; "" if only the running process has it.
	Source  string
	Running bool
}

// Forced returns the etcds that are configured with force-new-cluster, or run with it.
func (m *Machine) Forced() (all []Forced) {
	running := processesOf(m.ProcDir(), "etcd")
	for i := range m.Etcds {
		e := &m.Etcds[i]
		f := Forced{Name: e.Name, Unit: e.Unit}
		if s := e.Settings[forceFlag]; s.On() {
			f.Source = s.Source
		}
		for _, p := range running {
			now, _, _ := p.Settings(func(string) (etcdconf.Settings, error) { return nil, nil })
			f.Running = f.Running || now[forceFlag].On() && !m.isElsewhere(p) &&
				p.hasSettings(e.Settings, true)
		}
		if f.Running || f.Source != "" {
			all = append(all, f)
		}
	}
	return all
}

const forceFlag = "force-new-cluster"
