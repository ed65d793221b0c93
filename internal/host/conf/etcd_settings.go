package conf

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"
)

// Settings are by the names of flags without dashes ("initial-cluster"). What is missing has etcd's default.
type Settings map[string]Setting

// A Setting is a value and where it is written.
type Setting struct {
	Value  string
	Source string // path of the file
	// Unclear is why files do not tell the value. Then Value is empty, and not etcd's default.
	Unclear string
	Origin  Origin
}

// OriginKind is the kind of text in which a setting is written.
type OriginKind int

// The kinds of origins.
const (
	InNoFile      OriginKind = iota
	InEnvFile                // a variable in a file that systemd or a script reads
	InPlainFile              // a variable in a file that a container runtime reads
	InEnvironment            // Environment= of a unit, or env: of a static pod
	InCommand                // a word of ExecStart=, or of command: and args: of a static pod
	InVariable               // a flag in a variable that is a part of ExecStart=
	InScript                 // a script, a shell's words, or an option of a container runtime
)

// Origin is where in its file a setting is written.
type Origin struct {
	Kind OriginKind
	Name string   // of the variable
	Word UnitWord // of ExecStart=
	// Part is where in the variable's value the flag stands, for InVariable; nil if the variable is only a
	// part of a word.
	Part *UnitWord
	// Index is the number of the argument. Next is that of its value if it is the next argument
	// ("--name value"), else 0, and NextWord its word of ExecStart=.
	Index, Next int
	NextWord    UnitWord
	// Repeated reports that the command has the flag more than once; the last one counts.
	Repeated bool
}

// An Argument is one word of a command line.
type Argument struct {
	Text   string
	Source string
	Origin Origin
	// Unclear is why the text, or its end, is unknown; with Many it may be any number of words.
	Unclear string
	Many    bool
}

// FromScript returns arguments that steward does not rewrite.
func FromScript(file string, words []string) []Argument {
	all := make([]Argument, 0, len(words))
	for _, text := range words {
		all = append(all, Argument{Text: text, Source: file, Origin: Origin{Kind: InScript}})
	}
	return all
}

// VitalSettings are the settings that identify an etcd, and by which it is reached and changed. Their
// defaults are not taken for granted.
var VitalSettings = []string{
	"name", "data-dir", "wal-dir", "listen-client-urls", "advertise-client-urls", "listen-peer-urls",
	"initial-advertise-peer-urls", "initial-cluster",
	"initial-cluster-state", "initial-cluster-token", "trusted-ca-file", "cert-file", "key-file",
	"peer-trusted-ca-file", "peer-cert-file", "peer-key-file",
}

// Suspect marks the vital settings that are missing as unclear: something that cannot be read may set them.
func (s Settings) Suspect(why string) {
	for _, flag := range VitalSettings {
		if _, ok := s[flag]; !ok && why != "" {
			s[flag] = Setting{Unclear: why}
		}
	}
}

// EqualExcept reports whether the values are equal, apart from those of some flags.
func (s Settings) EqualExcept(other Settings, flags ...string) bool {
	values := func(s Settings) map[string]string {
		all := map[string]string{}
		for flag, now := range s {
			if now.Value != "" && !slices.Contains(flags, flag) {
				all[flag] = now.Value
			}
		}
		return all
	}
	return maps.Equal(values(s), values(other))
}

// On reports whether a boolean setting is set to anything but false.
func (s Setting) On() bool {
	on, err := strconv.ParseBool(s.Value)
	return s.Value != "" && (on || err != nil)
}

// QuotaFlag is the setting that limits the size of etcd's database.
const QuotaFlag = "quota-backend-bytes"

// A Quota is the size of a db file, in bytes, from which on etcd refuses writes.
type Quota int64

// The quotas that are not a number in etcd's settings.
const (
	UnknownQuota Quota = 0
	DefaultQuota Quota = 2 << 30
	NoQuota      Quota = math.MaxInt64
)

// Quota returns the quota that the settings give to etcd.
func (s Settings) Quota() Quota {
	setting := s[QuotaFlag]
	size, err := strconv.ParseInt(cmp.Or(setting.Value, "0"), 10, 64)
	switch {
	case err != nil || setting.Unclear != "":
		return UnknownQuota
	case size < 0:
		return NoQuota
	}
	return cmp.Or(Quota(size), DefaultQuota)
}

// Bytes returns the quota, or etcd's default if the quota is unknown.
func (q Quota) Bytes() int64 { return int64(cmp.Or(q, DefaultQuota)) }
