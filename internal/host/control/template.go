package control

import (
	"fmt"
	"net"
	"net/url"
	"path"
	"slices"
	"strings"
	"unicode"

	"etcd-steward/internal/address"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
)

// Template describes the settings that a new member shares with an etcd on another machine: limits, file
// locations and a static pod's image, but no names, addresses or secrets. It is read from a plan and can be
// forged, so only settings that isShared allows are used.
type Template struct {
	Kind host.Kind `json:"kind"`
	// Host and Member are the names of that machine and its member, which can be parts of file names.
	Host   string `json:"host,omitempty"`
	Member string `json:"member,omitempty"`
	// Image is that of a static pod.
	Image string `json:"image,omitempty"`
	// Settings are by flags. Paths are those of the machine, not of a container.
	Settings map[string]string `json:"settings,omitempty"`
}

// Bounds of a template.
const (
	maxShared = 128
	maxValue  = 1 << 10
)

// shared are the flags that the members of a cluster have in common.
var shared = strings.Fields(`
	auth-token auth-token-ttl auto-compaction-mode auto-compaction-retention auto-tls backend-batch-interval
	backend-batch-limit backend-bbolt-freelist-type bcrypt-cost bootstrap-defrag-threshold-megabytes
	cipher-suites client-cert-auth client-cert-allowed-hostname compact-hash-check-enabled
	compact-hash-check-time compaction-batch-limit compaction-sleep-interval corrupt-check-time cors
	downgrade-check-time election-timeout enable-grpc-gateway enable-pprof enable-v2 feature-gates
	grpc-keepalive-interval grpc-keepalive-min-time grpc-keepalive-timeout heartbeat-interval host-whitelist
	initial-cluster-token initial-election-tick-advance log-format log-level logger max-concurrent-streams
	max-learners max-request-bytes max-snapshots max-txn-ops max-wals memory-mlock metrics peer-auto-tls
	peer-cert-allowed-cn peer-cert-allowed-hostname peer-client-cert-auth peer-skip-client-san-verification
	pre-vote quota-backend-bytes snapshot-catchup-entries snapshot-count strict-reconfig-check tls-max-version
	tls-min-version warning-apply-duration warning-unary-request-duration watch-progress-notify-interval`)

// sharedExperimental are shared only with the prefix "experimental-".
var sharedExperimental = []string{
	"initial-corrupt-check", "enable-lease-checkpoint", "enable-lease-checkpoint-persist",
}

// Flags that a new member adapts.
var (
	listenFlags = []string{"listen-peer-urls", "listen-client-urls", "listen-metrics-urls"}
	dirFlags    = []string{"data-dir", "wal-dir"}
	pkiFlags    = []string{
		"trusted-ca-file", "cert-file", "key-file", "peer-trusted-ca-file",
		"peer-cert-file", "peer-key-file",
	}
)

func isShared(flag string) bool {
	rest, experimental := strings.CutPrefix(flag, "experimental-")
	return slices.Contains(shared, rest) || experimental && slices.Contains(sharedExperimental, rest)
}

// NewTemplate returns the template for new members of an etcd's cluster.
func NewTemplate(m *host.Machine, e *host.Workload) *Template {
	t := &Template{Kind: e.Kind, Host: m.Hostname, Member: e.Member(), Settings: map[string]string{}}
	if e.Kind == host.StaticPod && checkImage(e.Image) == nil {
		t.Image = e.Image
	}
	for flag, s := range e.Settings {
		value := s.Value
		if slices.Contains(dirFlags, flag) || slices.Contains(pkiFlags, flag) {
			outside, err := e.HostPath(value)
			if err != nil {
				continue
			}
			value = outside
		} else if !isShared(flag) && !slices.Contains(listenFlags, flag) {
			continue
		}
		if value != "" && len(value) <= maxValue && len(t.Settings) < maxShared {
			t.Settings[flag] = value
		}
	}
	return t
}

// setting returns a setting; "" if there is no template.
func (t *Template) setting(flag string) string {
	if t == nil || len(t.Settings) > maxShared || len(t.Settings[flag]) > maxValue {
		return ""
	}
	return t.Settings[flag]
}

// Listen returns the URLs at which a new member with that address listens: like the template on loopback or
// on all addresses, else on its own address.
func (t *Template) Listen(flag, at string) []string {
	var all []string
	for _, raw := range conf.SplitList(t.setting(flag)) {
		u, err := url.Parse(raw)
		if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Port() == "" {
			return nil
		}
		if !address.IsLoopback(raw) && !net.ParseIP(u.Hostname()).IsUnspecified() {
			u.Host = net.JoinHostPort(at, u.Port())
		}
		if own := u.Scheme + "://" + u.Host; !slices.Contains(all, own) {
			all = append(all, own)
		}
	}
	return all
}

// rename replaces the names of the template's machine or member in a file's name by those of this one.
func (t *Template) rename(file, host, member string) string {
	dir, base := path.Split(file)
	for _, names := range [][2]string{{t.Host, host}, {t.Member, member}} {
		if names[0] == "" || names[1] == "" || names[0] == "etcd" || names[0] == "default" {
			continue
		}
		if now := replaceWord(base, names[0], names[1]); now != base {
			return dir + now
		}
	}
	return file
}

// replaceWord replaces the first occurrence of a word that has no letters or digits beside it.
func replaceWord(text, word, by string) string {
	inWord := func(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }
	for from := 0; from < len(text); {
		i := strings.Index(text[from:], word)
		if i < 0 {
			return text
		}
		i += from
		before, after := text[:i], text[i+len(word):]
		if (before == "" || !inWord(rune(before[len(before)-1]))) &&
			(after == "" || !inWord(rune(after[0]))) {
			return before + by + after
		}
		from = i + 1
	}
	return text
}

// checkImage accepts only the reference of an image, which cannot mean anything else in a manifest.
func checkImage(image string) error {
	if image == "" || len(image) > 512 ||
		strings.Trim(image, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789./:@_-") != "" ||
		strings.HasPrefix(image, "-") {
		return fmt.Errorf("invalid image %q", image)
	}
	return nil
}
