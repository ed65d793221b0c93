package upgrade

import (
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"

	"etcd-steward/internal/fail"
)

const (
	experimental = "experimental-"
	featureGates = "feature-gates"
)

// graduated are flags that have the prefix "experimental-" in 3.5, and lack it in 3.7. 3.6 accepts both.
var graduated = strings.Fields(`
	bootstrap-defrag-threshold-megabytes compact-hash-check-time compaction-batch-limit
	compaction-sleep-interval corrupt-check-time distributed-tracing-address distributed-tracing-instance-id
	distributed-tracing-sampling-rate distributed-tracing-service-name downgrade-check-time
	enable-distributed-tracing memory-mlock peer-skip-client-san-verification snapshot-catchup-entries
	warning-apply-duration watch-progress-notify-interval`)

// gated has the flag in 3.5 of each feature gate. 3.6 accepts both.
var gated = map[string]string{
	"CompactHashCheck":             "experimental-compact-hash-check-enabled",
	"InitialCorruptCheck":          "experimental-initial-corrupt-check",
	"LeaseCheckpoint":              "experimental-enable-lease-checkpoint",
	"LeaseCheckpointPersist":       "experimental-enable-lease-checkpoint-persist",
	"StopGRPCServiceOnDefrag":      "experimental-stop-grpc-service-on-defrag",
	"TxnModeWriteWithSharedBuffer": "experimental-txn-mode-write-with-shared-buffer",
}

// unaryWarning came with 3.6, under both names.
const unaryWarning = "warning-unary-request-duration"

// The flags and feature gates that have no counterpart in the neighbouring minor version.
var (
	removedIn36 = strings.Fields(`
		enable-v2 experimental-enable-v2v3 proxy proxy-dial-timeout proxy-failure-wait proxy-read-timeout
		proxy-refresh-interval proxy-write-timeout`)
	addedIn36 = strings.Fields(`
		discovery-cacert discovery-cert discovery-dial-timeout discovery-endpoints
		discovery-insecure-skip-tls-verify discovery-insecure-transport discovery-keepalive-time
		discovery-keepalive-timeout discovery-key discovery-password discovery-request-timeout
		discovery-token discovery-user feature-gates log-format max-learners
		warning-unary-request-duration experimental-warning-unary-request-duration`)
	removedIn37    = []string{"discovery", "discovery-proxy"}
	gatesAddedIn37 = []string{"FastLeaseKeepAlive", "PriorityRequest"}
)

// Translate returns the changes after which the hop's target accepts a member's settings, by flags; an empty
// value removes a setting. Renamed settings keep their values. The version before the hop accepts the result
// too, and translating it again changes nothing. A feature that clients may depend on is a refusal.
func (h Hop) Translate(settings map[string]string) (map[string]string, error) {
	t := translation{settings, map[string]string{}}
	switch {
	case h.Up() && h.To.Minor == 6:
		if err := t.checkV2(); err != nil {
			return nil, err
		}
		t.remove(removedIn36...)
		if settings["v2-deprecation"] == "not-yet" {
			t.remove("v2-deprecation")
		}
	case h.Up() && h.To.Minor == 7:
		t.remove(removedIn37...)
		for _, flag := range append(slices.Clone(graduated), unaryWarning) {
			t.rename(experimental+flag, flag)
		}
		t.flagsToGates()
	case h.Down() && h.To.Minor == 6:
		gates := t.readGates()
		maps.DeleteFunc(gates, func(name, _ string) bool { return slices.Contains(gatesAddedIn37, name) })
		t.writeGates(gates)
	case h.Down() && h.To.Minor == 5:
		for _, flag := range graduated {
			t.rename(flag, experimental+flag)
		}
		for name, value := range t.readGates() {
			if flag := gated[name]; flag != "" {
				t.changes[flag] = value
			}
		}
		t.remove(addedIn36...)
	}
	return t.changes, nil
}

type translation struct{ settings, changes map[string]string }

func (t translation) remove(flags ...string) {
	for _, flag := range flags {
		if _, set := t.settings[flag]; set {
			t.changes[flag] = ""
		}
	}
}

func (t translation) rename(from, to string) {
	if t.remove(from); t.settings[from] != "" && t.settings[to] == "" {
		t.changes[to] = t.settings[from]
	}
}

func (t translation) checkV2() error {
	on, _ := strconv.ParseBool(t.settings["enable-v2"])
	if on || t.settings["experimental-enable-v2v3"] != "" {
		return fail.Refused(
			errors.New("etcd 3.6 has no v2 API, but enable-v2 or experimental-enable-v2v3 is set"),
			"move its clients and keys to v3, and remove the setting: see docs/operate/members.md")
	}
	return nil
}

func (t translation) readGates() map[string]string {
	gates := map[string]string{}
	for pair := range strings.SplitSeq(t.settings[featureGates], ",") {
		if name, value, ok := strings.Cut(pair, "="); ok {
			gates[strings.TrimSpace(name)] = strings.TrimSpace(value)
		}
	}
	return gates
}

func (t translation) writeGates(gates map[string]string) {
	if maps.Equal(gates, t.readGates()) {
		return
	}
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(gates)) {
		pairs = append(pairs, name+"="+gates[name])
	}
	t.changes[featureGates] = strings.Join(pairs, ",")
}

func (t translation) flagsToGates() {
	gates := t.readGates()
	for name, flag := range gated {
		if t.remove(flag); t.settings[flag] != "" && gates[name] == "" {
			gates[name] = t.settings[flag]
		}
	}
	t.writeGates(gates)
}

// Describe returns the changes of Translate for people. It omits the values of removed settings, which can be
// secrets.
func Describe(changes map[string]string) string {
	var removed, set []string
	for _, flag := range slices.Sorted(maps.Keys(changes)) {
		if changes[flag] == "" {
			removed = append(removed, "remove "+flag)
		} else {
			set = append(set, "set "+flag+"="+changes[flag])
		}
	}
	return strings.Join(append(removed, set...), "; ")
}
