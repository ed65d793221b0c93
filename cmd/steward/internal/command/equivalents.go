package command

import (
	"fmt"
	"slices"
	"strings"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/input"
)

const (
	omitTuning  = "omit it: the connection needs no tuning"
	nameMembers = "name one member with --endpoints; the others are found"
)

// foreignFlags say what to do instead of flags of etcdctl and kubectl.
var foreignFlags = map[string]string{ //nolint:gosec // advice, not credentials
	"password":                 "every user can see a command line: set ETCDCTL_PASSWORD, or pass --password-file FILE",
	"auth-jwt-token":           "pass --user NAME --password-file FILE, or a client certificate",
	"insecure-skip-tls-verify": "etcd's certificate is always verified: pass its CA with --cacert",
	"insecure-transport":       "write the endpoints with http:// or https://",
	"discovery-srv":            nameMembers,
	"discovery-srv-name":       nameMembers,
	"insecure-discovery":       nameMembers,
	"keepalive-time":           omitTuning,
	"keepalive-timeout":        omitTuning,
	"max-recv-bytes":           omitTuning,
	"max-request-bytes":        omitTuning,
	"ca-file":                  "pass --cacert for etcd, or --s3-ca-file for the store",
	"cert-file":                "pass --cert",
	"key-file":                 "pass --key",
	"field-selector":           "select objects by name, or by their labels with -l",
	"no-headers":               "scripts can read -o json",
	"context":                  "this command uses no kubeconfig; --cluster NAME chooses the cluster",
	"sort-by":                  "pipe the output into sort",
}

// An equivalent says what to type instead of commands of other tools, or of likely guesses.
type equivalent struct {
	// phrases are separated by commas. One that names a group of steward stands for that group without a
	// command of its own.
	phrases string
	advice  hint.Text
}

// equivalents is the table for etcdctl, etcdutl, kubectl, kubeadm, k3s, talosctl, restic, Velero,
// Litestream and pgBackRest.
var equivalents = []equivalent{
	{
		"init, install, start, replicate, schedule, stanza-create, backup init, backup schedule",
		hint.F("to start scheduled backups, as root: {steward setup}; " +
			"without root, begin with: {steward identity new}"),
	},
	{
		"uninstall, reset",
		hint.F("to stop the backups on this master: {steward setup --undo}; " +
			"to take a member out of the cluster: {steward member remove MEMBER}"),
	},
	{
		"status, endpoint health, endpoint hashkv, cluster-health, etcd status",
		hint.F("{steward health}"),
	},
	{
		"check",
		hint.F("for the cluster: {steward health}; for the stored backups: {steward backup verify}"),
	},
	{"endpoint, etcd", hint.F("{steward health}; for the members: {steward member list}")},

	{"backup", hint.F("to take a backup: {steward backup create}; all commands: {steward backup --help}")},
	{
		"save, snapshot save, snapshot create, etcd snapshot, etcd-snapshot, etcd-snapshot save, " +
			"backup save, backup snapshot, backup now",
		hint.F("{steward backup create}; " +
			"for a file, then: {steward backup export --to-revision newest --to FILE}"),
	},
	{
		"snapshot",
		hint.F("to take one: {steward backup create}; to list them: {steward backup list}; " +
			"to check a file: {steward backup verify --from-file FILE}"),
	},
	{
		"import, backup import, backup add, snapshot import",
		hint.F("for a directory of snapshots: {steward backup create --from-dir DIR}; " +
			"for one file: {steward backup create --from-file FILE}"),
	},
	{
		"snapshots, backups, info, stats, generations, ltx, wal, get backups, snapshot list, snapshot ls, " +
			"etcd-snapshot list, etcd-snapshot ls, backup get, backup snapshots, backup status, backup info",
		hint.F("{steward backup list}"),
	},
	{
		"list, ls",
		hint.F("backups: {steward backup list}; members: {steward member list}; " +
			"the keys in a backup: {steward keys get --prefix --keys-only}"),
	},
	{"backup describe", hint.F("{steward backup show ID}")},
	{"backup check", hint.F("{steward backup verify}")},
	{"snapshot status, snapshot verify, hashkv", hint.F("{steward backup verify --from-file FILE}")},
	{"backup download", hint.F("{steward backup export --to-revision newest --to FILE}")},
	{
		"forget, prune, expire, snapshot delete, snapshot prune, etcd-snapshot delete, etcd-snapshot prune, " +
			"backup delete, backup remove, backup rm, backup forget, backup expire",
		hint.F("backups are removed by the retention policy; " +
			"to see which would be: {steward backup prune --dry-run}"),
	},

	{
		"restore, backup restore, restore create, restore latest, restore newest",
		hint.F("for the whole cluster: {steward recover}; for one data directory: " +
			"{steward restore data-dir --data-dir DIR}; all commands: {steward restore --help}"),
	},
	{
		"snapshot restore, etcd-snapshot restore, bootstrap",
		hint.F("for the whole cluster: {steward recover --from-file FILE}; " +
			"for one data directory: {steward restore data-dir --from-file FILE --data-dir DIR}"),
	},
	{"server, cluster-reset, repair", hint.F("to repair or restore a cluster: {steward recover}")},
	{"restore get, restore describe, restore logs", hint.F("{steward restore status}")},

	{
		"get, find, dump",
		hint.F("to read a backup: {steward keys get KEY}, or {steward kube get TYPE}"),
	},
	{"keys list, keys ls", hint.F("{steward keys get --prefix --keys-only}")},
	{"kube list, kube ls", hint.F("{steward kube get TYPE}")},
	{"keys restore, keys put", hint.F("to put a key of a backup back: {steward keys apply KEY}")},
	{"kube restore", hint.F("{steward kube apply TYPE/NAME}")},
	{
		"describe, kube describe",
		hint.F("{steward kube get TYPE/NAME -o yaml}; for its changes, {steward kube history TYPE/NAME}"),
	},
	{
		"kube undo, kube undelete",
		hint.F("to list deletions with the commands that undo them: {steward kube history --deleted}"),
	},
	{"watch", hint.F("for past changes: {steward keys history KEY}")},

	{"members, endpoint status, etcd members, member status", hint.F("{steward member list}")},
	{"member delete, etcd remove-member, etcd leave", hint.F("{steward member remove MEMBER}")},
	{"move-leader, etcd forfeit-leadership", hint.F("{steward member move-leader MEMBER}")},
	{"downgrade, etcd downgrade", hint.F("{steward member upgrade plan --to VERSION}")},
	{"compaction", hint.F("{steward compact --revision REVISION}")},
	{"etcd defrag", hint.F("{steward defrag}")},
	{"etcd alarm", hint.F("{steward alarm list}")},
	{
		"certs, certificate",
		hint.F("for etcd's certificates: {steward tls check}; to renew them: {steward tls rotate leaf}"),
	},
	{"key", hint.F("for the key that decrypts backups: {steward identity --help}; " +
		"for etcd's keys: {steward keys --help}")},
	{
		"put, del, txn, lease, lock, elect, auth, user, role, make-mirror",
		hint.F("steward has no equivalent: {etcdctl --help}"),
	},
}

// A typedWord is a word of a command line that is no flag.
type typedWord struct {
	text string
	// mayBeValue says that it follows a flag which may take a value in another tool, as in "-r REPOSITORY".
	mayBeValue bool
}

// typedWords returns the words of a command line that can name a command.
func (t *Tree) typedWords(line []string) (words []typedWord) {
	open := "" // the flag before a word, unless it has its value
	for _, arg := range line {
		flag := open
		open = ""
		switch {
		case strings.HasPrefix(arg, "-") && strings.Contains(arg, "="):
		case strings.HasPrefix(arg, "-"):
			open = arg
		case arg == "help", flag != "" && t.takesValue[input.FlagName(flag)]:
		default:
			words = append(words, typedWord{arg, flag != "" && t.Root.Find(arg) == nil})
		}
	}
	return words
}

func beginWith(words []typedWord, phrase []string) bool {
	for _, w := range words {
		switch {
		case len(phrase) == 0:
			return true
		case w.text == phrase[0]:
			phrase = phrase[1:]
		case !w.mayBeValue:
			return false
		}
	}
	return len(phrase) == 0
}

// equivalentOf returns the longest phrase of the table that a command line begins with, and its advice.
func (t *Tree) equivalentOf(line []string) (longest []string, advice hint.Text) {
	words := t.typedWords(line)
	for _, e := range equivalents {
		for text := range strings.SplitSeq(e.phrases, ",") {
			phrase := strings.Fields(text)
			if len(phrase) > len(longest) && beginWith(words, phrase) {
				longest = phrase
				advice = e.advice
			}
		}
	}
	return longest, advice
}

// foreignCommand returns the error for a line with another tool's command, and nil for any other line.
func (t *Tree) foreignCommand(line []string) error {
	phrase, advice := t.equivalentOf(line)
	if phrase == nil || t.hasCommand(phrase) {
		return nil
	}
	return fail.New(fail.Usage, fmt.Errorf("unknown command `%s %s`", program, strings.Join(phrase, " ")), advice)
}

func (t *Tree) hasCommand(path []string) bool {
	return slices.ContainsFunc(t.Root.All(), func(s *Spec) bool { return slices.Equal(s.path, path) })
}

// adviceWithin returns what to type instead of a line that gets no further than a command or a group.
func (t *Tree) adviceWithin(s *Spec, line []string) hint.Text {
	phrase, advice := t.equivalentOf(line)
	if phrase == nil || len(phrase) < len(s.path) {
		return s.helpCommand()
	}
	return advice
}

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
		if _, has := l.valueOf(voter.names...); !has { // a learner is the default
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
func (c *Call) noteEtcdctlHabits() {
	cl, err := c.Cluster()
	if err != nil || c.spec.Uses&Etcd == 0 {
		return
	}
	if c.Value(session.CACert)+c.Value(session.Cert) != "" && cl.TLS.CA+cl.TLS.Cert == "" {
		c.Warn("the certificates are not used: the endpoints are plain http")
	}
	if user := c.Value(session.User); user != "" && user != cl.Username {
		c.Warn("other users can see the password in --user, and hints omit it; prefer ETCDCTL_USER")
	}
}
