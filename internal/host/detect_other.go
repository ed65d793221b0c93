package host

import (
	"errors"
	"path"
	"slices"
	"strings"

	"etcd-steward/internal/host/cmdline"
	"etcd-steward/internal/host/conf"
)

// findContainers adds the etcds that a container engine alone keeps running.
func (f *finder) findContainers(runtime string, containers []cmdline.Stored) {
	for _, c := range containers {
		if !c.Lives || strings.HasPrefix(c.Name, "k8s_") {
			continue
		}
		w := Workload{Name: c.Name, Kind: Container, Runtime: runtime}
		all, err := f.FollowContainer(cmdline.Process{
			Files: []string{c.File}, Fixed: true,
			ReadOnly: runtime + " runs it, and its settings were fixed when the container was created",
		}, cmdline.Launch{}, c.ContainerRun)
		if err != nil {
			f.noteMissed("container "+c.Name, c.File, err)
		}
		for _, one := range all {
			before := len(f.m.Etcds)
			if f.addProcess(w, one); f.isKnown(before) {
				f.m.Etcds = f.m.Etcds[:before]
			}
		}
	}
}

// isKnown reports whether the last etcd has the data of one before: then a unit created its container.
func (f *finder) isKnown(last int) bool {
	if last == len(f.m.Etcds) {
		return false
	}
	mine, err := f.m.Etcds[last].DataDir()
	return err == nil && slices.ContainsFunc(f.m.Etcds[:last], func(e Workload) bool {
		dir, err := e.DataDir()
		return err == nil && dir == mine
	})
}

// supervisorFiles are configurations of programs other than systemd that start services.
var supervisorFiles = []string{
	"/etc/supervisord.conf", "/etc/supervisor/supervisord.conf", "/etc/supervisor/conf.d/*",
	"/etc/supervisord.d/*", "/etc/rc.local",
	"/etc/rc.d/rc.local", "/etc/crontab", "/etc/cron.d/*", "/var/spool/cron/crontabs/*",
	"/var/spool/cron/root", "/etc/inittab",
	"/etc/monit/conf.d/*", "/etc/init/etcd*.conf", "/etc/dinit.d/*",
}

// supervisorDirs are those of runit, daemontools and s6: each service has a directory with a program called
// run.
var supervisorDirs = []string{
	"/etc/service", "/service", "/etc/sv", "/var/service", "/run/service", "/etc/s6",
	"/etc/s6/sv", "/etc/s6-rc/source", "/etc/s6-overlay/s6-rc.d",
}

// findSupervisors notes the files by which something other than systemd seems to start etcd.
func (f *finder) findSupervisors() {
	files := slices.Clone(supervisorFiles)
	for _, dir := range supervisorDirs {
		for _, name := range f.List(dir) {
			files = append(files, path.Join(dir, name, "run"))
		}
	}
	seen := map[string]bool{}
	for _, pattern := range files {
		for _, file := range f.Glob(pattern) {
			text, err := f.Read(file)
			if err != nil || seen[f.Real(file)] {
				continue
			}
			seen[f.Real(file)] = true
			if f.supervisesEtcd(file, string(text)) {
				f.noteMissed(file, file, errors.New("systemd does not start it"))
			}
		}
	}
}

// supervisesEtcd reports whether a configuration or a program called run starts etcd, itself or by a script.
func (f *finder) supervisesEtcd(file, text string) bool {
	runsEtcd := func(dir string, words ...string) bool {
		some, err := f.Follow(cmdline.Process{}, cmdline.Launch{
			Given: conf.Given{Args: conf.FromScript(file, words), Dir: dir},
		})
		var about *cmdline.EtcdError
		return errors.As(err, &about) ||
			slices.ContainsFunc(some, func(p cmdline.Process) bool { return p.Program == "etcd" })
	}
	if strings.HasPrefix(text, "#!") && runsEtcd(path.Dir(file), file) {
		return true
	}
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if lineStartsEtcd(line) || cmdline.HasEtcdFlags(line) && !strings.HasPrefix(line, "#") {
			return true
		}
		words, err := conf.UnitWords(commandOf(line))
		if err != nil {
			continue
		}
		all := make([]string, 0, len(words))
		for _, word := range words {
			all = append(all, word.Text)
		}
		if runsEtcd("/", all...) {
			return true
		}
	}
	return false
}

// commandOf returns the value of command=, as supervisord and dinit have it.
func commandOf(line string) string {
	if name, command, _ := strings.Cut(line, "="); strings.TrimSpace(name) == "command" {
		return strings.TrimSpace(command)
	}
	return ""
}

// lineStartsEtcd reports whether a line of a configuration runs etcd: one of its words is the program, and
// not an argument of another one.
func lineStartsEtcd(line string) bool {
	if strings.HasPrefix(line, "#") || strings.HasPrefix(line, ";") {
		return false
	}
	if command := commandOf(line); command != "" {
		line = command
	}
	for i, word := range strings.Fields(line) {
		word = strings.Trim(word, "\"'")
		if cmdline.ProgramOf(word) == "etcd" && (i == 0 || strings.HasPrefix(line, "exec ")) ||
			cmdline.InBin(word) {
			return true
		}
	}
	return false
}
