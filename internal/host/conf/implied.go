package conf

import (
	"path"
	"strings"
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
func defaultEnvironment(t Tree) map[string]ServiceVariable {
	env := map[string]ServiceVariable{}
	files := append([]string{"/etc/systemd/system.conf"}, t.Glob("/etc/systemd/system.conf.d/*.conf")...)
	for _, file := range files {
		text, err := t.Read(file)
		if err != nil {
			continue
		}
		for _, e := range ListEntries(ParseUnit(text), "Manager", "DefaultEnvironment") {
			for _, w := range assignments(e.Value) {
				if name, value, found := strings.Cut(w.Text, "="); found && validName(name) {
					env[name] = ServiceVariable{Value: value, File: file}
				}
			}
		}
	}
	return env
}

// addImplied adds the variables that systemd sets by itself. Environment= and EnvironmentFile= override them.
func (s *Service) addImplied(t Tree, sp Specifiers, env map[string]ServiceVariable) {
	if user, err := sp.Expand(LastValue(s.Entries, "Service", "User")); err == nil && user != "" {
		env["USER"], env["LOGNAME"] = ServiceVariable{Value: user, File: s.Path}, ServiceVariable{Value: user, File: s.Path}
		if home := HomeDir(t, user); home != "" {
			env["HOME"] = ServiceVariable{Value: home, File: s.Path}
		}
	}
	for _, d := range ownDirectories {
		var dirs []string
		for _, e := range ListEntries(s.Entries, "Service", d.setting) {
			words, _ := UnitWords(e.Value)
			for _, w := range words {
				name, _, _ := strings.Cut(w.Text, ":") // a link to it follows
				if name, err := sp.Expand(name); err == nil {
					dirs = append(dirs, path.Join(d.below, name))
				}
			}
		}
		if dirs != nil {
			env[d.variable] = ServiceVariable{Value: strings.Join(dirs, ":"), File: s.Path}
		}
	}
	for _, e := range ListEntries(s.Entries, "Service", "PassEnvironment") {
		for name := range strings.FieldsSeq(e.Value) {
			if _, known := env[name]; !known {
				env[name] = ServiceVariable{File: e.File, Err: errPassed}
			}
		}
	}
}

// HomeDir returns the home directory of a user in /etc/passwd, or "".
func HomeDir(t Tree, user string) string {
	text, _ := t.Read("/etc/passwd")
	for line := range strings.Lines(string(text)) {
		if f := strings.Split(line, ":"); len(f) > 5 && (f[0] == user || f[2] == user) {
			return f[5]
		}
	}
	return ""
}
