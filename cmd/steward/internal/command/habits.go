package command

import (
	"fmt"
	"slices"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/input"
)

// etcdctlNames are etcdctl's flags that have another name here.
var etcdctlNames = map[string]string{
	"write-out": "output", "command-timeout": "timeout", "rev": "to-revision", "peer-urls": "peer-url",
}

// writeOutFormats distinguish etcdctl's -w FORMAT from -w for --watch.
var writeOutFormats = []string{"table", "json", "simple", "fields", "protobuf", "yaml", "wide"}

// respellFlag returns the flag at the beginning of args as the parser knows it, if it was typed as for
// etcdctl or kubectl.
func (t *Tree) respellFlag(args []string) (string, error) {
	arg, name := args[0], input.FlagName(args[0])
	_, known := t.takesValue[name]
	letter, attached := arg[1:2], strings.TrimPrefix(arg[2:], "=")
	switch {
	case arg == "-w" && len(args) > 1 && slices.Contains(writeOutFormats, args[1]):
		return "--output", nil
	case letter == "w" && slices.Contains(writeOutFormats, attached):
		return "--output=" + attached, nil
	case arg == "--dry-run=server", arg == "--dry-run=client":
		return "--dry-run", nil
	case arg == "--dry-run=none":
		return "--dry-run=false", nil
	case known:
	case etcdctlNames[name] != "":
		return strings.Replace(arg, name, etcdctlNames[name], 1), nil
	case foreignFlags[name] != "": // before its value, which can be a password, is taken for a command
		return "", fail.New(fail.Usage, fmt.Errorf("--%s is not supported", name), foreignFlags[name])
	case t.takesValue[letter]: // -oyaml
		return "-" + letter + "=" + attached, nil
	}
	return arg, nil
}

// adoptHabits moves what etcdctl and kubectl take in another place, once the command is known.
func (l *sortedLine) adoptHabits() error {
	s := l.command
	if strings.Contains(s.Args, "PEER_URL") && s.Flag("peer-url") == nil {
		for _, v := range l.valued {
			if input.FlagName(v.words[0]) == "peer-url" {
				_, url, _ := strings.Cut(strings.Join(v.words, "="), "=")
				i := slices.Index(l.flags, v.words[0])
				l.flags, l.rest = slices.Delete(l.flags, i, i+len(v.words)), append(l.rest, url)
			}
		}
	}
	if voter := s.Flag("voter"); voter != nil {
		if _, has := l.valueOf(voter); !has { // a learner is the default
			l.flags = slices.DeleteFunc(l.flags, func(f string) bool { return f == "--learner" || f == "--learner=true" })
		}
	}
	last := len(strings.Fields(s.Args)) - 1
	if !strings.HasSuffix(strings.TrimRight(s.Args, "]"), "/NAME") || len(l.rest) <= last+1 {
		return nil
	}
	object := strings.Join(l.rest[last:], "/") // TYPE NAME
	if strings.Count(object, "/") > 1 {
		return fail.New(fail.Usage, fmt.Errorf("`%s` takes one object by name", s.fullName()),
			"repeat the command for each")
	}
	l.rest = append(l.rest[:last], object)
	return nil
}

// noteEtcdctlHabits warns of what etcdctl accepts in silence.
func (s *Session) noteEtcdctlHabits() {
	cl, err := s.Cluster()
	if err != nil || s.spec.Uses&Etcd == 0 {
		return
	}
	if s.Flags.CACert+s.Flags.Cert != "" && cl.TLS.CA+cl.TLS.Cert == "" {
		s.Warn("the certificates are not used: the endpoints are plain http")
	}
	if s.Flags.User != "" && s.Flags.User != cl.Username {
		s.Warn("other users can see the password in --user, and hints omit it; prefer ETCDCTL_USER")
	}
}
