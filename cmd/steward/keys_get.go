package main

import (
	"context"
	"errors"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/term"
)

func keysGetCommand() *cli.Command {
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
			boolFlag("print-value-only", "print only values"),
			&cli.IntFlag{Name: "limit", Usage: "print at most this `NUMBER` of keys", DefaultText: "all"},
		), append(pointFlags(), spoolFlag(), standbyFlag(), noStandbyFlag())...),
		Action: configured(keysGet),
	}
}

func keysGet(ctx context.Context, s *session) error {
	boundMemory()
	q, err := s.keyQuery()
	if err != nil {
		return err
	}
	if s.Bool("keys-only") && s.Bool("print-value-only") {
		return s.usage("--keys-only and --print-value-only are mutually exclusive")
	}
	at, err := s.point(s.String("id"), "to")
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
	s.notePoint("", l.Resolved())
	o.Progress = s.bars.Update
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
	out := newStream(q.call, l.Resolved(), "kvs", q.keyText(),
		func(kv *revision.KeyValue) any { return q.keyJSON(kv) })
	for kv, err := range v.Get(ctx, l, q.keys) {
		if err != nil {
			return out.n, err
		}
		if more = q.limit > 0 && out.n == q.limit; more {
			break
		}
		if err := out.add(&kv); err != nil {
			return out.n, err
		}
	}
	if more && !q.json() {
		q.note("more keys are not shown: --limit %d", q.limit)
	}
	return out.n, out.end(struct {
		counted
		More bool `json:"more"`
	}{counted{out.n}, more})
}

// keyText returns how a key is printed for people and pipes.
func (q *keyQuery) keyText() func(*revision.KeyValue) string {
	values, raw := q.Bool("print-value-only"), !term.IsTerminal(q.stdout) && !q.hex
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
