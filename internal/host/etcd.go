package host

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/conf"
)

// Value returns a setting, or etcd's default.
func (w *Workload) Value(flag string) string {
	s := w.Settings[flag]
	if s.Value != "" || s.Unclear != "" {
		return s.Value
	}
	return conf.FlagDefault(flag)
}

// checkClear returns an error if a setting is unclear.
func (w *Workload) checkClear(flag string) error {
	if why := w.Settings[flag].Unclear; why != "" {
		return fail.Refused(fmt.Errorf("cannot determine %s of %s from files: it depends on %s", flag, w.Name,
			why), hint.F("set it in an environment file of the unit; {steward config show} lists what is read"))
	}
	return nil
}

// CheckWritable returns an error if steward does not change the workload.
func (w *Workload) CheckWritable() error {
	if w.ReadOnly == "" {
		return nil
	}
	return fail.Refused(fmt.Errorf("steward does not change %s: %s", w.Label(), w.ReadOnly),
		hint.F("change it by hand; backups and health checks work unchanged; to restore it, stop it and see: {steward restore data-dir --help}"))
}

// Changeable returns nil if steward can change the configuration and move the data, else the reason.
func (w *Workload) Changeable() error {
	if err := w.CheckWritable(); err != nil {
		return err
	}
	if err := w.RefuseCopies(w.Copies); err != nil {
		return err
	}
	for _, flag := range conf.VitalSettings {
		if err := w.checkClear(flag); err != nil {
			return err
		}
	}
	return nil
}

// RefuseCopies returns an error if other files define a static pod: only a person knows the right one.
func (w *Workload) RefuseCopies(copies []string) error {
	if len(copies) == 0 {
		return nil
	}
	// Keep the file that looks like the manifest, not like a backup of it.
	rest := append(slices.Clone(copies), w.Manifest)
	at := max(0, slices.IndexFunc(rest, func(file string) bool { return strings.HasSuffix(file, ".yaml") }))
	keep := rest[at]
	rest = slices.Delete(rest, at, at+1)
	return fail.Refused(fmt.Errorf(
		"%s and %s define the same pod: the kubelet starts %s from one when the other is removed",
		strings.Join(copies, ", "), w.Manifest, w.Program),
		hint.F("keep %s if it is the right one: {mv %s /root/}, and repeat the command (the pod may restart)", keep, rest))
}

// Bare reports whether an etcd has a unit or a manifest, but no settings yet that make it a member of a
// cluster.
func (w *Workload) Bare() bool {
	return !slices.ContainsFunc([]string{
		"initial-cluster", "listen-peer-urls", "initial-advertise-peer-urls",
		"discovery", "discovery-srv", "discovery-endpoints",
	}, func(flag string) bool { return w.Settings[flag].Value != "" })
}

// Member returns the member's name.
func (w *Workload) Member() string { return w.Value("name") }

// DataDir returns the data directory on this machine. It is an error if a container keeps it inside.
func (w *Workload) DataDir() (string, error) {
	if err := w.checkClear("data-dir"); err != nil {
		return "", err
	}
	dir := w.Value("data-dir")
	if dir == "" {
		if err := w.checkClear("name"); err != nil {
			return "", err
		}
		dir = w.Member() + ".etcd"
	}
	return w.HostPath(dir)
}

// WALDir returns the directory of the WAL on this machine if it is not in the data directory, else "".
func (w *Workload) WALDir() (string, error) {
	if err := w.checkClear("wal-dir"); err != nil || w.Value("wal-dir") == "" {
		return "", err
	}
	return w.HostPath(w.Value("wal-dir"))
}

// DataDirs returns the data directory, and that of the WAL if it lies elsewhere.
func (w *Workload) DataDirs() ([]string, error) {
	data, errData := w.DataDir()
	wal, errWAL := w.WALDir()
	if wal == "" || strings.HasPrefix(wal, path.Clean(data)+"/") {
		return []string{data}, cmp.Or(errData, errWAL)
	}
	return []string{data, wal}, cmp.Or(errData, errWAL)
}

// ClientURLs returns the URLs at which this machine reaches an etcd by its own listeners. A container with
// its own network is reached by the ports that it publishes.
func (w *Workload) ClientURLs() []string {
	all := conf.SplitList(w.Settings["listen-client-urls"].Value)
	if len(w.Ports) == 0 || w.Network == "host" {
		return all
	}
	var published []string
	for _, raw := range all {
		if u, err := url.Parse(raw); err == nil && w.Ports[u.Port()] != "" {
			published = append(published, u.Scheme+"://127.0.0.1:"+w.Ports[u.Port()])
		}
	}
	return published
}

// URLs returns the URLs in a setting such as listen-client-urls or initial-advertise-peer-urls.
func (w *Workload) URLs(flag string) []string { return conf.SplitList(w.Value(flag)) }

// InitialCluster returns the setting of that name: the peer URLs by member.
func (w *Workload) InitialCluster() map[string][]string {
	all := map[string][]string{}
	for _, pair := range w.URLs("initial-cluster") {
		if name, url, ok := strings.Cut(pair, "="); ok {
			all[name] = append(all[name], url)
		}
	}
	return all
}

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
