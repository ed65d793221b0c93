package host

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"

	"etcd-steward/internal/host/conf"
)

// rancherUnit is how systemd starts a server of k3s or RKE2. The installer of k3s stores its options there.
type rancherUnit struct {
	program string
	args    []string // after the program, and with the word "server"
	env     map[string]conf.ServiceVariable
	role    rancherRole // "" if the unit does not show it
}

// rancherRole is the program's command.
type rancherRole string

const (
	rancherServer rancherRole = "server"
	rancherAgent  rancherRole = "agent"
)

// rancherSwitches are the flags without a value that decide on the datastore.
var rancherSwitches = []string{"cluster-init", "disable-etcd"}

// rancherShortFlags are the letters that stand for flags.
var rancherShortFlags = map[string]string{"c": "config", "d": "data-dir", "s": "server", "t": "token"}

// rancherOmitted are the flags and variables that a printed reset does not repeat. It refuses a server's URL,
// and gets the token from a file. The others can be secrets, and it needs none of them. All take a value.
var rancherOmitted = []string{
	"server", "url", "token", "token-file", "cluster-secret", "agent-token", "vpn-auth", "datastore-endpoint",
	"etcd-s3-access-key", "etcd-s3-secret-key", "etcd-s3-session-token", "etcd-s3-proxy",
}

// readRancherUnit returns a plain server if the unit is missing, or does not run the program itself.
func (f *finder) readRancherUnit(program, name string) rancherUnit {
	u := rancherUnit{program: program, args: []string{"server"}}
	index := conf.NewUnitIndex(f.Tree)
	s, err := index.Load(name)
	if err != nil {
		return u
	}
	sp := conf.NewSpecifiers(s.Name, f.m.Hostname).With(f.specifiers)
	u.env, _ = index.Environment(s, sp)
	command, _ := s.Command(u.env, sp) // without arguments after an error
	words := argumentTexts(command.Args)
	at := slices.IndexFunc(words, func(word string) bool { return path.Base(word) == program })
	for _, word := range words[at+1:] {
		if role := rancherRole(word); at >= 0 && (role == rancherServer || role == rancherAgent) {
			u.args, u.role = words[at+1:], role
			break
		}
	}
	return u
}

// rancherFlag returns the long name of the flag in an argument, and the value after its equals sign.
func rancherFlag(arg string) (name, value string, hasValue bool) {
	if !strings.HasPrefix(arg, "-") {
		return "", "", false
	}
	name, value, hasValue = strings.Cut(strings.TrimLeft(arg, "-"), "=")
	return cmp.Or(rancherShortFlags[name], name), value, hasValue
}

// flag returns the last value of a flag; "" without one.
func (u rancherUnit) flag(wanted string) (last string) {
	for i, arg := range u.args {
		name, value, hasValue := rancherFlag(arg)
		switch {
		case name != wanted:
		case hasValue:
			last = value
		case slices.Contains(rancherSwitches, name):
			last = "true"
		case i+1 < len(u.args):
			last = u.args[i+1]
		}
	}
	return last
}

// variable returns the variable that stands for a flag, such as K3S_DATA_DIR.
func (u rancherUnit) variable(flag string) string {
	if flag == "server" {
		flag = "url"
	}
	return u.env[strings.ToUpper(u.program+"_"+strings.ReplaceAll(flag, "-", "_"))].Value
}

// command returns the words that start the server as its unit does, without rancherOmitted.
func (u rancherUnit) command() (words []string) {
	for _, name := range slices.Sorted(maps.Keys(u.env)) {
		flag, own := strings.CutPrefix(strings.ToLower(strings.ReplaceAll(name, "_", "-")), u.program+"-")
		if own && !slices.Contains(rancherOmitted, flag) {
			words = append(words, name+"="+u.env[name].Value)
		}
	}
	if len(words) > 0 {
		words = append([]string{"env"}, words...)
	}
	words = append(words, u.program)
	for i := 0; i < len(u.args); i++ {
		name, _, hasValue := rancherFlag(u.args[i])
		switch {
		case !slices.Contains(rancherOmitted, name):
			words = append(words, u.args[i])
		case !hasValue:
			i++
		}
	}
	return words
}
