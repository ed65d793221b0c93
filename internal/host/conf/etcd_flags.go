package conf

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

func nameSet(names string) map[string]bool {
	all := map[string]bool{}
	for name := range strings.FieldsSeq(names) {
		all[name] = true
	}
	return all
}

// toggleFlags are the boolean flags: "--client-cert-auth" means "--client-cert-auth=true", and never takes the
// next word as its value. The second paragraph is of etcd 3.5 and 3.6.
var toggleFlags = nameSet(`
	auto-tls client-cert-auth discovery-insecure-skip-tls-verify discovery-insecure-transport
	enable-distributed-tracing enable-grpc-gateway enable-log-rotation enable-pprof force-new-cluster
	initial-election-tick-advance memory-mlock peer-auto-tls peer-client-cert-auth
	peer-skip-client-san-verification pre-vote socket-reuse-address socket-reuse-port strict-reconfig-check
	unsafe-no-fsync version

	debug enable-v2 experimental-compact-hash-check-enabled experimental-enable-distributed-tracing
	experimental-enable-lease-checkpoint experimental-enable-lease-checkpoint-persist
	experimental-initial-corrupt-check experimental-memory-mlock experimental-stop-grpc-service-on-defrag
	experimental-txn-mode-write-with-shared-buffer experimental-peer-skip-client-san-verification`)

// numberFlags are unquoted in etcd's YAML file, and the values of lists are YAML lists.
var numberFlags = nameSet(`
	auth-token-ttl backend-batch-limit bcrypt-cost bootstrap-defrag-threshold-megabytes compaction-batch-limit
	distributed-tracing-sampling-rate election-timeout heartbeat-interval max-concurrent-streams max-learners
	max-request-bytes max-snapshots max-txn-ops max-wals quota-backend-bytes self-signed-cert-validity
	snapshot-catchup-entries snapshot-count`)

var listFlags = nameSet(`
	log-outputs cipher-suites client-cert-allowed-hostname client-cert-allowed-cn peer-cert-allowed-cn
	peer-cert-allowed-hostname`)

var flagDefaults = map[string]string{
	"name": "default", "listen-peer-urls": "http://localhost:2380",
	"listen-client-urls": "http://localhost:2379", "initial-cluster-state": "new",
	"initial-cluster-token": "etcd-cluster", "initial-advertise-peer-urls": "http://localhost:2380",
	"advertise-client-urls": "http://localhost:2379",
	"client-cert-auth":      "false", "peer-client-cert-auth": "false", "strict-reconfig-check": "true",
	"quota-backend-bytes": "0",
}

// FlagDefault returns etcd's default for the flags that steward reads, else "".
func FlagDefault(flag string) string { return flagDefaults[flag] }

// FlagVariable returns the environment variable that etcd reads for a flag.
func FlagVariable(flag string) string {
	return "ETCD_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// FlagOfVariable returns the flag that an environment variable sets, or "".
func FlagOfVariable(name string) string {
	rest, ok := strings.CutPrefix(name, "ETCD_")
	if !ok || name == "ETCD_UNSUPPORTED_ARCH" {
		return ""
	}
	return strings.ToLower(strings.ReplaceAll(rest, "_", "-"))
}

// The blocks of etcd's YAML file whose fields are flags with other names.
const (
	clientBlock = "client-transport-security"
	peerBlock   = "peer-transport-security"
)

// renamedFlags are flags with irregular field names in these blocks.
var renamedFlags = map[string][]string{
	"client-cert-allowed-hostname": {clientBlock, "allowed-hostname"},
	"client-cert-allowed-cn":       {clientBlock, "allowed-cn"},
	"peer-cert-allowed-hostname":   {peerBlock, "allowed-hostname"},
	"peer-cert-allowed-cn":         {peerBlock, "allowed-cn"},
}

// YAMLPath returns where a flag stands in etcd's YAML file: a field, or a block and its field.
func YAMLPath(flag string) []string {
	if path, ok := renamedFlags[flag]; ok {
		return path
	}
	switch flag {
	case "cert-file", "key-file", "client-cert-file", "client-key-file", "client-cert-auth",
		"trusted-ca-file", "auto-tls":
		return []string{clientBlock, flag}
	case "peer-cert-file", "peer-key-file", "peer-client-cert-file", "peer-client-key-file",
		"peer-client-cert-auth", "peer-trusted-ca-file", "peer-auto-tls",
		"peer-skip-client-san-verification":
		return []string{peerBlock, strings.TrimPrefix(flag, "peer-")}
	}
	return []string{flag}
}

// fromYAML returns the flag that a field of a block sets.
func fromYAML(block, field string) string {
	for flag, path := range renamedFlags {
		if slices.Equal(path, []string{block, field}) {
			return flag
		}
	}
	if block == peerBlock {
		return "peer-" + field
	}
	return field
}

// SplitList returns the parts of a value with commas between them.
func SplitList(value string) []string {
	var all []string
	for s := range strings.SplitSeq(value, ",") {
		if s = strings.TrimSpace(s); s != "" {
			all = append(all, s)
		}
	}
	return all
}

// Given is a process's command line, environment and working directory.
type Given struct {
	Args []Argument
	Env  Settings // by the names of variables
	// Doubt is why other variables may be set as well; "" if none are.
	Doubt string
	// Dir is the working directory; DirUnclear is why it is unknown.
	Dir, DirUnclear string
}

// EtcdFlags parses arguments as etcd does.
func EtcdFlags(args []Argument) Settings {
	flags, _, _ := parseFlags(args, isToggle)
	return flags
}

// KubeFlags parses the arguments of a Kubernetes program. A flag that no value follows is taken for a
// boolean.
func KubeFlags(args []Argument) Settings {
	flags, _, _ := parseFlags(args, func(_, next string) bool {
		return next == "" || strings.HasPrefix(next, "-")
	})
	return flags
}

// isToggle reports whether a flag takes no value from the next word. An unknown flag of a newer etcd does not
// take another flag for its value either.
func isToggle(name, next string) bool {
	return toggleFlags[name] || !needsValue(name) && strings.HasPrefix(next, "--")
}

// needsValue reports whether a flag is known to be no boolean.
func needsValue(name string) bool {
	return numberFlags[name] || listFlags[name] || slices.Contains(VitalSettings, name) ||
		strings.HasSuffix(name, "-file") || strings.HasSuffix(name, "-urls")
}

// parseFlags reads flags as Go's flag package does: up to the first other word. doubt is why there may be
// more flags: an unclear word can be any.
func parseFlags(args []Argument, toggle func(name, next string) bool) (flags Settings, rest []Argument,
	doubt string,
) {
	flags = Settings{}
	for i := 0; i < len(args); i++ {
		arg := args[i]
		if arg.Unclear != "" && (arg.Many || !strings.Contains(arg.Text, "=")) {
			doubt = arg.Unclear
			flags.obscure(doubt) // the last one counts
			continue
		}
		name := strings.TrimPrefix(strings.TrimPrefix(arg.Text, "-"), "-")
		if arg.Text == name || name == "" || name[0] == '-' || name[0] == '=' {
			return flags, args[i:], doubt
		}
		s := Setting{Source: arg.Source, Origin: arg.Origin, Unclear: arg.Unclear}
		name, value, found := strings.Cut(name, "=")
		next := Argument{}
		if i+1 < len(args) {
			next = args[i+1]
		}
		switch {
		case found:
			s.Value = value
		case toggle(name, next.Text), i+1 == len(args) && !needsValue(name):
			s.Value = "true"
		case i+1 == len(args):
			return flags, args[i:], doubt
		default:
			i++
			s.takeNext(next)
		}
		if s.Unclear != "" {
			s.Value = ""
		}
		_, s.Origin.Repeated = flags[name]
		flags[name] = s
	}
	return flags, nil, doubt
}

// takeNext makes the next argument the value.
func (s *Setting) takeNext(next Argument) {
	s.Value, s.Unclear = next.Text, next.Unclear
	s.Origin.Next, s.Origin.NextWord = next.Origin.Index, next.Origin.Word
	switch kind := next.Origin.Kind; {
	case kind == InEnvFile || kind == InPlainFile || kind == InEnvironment:
		s.Origin, s.Source = next.Origin, next.Source
	case s.Origin.Part != nil && next.Origin.Part != nil && s.Origin.Word.Start == next.Origin.Word.Start:
		both := *s.Origin.Part // neighbours in one variable
		both.End = next.Origin.Part.End
		s.Origin.Part = &both
	case kind != s.Origin.Kind || s.Origin.Part != nil:
		s.Origin.Part, s.Origin.Kind = nil, InVariable // the flag here, its value there
	}
}

// obscure marks all settings as unclear.
func (s Settings) obscure(why string) {
	for name, now := range s {
		now.Value, now.Unclear = "", why
		s[name] = now
	}
}

// Shadowed returns the flags that variables set as well, even to nothing: etcd 3.4 and later refuse to start.
func (g Given) Shadowed() []string {
	flags := EtcdFlags(g.Args)
	maps.DeleteFunc(flags, func(flag string, _ Setting) bool {
		_, set := g.Env[FlagVariable(flag)]
		return !set
	})
	return slices.Sorted(maps.Keys(flags))
}

// Settings returns the settings that etcd uses: those of a config file alone, else flags before non-empty
// variables. read returns the settings in the config file, by its path as the process sees it.
func (g Given) Settings(read func(path string) (Settings, error)) (settings, ignored Settings, err error) {
	flags, rest, doubt := parseFlags(g.Args, isToggle)
	if len(rest) > 0 {
		return flags, nil, strayArgument(rest[0].Text)
	}
	all := Settings{}
	for name, s := range g.Env {
		if flag := FlagOfVariable(name); flag != "" && (s.Value != "" || s.Unclear != "") {
			if s.Unclear != "" {
				s.Value = ""
			}
			all[flag] = s
		}
	}
	if doubt != "" {
		all.obscure(doubt) // a flag wins over a variable
	}
	maps.Copy(all, flags)
	config := all["config-file"]
	if config.Unclear != "" {
		return nil, all, fmt.Errorf("cannot determine the config file: it depends on %s", config.Unclear)
	}
	if config.Value == "" {
		if doubt == "" {
			doubt = g.Doubt
		}
		all.Suspect(doubt)
		return all, nil, nil
	}
	delete(all, "config-file")
	settings, err = read(config.Value)
	return settings, all, err
}

// strayArgument explains why etcd refuses the argument at which parseFlags has stopped.
func strayArgument(arg string) error {
	if name := strings.TrimLeft(arg, "-"); name != arg && needsValue(name) {
		return fmt.Errorf("flag %s has no value", arg)
	}
	return fmt.Errorf("unexpected argument %q: etcd takes only flags", arg)
}
