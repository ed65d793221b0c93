package host

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/platform"
)

// A process is one of /proc.
type process struct {
	pid int
	dir string // /proc/PID
	conf.Given
}

// processesOf returns the processes that run a program.
func processesOf(proc, program string) []process {
	var all []process
	dirs, _ := os.ReadDir(proc)
	for _, d := range dirs {
		pid, err := strconv.Atoi(d.Name())
		if err != nil {
			continue
		}
		dir := filepath.Join(proc, d.Name())
		line, _ := os.ReadFile(filepath.Join(dir, "cmdline"))
		words := strings.Split(strings.TrimSuffix(string(line), "\x00"), "\x00")
		if path.Base(words[0]) != program {
			continue
		}
		p := process{pid, dir, conf.Given{
			Args: conf.FromScript("", words[1:]),
			Env:  conf.Settings{},
		}}
		env, _ := os.ReadFile(filepath.Join(dir, "environ")) // only root can read that of other users
		for v := range strings.SplitSeq(string(env), "\x00") {
			if name, value, ok := strings.Cut(v, "="); ok {
				p.Env[name] = conf.Setting{Value: value}
			}
		}
		all = append(all, p)
	}
	return all
}

// podLogs has a directory for each pod: NAMESPACE_POD_UID/CONTAINER/COUNT.log. The name of a static pod ends
// with the node's.
const podLogs = "/var/log/pods"

var podUID = regexp.MustCompile(`kubepods.*pod([0-9a-f][0-9a-f_-]{30,35})`)

// podLogsOf returns the name in podLogs of the pod of the process in a directory of /proc, or "". inPod is
// false if the process is in no pod, or if the kubelet keeps no logs.
func podLogsOf(m *Machine, dir string) (name string, inPod bool) {
	group, _ := os.ReadFile(filepath.Join(dir, "cgroup"))
	uid, logs := podUID.FindSubmatch(group), m.Tree().List(podLogs)
	if uid == nil {
		return "", false
	}
	id := strings.ReplaceAll(string(uid[1]), "_", "-")
	for _, name := range logs {
		if strings.HasSuffix(name, "_"+id) || strings.HasSuffix(name, "_"+strings.ReplaceAll(id, "-", "")) {
			return name, true
		}
	}
	return "", len(logs) > 0
}

// PodOf returns the pod of a process as NAMESPACE/NAME, or "".
func PodOf(m *Machine, pid int) string {
	name, _ := podLogsOf(m, filepath.Join(m.ProcDir(), strconv.Itoa(pid)))
	if words := strings.Split(name, "_"); len(words) == 3 {
		return words[0] + "/" + words[1]
	}
	return ""
}

// isPod reports whether a process is that of a static pod. Users may run other etcds and API servers in pods:
// the kubelet's records tell them apart (the pod's UID in the control group and in podLogs), else the
// settings.
func (m *Machine) isPod(p process, w *Workload) bool {
	if logs, inPod := podLogsOf(m, p.dir); inPod {
		if !w.logsTo(logs) {
			return false
		}
		// etcd-events-a can be the log of etcd-events on a, or of etcd on events-a.
		if !slices.ContainsFunc(slices.Concat(m.Etcds, m.Parts),
			func(other Workload) bool { return other.Name != w.Name && other.logsTo(logs) }) {
			return true
		}
	}
	if w.Config != "" {
		return p.hasConfigOf(m, w)
	}
	return p.hasSettings(w.Settings, w.Program == "etcd")
}

// hasConfigOf reports whether a process names the config file of an etcd, and sees its data directory.
// Containers can have different files under one name.
func (p process) hasConfigOf(m *Machine, w *Workload) (named bool) {
	_, _, _ = p.Settings(func(file string) (conf.Settings, error) {
		named = file == w.ConfigArg
		return conf.Settings{}, nil
	})
	dir, err := w.DataDir()
	if !named || err != nil {
		return false
	}
	ours, errOurs := os.Stat(m.Path(dir))
	theirs, errTheirs := os.Stat(filepath.Join(p.dir, "root", w.Value("data-dir")))
	return errOurs == nil && errTheirs == nil && os.SameFile(ours, theirs)
}

// logsTo reports whether a directory in podLogs can be a static pod's.
func (w *Workload) logsTo(dir string) bool {
	return w.Kind == StaticPod && strings.HasPrefix(dir, w.Namespace+"_"+w.Name+"-")
}

// hasSettings reports whether a process has the settings of a workload: an etcd the data directory and the
// name or the peer URLs, others most of their flags, since some may have changed.
func (p process) hasSettings(settings conf.Settings, etcd bool) bool {
	if etcd {
		now, _, _ := p.Settings(func(string) (conf.Settings, error) { return conf.Settings{}, nil })
		equal := func(flag string) bool { return now[flag].Value == settings[flag].Value }
		return equal("data-dir") && (equal("name") || equal("listen-peer-urls"))
	}
	flags, same := conf.KubeFlags(p.Args), 0
	for flag, s := range settings {
		if now, ok := flags[flag]; ok && now.Value == s.Value {
			same++
		}
	}
	return 2*same >= max(len(flags), len(settings))
}

// isElsewhere reports whether a process belongs to another machine: if this one is seen through a directory,
// its processes have that as their root.
func (m *Machine) isElsewhere(p process) bool {
	if m.Root == "" || m.Root == "/" {
		return false
	}
	own, err := os.Stat(m.Root)
	if err != nil {
		return false
	}
	root, err := os.Stat(filepath.Join(p.dir, "root") + "/")
	// A process that has just ended has no root any more, and may have been another machine's.
	return errors.Is(err, fs.ErrNotExist) && m.ProcDir() == "/proc" || err == nil && !os.SameFile(own, root)
}

// PodProcess returns the process of a static pod; 0 if there is none.
func (m *Machine) PodProcess(w *Workload) int {
	if all := m.PodProcesses(w); len(all) > 0 {
		return all[0]
	}
	return 0
}

// PodProcesses returns the processes of a static pod in all its sandboxes. A kubelet without an API server
// can run an earlier version of the pod beside the present one.
func (m *Machine) PodProcesses(w *Workload) []int {
	return m.selectProcesses(w.Program, func(p process) bool { return m.isPod(p, w) })
}

// ProcessOn returns the process of a workload without asking systemd or a container engine; 0 if none is
// found.
func (w *Workload) ProcessOn(m *Machine) int {
	if w.Kind == StaticPod {
		return m.PodProcess(w)
	}
	return cmp.Or(m.selectProcesses(w.Program, func(p process) bool {
		if w.Container || w.Unit == "" {
			return m.isPod(p, w) // by its settings
		}
		group, _ := os.ReadFile(filepath.Join(p.dir, "cgroup"))
		return strings.Contains(string(group), "/"+w.Unit+"\n")
	})...)
}

// ProcessesWith returns the processes that run a program with an argument.
func (m *Machine) ProcessesWith(program, argument string) []int {
	return m.selectProcesses(program, func(p process) bool {
		return slices.ContainsFunc(p.Args, func(a conf.Argument) bool { return a.Text == argument })
	})
}

func (m *Machine) selectProcesses(program string, wanted func(process) bool) (pids []int) {
	for _, p := range processesOf(m.ProcDir(), program) {
		if !m.isElsewhere(p) && wanted(p) {
			pids = append(pids, p.pid)
		}
	}
	return pids
}

// KubeletRuns reports whether a kubelet runs on this machine.
func (m *Machine) KubeletRuns() bool { return m.Runs("kubelet") }

// Runs reports whether a program has a process on this machine.
func (m *Machine) Runs(program string) bool {
	return len(m.selectProcesses(program, func(process) bool { return true })) > 0
}

var ownService = regexp.MustCompile(`(?m)/system\.slice/(?:[^/\n]+\.slice/)*([^/\n]+\.service)$`)

// UnitOf returns the system service in which a program runs; "" if there is none.
func (m *Machine) UnitOf(program string) (unit string) {
	m.selectProcesses(program, func(p process) bool {
		group, _ := os.ReadFile(filepath.Join(p.dir, "cgroup")) // it may have ended
		if found := ownService.FindSubmatch(group); found != nil {
			unit = string(found[1])
		}
		return false
	})
	return unit
}

// StartedAt returns when a process started, by the present clock. The result is up to 10 ms too early.
func (m *Machine) StartedAt(pid int) (time.Time, error) {
	const (
		tick  = 10 * time.Millisecond // USER_HZ is 100 on every architecture
		field = 19                    // starttime, counted from behind the name, which can contain anything
	)
	stat, err := os.ReadFile(filepath.Join(m.ProcDir(), strconv.Itoa(pid), "stat"))
	if err != nil {
		return time.Time{}, fmt.Errorf("read the start time of process %d: %w", pid, err)
	}
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	if len(fields) <= field {
		return time.Time{}, fmt.Errorf("process %d has no start time", pid)
	}
	ticks, err := strconv.ParseInt(fields[field], 10, 64)
	if err != nil {
		return time.Time{}, fmt.Errorf("read the start time of process %d: %w", pid, err)
	}
	booted, err := bootTime()
	return booted.Add(time.Duration(ticks) * tick), err
}

// bootTime returns when the kernel started. A pause between reading the two clocks makes the result too
// early, so the latest of several counts.
func bootTime() (booted time.Time, err error) {
	for range 3 {
		var up unix.Timespec
		now := time.Now().Round(0)
		if err := unix.ClockGettime(platform.BootClock, &up); err != nil {
			return time.Time{}, fmt.Errorf("read the uptime: %w", err)
		}
		if at := now.Add(-time.Duration(up.Nano())); at.After(booted) {
			booted = at
		}
	}
	return booted, nil
}

// ProcDir returns the machine's /proc, or this one's if the machine is seen through a directory without it.
func (m *Machine) ProcDir() string {
	if m.Tree().Exists("/proc/self") {
		return m.Path("/proc")
	}
	return "/proc"
}

// Outdated reports whether a process of a workload has a flag with another value than its files have now. It
// is false if a script composes the flags.
func (w *Workload) Outdated(m *Machine, pid int) bool {
	want := conf.KubeFlags(w.Launch.Args)
	for _, p := range processesOf(m.ProcDir(), w.Program) {
		if p.pid != pid || w.Fixed {
			continue
		}
		have := conf.KubeFlags(p.Args)
		for flag, s := range want {
			if s.Unclear == "" && !strings.Contains(s.Value, "$") && have[flag].Value != s.Value {
				return true
			}
		}
	}
	return false
}
