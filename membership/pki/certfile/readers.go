package certfile

import (
	"cmp"
	"context"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/host/control"
)

// readerOf returns a pair without files that has the user and the groups of a workload.
func readerOf(m *host.Machine, w *host.Workload) (p Pair, err error) {
	if p.UID, p.GID, err = control.RunsAs(m, w); err != nil || w.User == "" {
		return p, err
	}
	var named []string
	if w.Service != nil {
		for _, entry := range conf.ListEntries(w.Service.Entries, "Service", "SupplementaryGroups") {
			named = append(named, strings.Fields(entry.Value)...)
		}
	}
	text, _ := m.Tree().Read("/etc/group")
	for line := range strings.Lines(string(text)) {
		f := strings.Split(strings.TrimSpace(line), ":")
		if len(f) != 4 {
			continue
		}
		if gid, bad := strconv.Atoi(f[2]); bad == nil && (slices.Contains(named, f[0]) ||
			slices.Contains(named, f[2]) || slices.Contains(strings.Split(f[3], ","), w.User)) {
			p.Groups = append(p.Groups, gid)
		}
	}
	return p, nil
}

// DaemonClusters reads the clusters of a machine's steward.yaml.
type DaemonClusters func(*host.Machine) []host.DaemonCluster

// addDaemon adds stewardd's files: those in steward.yaml, else those that systemd passes as credentials.
func (f *finder) addDaemon(e *host.Workload) {
	m := f.machine
	all := f.daemon(m)
	i := slices.IndexFunc(all, func(cl host.DaemonCluster) bool {
		return len(all) == 1 && isFirstEtcd(m, e) || e != nil && (cl.Name == e.Name || e.Serves(cl.Endpoints))
	})
	if i < 0 {
		return
	}
	cluster := all[i]
	var entries []conf.UnitEntry
	if service, err := conf.LoadService(m.Tree(), "stewardd.service"); err == nil {
		entries = service.Entries
	}
	sources := map[string]string{}
	for _, entry := range conf.ListEntries(entries, "Service", "LoadCredential") {
		value, _ := conf.NewSpecifiers("stewardd.service", m.Hostname).Expand(entry.Value)
		if name, file, _ := strings.Cut(value, ":"); path.IsAbs(file) {
			sources[name] = file
		}
	}
	source := func(configured, name string) string {
		if cluster.TLS == (host.ClientTLS{}) {
			configured = cmp.Or(sources[name+"."+cluster.Name], sources[name])
		} else if copied, ok := strings.CutPrefix(configured, "/run/credentials/stewardd.service/"); ok {
			configured = sources[copied]
		}
		if configured == "" || !m.Tree().Exists(configured) {
			return ""
		}
		return configured
	}
	t := cluster.TLS
	files := conf.CertFiles{
		Cert: source(t.Cert, "etcd-cert"), Key: source(t.Key, "etcd-key"), CA: source(t.CA, "etcd-ca"),
	}
	if files.Cert == "" || files.Key == "" {
		return
	}
	p, err := readerOf(m, &host.Workload{User: conf.LastValue(entries, "Service", "User")})
	if err != nil || files.Key != t.Key || control.Unreadable(m, p.UID, p.GID, files.Key) != "" {
		p = ownReader() // systemd, or root's commands
	}
	f.addPair(Daemon, files, p)
}

// Predates reports whether a process runs, and may have started before one of the files was written. A time
// in the future is from before the clock was set back, and does not count.
func Predates(m *host.Machine, pid int, files ...string) bool {
	started, _ := m.StartedAt(pid)
	return pid != 0 && slices.ContainsFunc(files, func(file string) bool {
		st, err := m.Tree().Stat(file)
		return file != "" && err == nil && st.ModTime().After(started) && !st.ModTime().After(time.Now())
	})
}

// RefreshDaemon restarts stewardd if it is older than one of the pairs or bundles. It can hold copies, and
// its path unit watches only kubeadm's files.
func RefreshDaemon(ctx context.Context, m *host.Machine, pairs []Pair, bundles ...string,
) (restarted bool, err error) {
	if m.Root != "/" { // systemd is not that machine's
		return false, nil
	}
	files, control := slices.Clone(bundles), control.New(m)
	for _, p := range pairs {
		files = append(files, p.Cert)
	}
	if st, _ := control.Services.State(ctx, "stewardd.service"); !Predates(m, st.PID, files...) {
		return false, nil
	}
	return true, control.RestartDaemon(ctx)
}
