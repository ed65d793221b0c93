package host

import (
	"errors"
	"os"
	"syscall"

	"etcd-steward/internal/host/conf"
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
			now, _, _ := p.Settings(func(string) (conf.Settings, error) { return nil, nil })
			f.Running = f.Running || now[forceFlag].On() && !m.isElsewhere(p) &&
				p.hasSettings(e.Settings, true)
		}
		if f.Running || f.Source != "" {
			all = append(all, f)
		}
	}
	return all
}

// Unread returns the files that may define an etcd or its settings, and that this process cannot read.
func (m *Machine) Unread() (all []Problem) {
	_, err := os.ReadDir(m.Path(m.Manifests)) // to Detect, such a directory is empty
	for _, p := range append([]Problem{{Path: m.Manifests, Err: err}}, m.Problems...) {
		_, isOfSystem := errors.AsType[syscall.Errno](p.Err)
		if isOfSystem && !conf.IsMissing(p.Err) {
			all = append(all, p)
		}
	}
	return all
}

const forceFlag = "force-new-cluster"
