package conf

import (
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
