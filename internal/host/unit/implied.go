package unit

import (
	"path"
	"strings"

	"etcd-steward/internal/host/tree"
)

// ownDirectories are the settings by which systemd creates directories for a service, with the variable that
// names them and their parent.
var ownDirectories = []struct{ setting, variable, below string }{
	{"RuntimeDirectory", "RUNTIME_DIRECTORY", "/run"},
	{"StateDirectory", "STATE_DIRECTORY", "/var/lib"},
	{"CacheDirectory", "CACHE_DIRECTORY", "/var/cache"},
	{"LogsDirectory", "LOGS_DIRECTORY", "/var/log"},
	{"ConfigurationDirectory", "CONFIGURATION_DIRECTORY", "/etc"},
}

// defaultEnvironment returns the variables that systemd gives to every service.
func defaultEnvironment(t tree.Tree) map[string]Variable {
	env := map[string]Variable{}
	files := append([]string{"/etc/systemd/system.conf"}, t.Glob("/etc/systemd/system.conf.d/*.conf")...)
	for _, file := range files {
		text, err := t.Read(file)
		if err != nil {
			continue
		}
		for _, e := range List(Parse(text), "Manager", "DefaultEnvironment") {
			for _, w := range assignments(e.Value) {
				if name, value, found := strings.Cut(w.Text, "="); found && validName(name) {
					env[name] = Variable{Value: value, File: file}
				}
			}
		}
	}
	return env
}

// addImplied adds the variables that systemd sets by itself. Environment= and EnvironmentFile= override them.
func (s *Service) addImplied(t tree.Tree, sp Specifiers, env map[string]Variable) {
	if user, err := sp.Expand(Last(s.Entries, "Service", "User")); err == nil && user != "" {
		env["USER"], env["LOGNAME"] = Variable{Value: user, File: s.Path}, Variable{Value: user, File: s.Path}
		if home := Home(t, user); home != "" {
			env["HOME"] = Variable{Value: home, File: s.Path}
		}
	}
	for _, d := range ownDirectories {
		var dirs []string
		for _, e := range List(s.Entries, "Service", d.setting) {
			words, _ := Words(e.Value)
			for _, w := range words {
				name, _, _ := strings.Cut(w.Text, ":") // a link to it follows
				if name, err := sp.Expand(name); err == nil {
					dirs = append(dirs, path.Join(d.below, name))
				}
			}
		}
		if dirs != nil {
			env[d.variable] = Variable{Value: strings.Join(dirs, ":"), File: s.Path}
		}
	}
	for _, e := range List(s.Entries, "Service", "PassEnvironment") {
		for name := range strings.FieldsSeq(e.Value) {
			if _, known := env[name]; !known {
				env[name] = Variable{File: e.File, Err: errPassed}
			}
		}
	}
}

// Home returns the home directory of a user in /etc/passwd, or "".
func Home(t tree.Tree, user string) string {
	text, _ := t.Read("/etc/passwd")
	for line := range strings.Lines(string(text)) {
		if f := strings.Split(line, ":"); len(f) > 5 && (f[0] == user || f[2] == user) {
			return f[5]
		}
	}
	return ""
}
