package host

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/cmdline"
)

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

// An effect is how a command starts etcd.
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
