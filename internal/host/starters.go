package host

import (
	"errors"
	"fmt"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/cmdline"
)

// A starter can act on an etcd that should stay stopped.
type starter struct {
	what    string
	disable hint.Text // a command
	defeats bool      // holding the etcd does not stop it
}

// maxStarterWarnings leaves space for the other warnings of a plan.
const maxStarterWarnings = 8

// CheckStarters returns an error (exit 4) if something could start an etcd even while it is held, and
// warnings about the other starters.
func CheckStarters(m *Machine, e *Workload) (warnings []string, err error) {
	var reasons []string
	var commands []hint.Text
	all := slices.Concat(containerStarters(m, e), renewalStarters(m), upgradeStarters(m),
		jobStarters(m, e), missedStarters(m))
	for _, s := range all {
		if s.defeats {
			reasons, commands = append(reasons, s.what), append(commands, s.disable)
		} else {
			warnings = append(warnings, s.what+"; to disable it: "+s.disable.String())
		}
	}
	if more := len(warnings) - maxStarterWarnings; more > 1 {
		warnings = append(warnings[:maxStarterWarnings], fmt.Sprintf("%d more jobs could start etcd", more))
	}
	if len(reasons) > 0 {
		err = fail.Refused(errors.New(e.Name+" cannot be kept stopped: "+strings.Join(reasons, "; ")),
			hint.F("type this, then repeat the command: %s", hint.Join("; ", commands...)))
	}
	return warnings, err
}

// containerStarters returns the containers with a restart policy that run an etcd on the same data. Only the
// policy "always" starts a container that its unit has stopped.
func containerStarters(m *Machine, e *Workload) (all []starter) {
	data, err := e.DataDir()
	if err != nil {
		return nil
	}
	usesData := func(p cmdline.Process) bool {
		return p.Program == "etcd" && slices.ContainsFunc(p.Mounts,
			func(mount cmdline.Mount) bool { return strings.HasPrefix(data+"/", mount.Host+"/") })
	}
	r := cmdline.Resolver{Tree: m.Tree(), Report: func(string, error) {}}
	for _, c := range r.DockerContainers() {
		if c.Restart == "" || c.Restart == "no" {
			continue
		}
		runs, err := r.FollowContainer(cmdline.Process{}, cmdline.Launch{}, c.ContainerRun)
		if err == nil && slices.ContainsFunc(runs, usesData) {
			all = append(all, starter{
				what:    fmt.Sprintf("docker restarts the container %s (policy %s)", c.Name, c.Restart),
				disable: hint.F("{docker update --restart=no %s}", c.Name),
				defeats: c.Restart == "always",
			})
		}
	}
	return all
}

// renewalStarters returns kubespray's timer, which removes the pods of the control plane to restart them.
func renewalStarters(m *Machine) []starter {
	const timer = "k8s-certs-renew.timer"
	for _, dir := range m.Tree().Glob("/etc/systemd/system/*.wants") {
		if m.Tree().Exists(path.Join(dir, timer)) {
			return []starter{{
				what:    timer + " can restart the control plane during the restore",
				disable: hint.F("{systemctl disable --now %s}", timer),
			}}
		}
	}
	return nil
}

// foreignProcess matches the status of a process of another user than root, or in a container. Such a process
// can choose its name, and must not be able to prevent a restore.
var foreignProcess = regexp.MustCompile(`(?m)^(Uid:\t[1-9]|NSpid:\t\d+\t)`)

// upgradeStarters returns upgrades by kubeadm. If etcd stays down, one that runs puts its copies of the data
// and the manifest back.
func upgradeStarters(m *Machine) (all []starter) {
	for _, pid := range m.ProcessesWith("kubeadm", "upgrade") {
		if status, _ := os.ReadFile(fmt.Sprintf("%s/%d/status", m.ProcDir(), pid)); foreignProcess.Match(status) {
			continue
		}
		all = append(all, starter{
			what:    fmt.Sprintf("kubeadm upgrade is running (process %d), and can roll etcd back", pid),
			disable: hint.F("{kill %d}", pid), defeats: true,
		})
	}
	const copies = "/etc/kubernetes/tmp/kubeadm-backup-etcd-*"
	if len(m.Tree().Glob(copies)) > 0 {
		all = append(all, starter{
			what:    "the rollback of a kubeadm upgrade would bring back a copy of the old data",
			disable: hint.F("{mv} %s /root/", copies), // the shell expands the pattern
		})
	}
	return all
}

// missedStarters returns the units and supervisors that seem to run an etcd, which may be another one.
func missedStarters(m *Machine) (all []starter) {
	for _, name := range m.Missed {
		s := starter{what: name + " seems to start an etcd"}
		switch {
		case strings.HasSuffix(name, ".service"):
			s.disable = hint.F("{systemctl disable --now %s}", name)
		case path.IsAbs(name) && !strings.Contains(name, "/cron") && !isMonit(name): // see jobStarters
			s.disable = hint.Plain("remove etcd from that file, and reload its supervisor")
		default:
			continue
		}
		all = append(all, s)
	}
	return all
}

// jobFiles returns the configurations of cron and monit. Crontabs of users who cannot write etcd's data are
// left out: they must not be able to prevent a restore.
func jobFiles(m *Machine, e *Workload) (files []string) {
	patterns := []string{
		"/etc/crontab", "/etc/cron.d/*", "/etc/cron.hourly/*", "/etc/cron.daily/*", "/etc/cron.weekly/*",
		"/etc/cron.monthly/*", "/etc/monitrc", "/etc/monit.d/*", "/etc/monit/monitrc", "/etc/monit/conf.d/*",
		"/etc/monit/conf-enabled/*",
	}
	for _, user := range slices.Compact([]string{"root", e.User}) {
		patterns = append(patterns, "/var/spool/cron/"+user, "/var/spool/cron/crontabs/"+user)
	}
	for _, pattern := range patterns {
		files = append(files, m.Tree().Glob(pattern)...)
	}
	return files
}

func isMonit(file string) bool { return strings.HasPrefix(file, "/etc/monit") }

// jobStarters returns the lines of cron and monit that start etcd, themselves or by a script.
func jobStarters(m *Machine, e *Workload) (all []starter) {
	for _, file := range jobFiles(m, e) {
		text, err := m.Tree().Read(file)
		if err != nil {
			continue
		}
		lines := strings.Split(string(text), "\n")
		for last := 0; last < len(lines); last++ {
			i := last
			for strings.HasSuffix(lines[last], `\`) && last+1 < len(lines) {
				last++
			}
			line, span := strings.Join(lines[i:last+1], "\n"), fmt.Sprint(i+1)
			if last > i {
				line, span = strings.ReplaceAll(line, "\\\n", " "), fmt.Sprint(i+1, ",", last+1)
			}
			how := judgeJob(m, line)
			if how == harmless {
				continue
			}
			s := starter{
				what: fmt.Sprintf("line %d of %s can start etcd", i+1, file), defeats: how == direct,
				disable: hint.F("{sed -i --follow-symlinks %ss/^/#/ %s}", span, file),
			}
			if isMonit(file) {
				s.disable = hint.F("%s && {monit reload}", s.disable)
			}
			all = append(all, s)
		}
	}
	return all
}

// A startEffect is how a command starts etcd.
type startEffect int

const (
	harmless  startEffect = iota
	bySystemd             // fails while the unit is held
	direct
)

var (
	separators = regexp.MustCompile("[;&|()`]")
	// preamble is all that can stand before a program: cron's times and user, monit's keywords, wrappers.
	preamble = regexp.MustCompile(`^\s*((@\w+|[\d*]\S*(\s+\S+){4})\s+((root|etcd)\s+)?|` +
		`(re)?start(\s+program)?[\s=]+|if\s.*\sexec\s+)?` +
		`((\S*/)?(then|else|do|\{|exec|nohup|setsid|sudo|env|nice|sh|bash|-c|-u\s+\S+|\w+=\S*)\s+)*`)
	etcdName = regexp.MustCompile(`^etcd(\d*|-events)(\.service)?$`)
	unquote  = strings.NewReplacer(`"`, "", `'`, "")
)

// commandsOf returns the words of each command in a line. It is an estimate: nothing is expanded.
func commandsOf(line string) (all [][]string) {
	line, _, _ = strings.Cut(line, "#")
	for _, command := range separators.Split(unquote.Replace(line), -1) {
		command, _, _ = strings.Cut(strings.ReplaceAll(command, " 2>", " >"), ">")
		if words := strings.Fields(preamble.ReplaceAllString(command, "")); len(words) > 0 {
			all = append(all, words)
		}
	}
	return all
}

// judgeJob returns the worst effect of a line, and of the scripts that it runs.
func judgeJob(m *Machine, line string) (worst startEffect) {
	for _, words := range commandsOf(line) {
		worst = max(worst, judgeCommand(words, m.Manifests))
		if !path.IsAbs(words[0]) || path.Dir(words[0]) == initScripts {
			continue
		}
		script, err := m.Tree().Read(words[0])
		if err != nil || !strings.HasPrefix(string(script), "#!") {
			continue
		}
		for inner := range strings.Lines(strings.ReplaceAll(string(script), "\\\n", " ")) {
			for _, words := range commandsOf(inner) {
				worst = max(worst, judgeCommand(words, m.Manifests))
			}
		}
	}
	return worst
}

// initScripts hand over to systemd.
const initScripts = "/etc/init.d"

// judgeCommand returns the effect of one command. manifests is the kubelet's directory.
func judgeCommand(words []string, manifests string) startEffect {
	has := func(some ...string) bool {
		return slices.ContainsFunc(words, func(w string) bool { return slices.Contains(some, w) })
	}
	starts := has("start", "restart") &&
		slices.ContainsFunc(words, func(w string) bool { return etcdName.MatchString(path.Base(w)) })
	program := path.Base(words[0])
	if path.Dir(words[0]) == initScripts {
		program = "service"
	}
	switch program {
	case "systemctl", "service":
		if starts {
			return bySystemd
		}
	case "docker", "podman", "nerdctl":
		if starts {
			return direct
		}
	case "cp", "mv", "install", "rsync":
		if strings.HasPrefix(words[len(words)-1]+"/", manifests+"/") &&
			strings.Contains(strings.Join(words, " "), "etcd") {
			return direct
		}
	case "etcd":
		if !has("--version", "gateway", "grpc-proxy") && (cmdline.InBin(words[0]) ||
			cmdline.HasEtcdFlags(strings.Join(words, " "))) {
			return direct
		}
	}
	return harmless
}
