package host

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"etcd-steward/internal/host/conf"
)

// Logs returns the files to which this machine writes the log of an etcd, the oldest first; none if it goes
// to systemd's journal or a container engine. For a static pod, these include the log of the previous
// container, which tells why it ended.
func (m *Machine) Logs(e *Workload) []string {
	for out := range strings.SplitSeq(e.Value("log-outputs"), ",") {
		if file, err := e.HostPath(out); path.IsAbs(out) && err == nil {
			// The last link stays: it belongs to etcd's user, and the reader of the log must refuse it.
			return []string{path.Join(m.Path(path.Dir(file)), path.Base(file))}
		}
	}
	if file := unitLog(e); file != "" {
		return []string{path.Join(m.Path(path.Dir(file)), path.Base(file))}
	}
	return m.PodLogs(e)
}

// PodLogs returns the kubelet's files for the containers of a static pod, the oldest first.
func (m *Machine) PodLogs(w *Workload) []string {
	if w.Kind != StaticPod {
		return nil
	}
	var logs []string
	pods := slices.Concat(m.Etcds, m.Parts)
	for _, dir := range m.Tree().List(podLogs) {
		if words := strings.Split(dir, "_"); len(words) == 3 && staticPodOf(pods, words[1]) == w.Name {
			for _, container := range m.Tree().List(path.Join(podLogs, dir)) {
				logs = append(logs, m.Tree().Glob(path.Join(podLogs, dir, container, "*.log"))...)
			}
		}
	}
	modified := func(log string) (unix int64) {
		if info, err := m.Tree().Stat(log); err == nil {
			unix = info.ModTime().UnixNano()
		}
		return unix
	}
	slices.SortStableFunc(logs, func(a, b string) int { return cmp.Compare(modified(a), modified(b)) })
	for i, log := range logs {
		logs[i] = m.Path(log)
	}
	return logs
}

// unitLog returns the file to which systemd sends the standard error of a unit, or "".
func unitLog(e *Workload) string {
	if e.Service == nil {
		return ""
	}
	to := conf.LastValue(e.Service.Entries, "Service", "StandardError")
	if to == "" || to == "inherit" {
		to = conf.LastValue(e.Service.Entries, "Service", "StandardOutput")
	}
	if _, file, _ := strings.Cut(to, ":"); path.IsAbs(file) {
		return file
	}
	return ""
}

// staticPodOf returns the name in the manifest of a static pod, which the kubelet extends by the node's:
// etcd-events for etcd-events-m1, not etcd.
func staticPodOf(etcds []Workload, pod string) (name string) {
	for i := range etcds {
		e := &etcds[i]
		if e.Kind == StaticPod && len(e.Name) > len(name) && strings.HasPrefix(pod, e.Name+"-") {
			name = e.Name
		}
	}
	return name
}
