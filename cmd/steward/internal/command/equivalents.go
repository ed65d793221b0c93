package command

import (
	"maps"
	"slices"
	"strings"

	"etcd-steward/internal/hint"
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

// equivalents returns what does the work of the commands of etcdctl, etcdutl and kubectl.
func equivalents() map[string]hint.Text {
	health := hint.F("{steward health}")
	all := map[string]hint.Text{
		"snapshot save":    hint.F("{steward backup create}; for a file, then {steward backup export --to-revision newest --to FILE}"),
		"snapshot status":  hint.F("{steward backup verify --from-file FILE}"),
		"snapshot restore": hint.F("{steward restore plan --from-file FILE}; for a directory alone, {steward restore data-dir --from-file FILE}"),
		"endpoint health":  health,
		"endpoint status":  hint.F("{steward member list}"),
		"endpoint hashkv":  health,
		"cluster-health":   health,
		"check":            health,
		"status":           health,
		"hashkv":           hint.F("{steward backup verify --from-file FILE}"),
		"compaction":       hint.F("{steward compact --revision REVISION}"),
		"move-leader":      hint.F("{steward member move-leader MEMBER}"),
		"downgrade":        hint.F("{steward member upgrade plan --to VERSION}"),
		"get":              hint.F("to read a backup: {steward keys get KEY}, or {steward kube get TYPE}"),
		"describe":         hint.F("{steward kube get TYPE/NAME -o yaml}; for its changes, {steward kube history TYPE/NAME}"),
		"watch":            hint.F("for past changes: {steward keys history KEY}"),
	}
	for name := range strings.FieldsSeq("put del txn lease lock elect auth user role make-mirror") {
		all[name] = hint.F("steward has no equivalent: {etcdctl %s --help}", name)
	}
	return all
}

// equivalentOf returns advice for another program's command, if words begin with one.
func equivalentOf(words []string) hint.Text {
	all := equivalents()
	var group []hint.Text
	for _, name := range slices.Sorted(maps.Keys(all)) {
		switch first, second, _ := strings.Cut(name, " "); {
		case first != words[0]:
		case second == "" || slices.Contains(words, second):
			return all[name]
		default:
			group = append(group, hint.F("%s: {%s}", second, all[name].Commands()[0].Words))
		}
	}
	return hint.Join("; ", group...)
}
