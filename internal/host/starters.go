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

// CheckStarters returns an error (exit 4) if something could start an etcd even while it is held, and warnings about
// the other starters.
func CheckStarters(m *Machine, e *Workload) (warnings []string, err error) {
	var reasons []string
	var commands []hint.Text
	for _, s := range slices.Concat(containerStarters(m, e), renewalStarters(m), upgradeStarters(m), jobStarters(m, e),
		missedStarters(m)) {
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

// foreignProcess matches the status of a process of another user than root, or in a container. Such a process can
// choose its name, and must not be able to prevent a restore.
var foreignProcess = regexp.MustCompile(`(?m)^(Uid:\t[1-9]|NSpid:\t\d+\t)`)

// upgradeStarters returns upgrades by kubeadm. If etcd stays down, one that runs puts its copies of the data and
// the manifest back.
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
