package keyscmd

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"etcd-steward/backup/point"
	"etcd-steward/backup/query"
	"etcd-steward/backup/revision"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/term"
)

// Command returns `steward keys`.
func Command() *command.Spec {
	return &command.Spec{
		Name: "keys", Summary: "read keys at any restore point, and put them back",
		Commands: []*command.Spec{
			withPodAdvice(getCommand()), withPodAdvice(historyCommand()), withPodAdvice(diffCommand()),
			withPodAdvice(applyCommand()),
		},
	}
}

const rangeArgs = "[KEY] [RANGE_END]"

// rangeOptions are etcdctl's options for which keys are meant and how they are printed.
type rangeOptions struct {
	command.KeyFormat
	prefix, fromKey, keysOnly bool
	limit                     int // 0: print all
}

func (o *rangeOptions) rangeFlags() []*command.Flag {
	return append(o.selectionFlags(), command.Bool(&o.keysOnly, "keys-only", "print no values"), o.hexFlag())
}

func (o *rangeOptions) selectionFlags() []*command.Flag {
	return []*command.Flag{
		command.Bool(&o.prefix, "prefix", "all keys that begin with KEY; without a KEY, all keys"),
		command.Bool(&o.fromKey, "from-key", "all keys from KEY on, in byte order"),
	}
}

func (o *rangeOptions) hexFlag() *command.Flag {
	return command.Bool(&o.Hex, "hex", "print keys and values in hex")
}

func (o *rangeOptions) limitFlag(usage string) *command.Flag {
	return command.Int(&o.limit, "limit", usage).DefaultText("all")
}

// keyRange checks the options, and returns the keys that they select with the arguments.
func (o *rangeOptions) keyRange(c *command.Call) (r query.Range, err error) {
	key, end, hasEnd := c.Arg(0), c.Arg(1), len(c.Arguments) == 2
	switch {
	case c.Given(&o.limit) && o.limit < 1:
		return r, c.Usage("--limit %d: want 1 or more", o.limit)
	case o.prefix && o.fromKey:
		return r, c.Usage("--prefix and --from-key are mutually exclusive")
	case hasEnd && (o.prefix || o.fromKey):
		return r, c.Usage("RANGE_END cannot be combined with --prefix or --from-key")
	case o.prefix:
		return query.Prefix(key), nil
	case o.fromKey:
		return query.Range{Key: []byte(key), End: []byte{0}}, nil
	case key == "":
		return r, c.Usage("missing argument: KEY, or --prefix for all keys")
	case hasEnd && end == "":
		return r, c.Usage("RANGE_END is empty: use --from-key for an open range")
	case hasEnd:
		return query.Range{Key: []byte(key), End: []byte(end)}, nil
	}
	return query.Range{Key: []byte(key)}, nil
}

// notFound returns the result that no key matches. hasEarlier reports that the plain history reaches further.
func (o *rangeOptions) notFound(c *command.Call, file *source.File, hasEarlier bool, format string,
	a ...any,
) error {
	key, end := command.EscapeBytes([]byte(c.Arg(0)), false), command.EscapeBytes([]byte(c.Arg(1)), false)
	what := "key " + key
	switch {
	case key == "":
		what = "keys"
	case o.prefix:
		what = "keys with prefix " + key
	case o.fromKey:
		what = "keys from " + key + " on"
	case end != "":
		what = "keys from " + key + " to " + end
	}
	advice := hint.F("for the restore points: {steward backup list}")
	if what == "key "+key && hasEarlier {
		advice = hint.F("%s; for all its changes: %s", advice, o.historyOf(c))
	}
	if file.Name != "" {
		advice = hint.F("to list the keys: {steward keys get --prefix --keys-only %s}", file.Args())
	}
	return session.Wanting(advice, "%s %s", what, fmt.Sprintf(format, a...))
}

// keyJSON has the fields of etcdctl's JSON: bytes are in base64, and zeros left out.
type keyJSON struct {
	Key            []byte `json:"key"`
	CreateRevision int64  `json:"create_revision,omitempty"`
	ModRevision    int64  `json:"mod_revision,omitempty"`
	Version        int64  `json:"version,omitempty"`
	Value          []byte `json:"value,omitempty"`
	Lease          int64  `json:"lease,omitempty"`
}

func (o *rangeOptions) keyJSON(kv *revision.KeyValue) *keyJSON {
	if kv == nil {
		return nil
	}
	out := &keyJSON{kv.Key, kv.CreateRevision, kv.ModRevision, kv.Version, kv.Value, kv.Lease}
	if o.keysOnly {
		out.Value = nil
	}
	return out
}

// withKeys returns the words after the name of a command. Keys that could be taken for flags come last,
// behind "--", so nothing may be appended.
func withKeys(keys []string, flags ...[]string) []string {
	words := slices.Concat(flags...)
	if slices.ContainsFunc(keys, func(key string) bool { return strings.HasPrefix(key, "-") }) {
		return slices.Concat(words, []string{"--"}, keys)
	}
	return slices.Concat(keys, words)
}

// historyOf returns the command that lists the changes of the selected keys.
func (o *rangeOptions) historyOf(c *command.Call, flags ...string) hint.Text {
	return hint.F("{steward keys history %s}", withKeys(c.Arguments, c.RepeatEach(&o.prefix, &o.fromKey), flags))
}

// deletionsOf returns the command that lists their deletions.
func (o *rangeOptions) deletionsOf(c *command.Call, flags ...string) hint.Text {
	return hint.F("{steward keys history --deleted %s}",
		withKeys(c.Arguments, c.RepeatEach(&o.prefix, &o.fromKey), flags))
}

// withPodAdvice makes a command name a member's pod if its own pod lacks the identity. The chart can withhold
// the identity from stewardd, and a pod has no other file to pass.
func withPodAdvice(spec *command.Spec) *command.Spec {
	run := spec.Run
	spec.Run = func(ctx context.Context, s *command.Call) error {
		err := run(ctx, s)
		if fail.AdviceOf(err).String() != hint.PassIdentity || !host.InPod() || len(s.IdentityFiles()) > 0 {
			return err
		}
		member := firstMember(ctx, s)
		if member == "" {
			return err
		}
		return fail.Hint(err, hint.F(
			"if the members have the identity: {kubectl exec -it %s -c etcd -- /steward/steward keys %s %s}",
			member, spec.Name, withKeys(s.Arguments, s.RepeatAll())))
	}
	return spec
}

// firstMember returns the name of the pod that a StatefulSet keeps longest; "" unless steward starts the
// members.
func firstMember(ctx context.Context, s *command.Call) string {
	cl, err := s.Cluster()
	if err != nil || !cl.Heal.Promote {
		return ""
	}
	r, err := s.Silent().Repository(ctx)
	if err != nil {
		return ""
	}
	newest, err := session.NewestManifest(ctx, r)
	if err != nil {
		return ""
	}
	first := newest.Source.MemberName
	for _, m := range newest.Source.Members {
		if m.Name != "" {
			first = min(first, m.Name)
		}
	}
	return first
}

type getOptions struct {
	rangeOptions
	valuesOnly bool
	point      command.PointOptions
	file       source.File
	standby    session.StandbyOptions
}

func getCommand() *command.Spec {
	o := new(getOptions)
	return &command.Spec{
		Name: "get", Summary: "print keys and values at a restore point", Args: rangeArgs, AnyArgs: true,
		Usage: "steward keys get KEY [RANGE_END] [--prefix] [flags]",
		Help: `Reads the newest restore point by default. Nothing is restored, and etcd is not used.
Exits with 3 if no such key exists at that point.`,
		Details: `It reads a snapshot and the change log after it. Each key and each value has its own line.
Unprintable bytes are shown as \xNN. With --print-value-only, the value of a single key is written unchanged
unless the output is a terminal, so that it can be put back.`,
		Examples: []string{
			"steward keys get /app/config --to-time -15m --identity steward-identity.txt",
			"steward keys get /registry/secrets/ --prefix --keys-only --to-revision 4790",
			"steward keys get KEY --print-value-only | etcdctl put KEY",
		},
		Flags: slices.Concat(o.rangeFlags(), []*command.Flag{
			command.Bool(&o.valuesOnly, "print-value-only", "print only values"),
			o.limitFlag("print at most this `NUMBER` of keys"),
		}, o.point.Flags(), command.FileFlags(&o.file), command.Rare(command.StandbyFlags(&o.standby)...)),
		Uses: command.Reading | command.Spool,
		Run:  command.Searching(o.run),
	}
}

func (o *getOptions) run(ctx context.Context, s *command.Call) error {
	budget := session.BoundToOnePoint()
	selected, err := o.keyRange(s)
	if err != nil {
		return err
	}
	if o.keysOnly && o.valuesOnly {
		return s.Usage("--keys-only and --print-value-only are mutually exclusive")
	}
	at, err := o.point.Point(s)
	if err != nil {
		return err
	}
	r, err := o.file.OpenRepo(ctx, s.Session, &o.standby, source.Read(at))
	if err != nil {
		return err
	}
	l, err := r.Locate(ctx, at)
	if err != nil {
		return err
	}
	s.NotePoint("", l.Resolved())
	r.View.Limits = query.Limits{Budget: budget, KeysOnly: o.keysOnly}
	v, err := r.OpenView(ctx, l.Snapshot)
	if err != nil {
		return err
	}
	n, err := o.printKeys(s, l.Resolved(), v.Get(ctx, l, selected))
	if err = errors.Join(err, v.Close()); err == nil && n == 0 {
		err = o.notFound(s, &o.file, true, "not found at revision %d", l.Revision)
	}
	return err
}

// printKeys prints the keys at a restore point, and counts them.
func (o *getOptions) printKeys(c *command.Call, at point.Resolved, found iter.Seq2[revision.KeyValue, error],
) (int, error) {
	more := false
	out := command.NewStream(c, at, "kvs", o.keyText(c), func(kv *revision.KeyValue) any { return o.keyJSON(kv) })
	for kv, err := range found {
		if err != nil {
			return out.N, err
		}
		if more = o.limit > 0 && out.N == o.limit; more {
			break
		}
		if err := out.Add(&kv); err != nil {
			return out.N, err
		}
	}
	if more && !c.JSON() {
		c.Note("more keys are not shown: --limit %d", o.limit)
	}
	return out.N, out.End(struct {
		command.Counted
		More bool `json:"more"`
	}{command.Counted{Count: out.N}, more})
}

// keyText returns how a key is printed for people and pipes.
func (o *getOptions) keyText(c *command.Call) func(*revision.KeyValue) string {
	values, raw := o.valuesOnly, !term.IsTerminal(c.Stdout) && !o.Hex
	single := len(c.Arguments) == 1 && !o.prefix && !o.fromKey
	return func(kv *revision.KeyValue) string {
		switch {
		case values && raw && single:
			return string(kv.Value)
		case values && raw:
			return string(kv.Value) + "\n"
		case values:
			return o.Escape(kv.Value, true) + "\n"
		case o.keysOnly:
			return o.Escape(kv.Key, false) + "\n"
		}
		return o.Escape(kv.Key, false) + "\n" + o.Escape(kv.Value, true) + "\n"
	}
}
