package keyscmd

import (
	"context"
	"errors"
	"iter"
	"slices"

	"etcd-steward/backup/point"
	"etcd-steward/backup/revision"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/term"
)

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
	session.BoundMemory()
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
