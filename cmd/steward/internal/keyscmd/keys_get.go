package keyscmd

import (
	"context"
	"errors"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/backup/revision"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/term"
)

func KeysGetCommand() *cli.Command {
	return &cli.Command{
		Name:  "get",
		Usage: "print keys and values at a restore point",
		UsageText: "steward keys get KEY [RANGE_END] [--prefix] [--to-revision REVISION | --to-time TIME | " +
			"--id ID] [flags]",
		ArgsUsage: "[KEY] [RANGE_END]",
		Description: `Reads a snapshot and the change log after it. Nothing is restored, and etcd is not used. By default it reads the newest restore point.
Each key and each value has its own line. Unprintable bytes are shown as \xNN.
With --print-value-only, the value of a single key is written unchanged unless the output is a terminal, so that it can be put back:

   steward keys get /registry/configmaps/default/a --to-time -15m --identity steward-identity.txt
   steward keys get /registry/secrets/ --prefix --keys-only --to-revision 4790113 --identity steward-identity.txt
   steward keys get KEY --print-value-only --identity steward-identity.txt | etcdctl put KEY

Exits with 3 if no such key exists at that point.`,
		Flags: append(append(rangeFlags(),
			command.BoolFlag("print-value-only", "print only values"),
			&cli.IntFlag{Name: "limit", Usage: "print at most this `NUMBER` of keys", DefaultText: "all"},
		), append(command.PointFlags(), command.SpoolFlag(), command.StandbyFlag(), command.NoStandbyFlag())...),
		Action: command.Configured(keysGet),
	}
}

func keysGet(ctx context.Context, s *command.Session) error {
	command.BoundMemory()
	q, err := newKeyQuery(s)
	if err != nil {
		return err
	}
	if s.Bool("keys-only") && s.Bool("print-value-only") {
		return s.Usage("--keys-only and --print-value-only are mutually exclusive")
	}
	at, err := s.Point(s.String("id"), "to")
	if err != nil {
		return err
	}
	o, err := q.viewOptions(ctx)
	if err != nil {
		return err
	}
	l, err := point.Locate(ctx, o.Repo, at, point.Options{Identities: o.Identities})
	if err != nil {
		return err
	}
	s.NotePoint("", l.Resolved())
	o.Progress = s.Bars.Update
	v, err := backup.OpenView(ctx, l.Snapshot, o)
	if err != nil {
		return err
	}
	n, err := q.printKeys(ctx, v, l)
	if err = errors.Join(err, v.Close()); err == nil && n == 0 {
		err = q.notFound("not found at revision %d", l.Revision)
	}
	return err
}

// printKeys prints the keys at a restore point, and counts them.
func (q *keyQuery) printKeys(ctx context.Context, v *backup.View, l *point.Located) (int, error) {
	more := false
	out := NewStream(q.Call, l.Resolved(), "kvs", q.keyText(),
		func(kv *revision.KeyValue) any { return q.keyJSON(kv) })
	for kv, err := range v.Get(ctx, l, q.keys) {
		if err != nil {
			return out.N, err
		}
		if more = q.limit > 0 && out.N == q.limit; more {
			break
		}
		if err := out.Add(&kv); err != nil {
			return out.N, err
		}
	}
	if more && !q.JSON() {
		q.Note("more keys are not shown: --limit %d", q.limit)
	}
	return out.N, out.End(struct {
		Counted
		More bool `json:"more"`
	}{Counted{out.N}, more})
}

// keyText returns how a key is printed for people and pipes.
func (q *keyQuery) keyText() func(*revision.KeyValue) string {
	values, raw := q.Bool("print-value-only"), !term.IsTerminal(q.Stdout) && !q.hex
	return func(kv *revision.KeyValue) string {
		switch {
		case values && raw && q.single:
			return string(kv.Value)
		case values && raw:
			return string(kv.Value) + "\n"
		case values:
			return q.escape(kv.Value, true) + "\n"
		case q.keysOnly:
			return q.escape(kv.Key, false) + "\n"
		}
		return q.escape(kv.Key, false) + "\n" + q.escape(kv.Value, true) + "\n"
	}
}
