package keyscmd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"etcd-steward/backup/point"
	"etcd-steward/backup/query"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/keys"
)

type diffOptions struct {
	rangeOptions
	live, exact bool
	toFile      string
	span        command.SpanOptions
	file        source.File
	standby     session.StandbyOptions
}

func diffCommand() *command.Spec {
	o := new(diffOptions)
	return &command.Spec{
		Name: "diff", Summary: "compare two restore points, or one with the live cluster",
		Args: rangeArgs, AnyArgs: true,
		Usage: "steward keys diff [KEY [RANGE_END]] --from-... | --live [flags]",
		Help:  "Compares keys, values and leases. Exits with 3 if something differs.",
		Details: `The first side is a restore point (--from-...). The second is another one (--id, --to-revision,
--to-time, --to-file, or the newest), or the running cluster (--live).
By default --live compares with the newest restore
point. Each key that differs has one line: "-" removed, "+" added, "~" changed. Below it are the values before
and after. Nothing is restored.

   steward keys diff /registry/secrets/ --prefix --live --keys-only`,
		Examples: []string{"steward keys diff --from-time -1h --identity steward-identity.txt"},
		Flags: slices.Concat(o.rangeFlags(), []*command.Flag{
			command.Bool(&o.live, "live", "compare with the running cluster"),
			command.Bool(&o.exact, "exact", "also show keys rewritten with the same value"),
			command.String(&o.toFile, "to-file", "end at the file at this `PATH`"),
			command.String(&o.span.First.ID, "from-id", "begin at this snapshot `BACKUP`"),
			command.String(&o.span.First.Timeline, "from-timeline", "`TIMELINE` to begin on, if there are several"),
		}, o.span.Flags(), command.FileFlags(&o.file), command.Rare(command.StandbyFlags(&o.standby)...)),
		Uses: command.Reading | command.Etcd | command.Spool,
		Run:  command.Searching(o.run),
	}
}

func (o *diffOptions) run(ctx context.Context, s *command.Call) (err error) {
	session.BoundMemory()
	if len(s.Arguments) == 0 && !o.fromKey {
		o.prefix = true // all keys
	}
	selected, err := o.keyRange(s)
	if err != nil {
		return err
	}
	d := &keys.Sides{}
	defer func() { err = errors.Join(err, d.Close()) }()
	if err := o.openSides(ctx, s, d); err != nil {
		return err
	}
	same := query.SameValue
	if o.exact {
		same = query.Identical
	}
	out := command.NewStream(s, d, "differences", o.differenceText, o.differenceJSON)
	for diff, err := range query.Diff(d.Before(ctx, selected), d.After(ctx, selected), same) {
		if err == nil {
			err = out.Add(&diff)
		}
		if err != nil {
			return err
		}
	}
	if err := out.End(command.Counted{Count: out.N}); err != nil {
		return err
	}
	if out.N == 0 {
		s.Note("no key differs")
		return nil
	}
	later := source.File{Name: o.toFile, SkipHashCheck: o.file.SkipHashCheck}
	return session.Wanting(hint.F("{steward keys history KEY %s} shows when a key was changed", later.Args()), "%s",
		term.Counted(out.N, "key differs", "keys differ"))
}

// openSides finds both restore points before anything is downloaded.
func (o *diffOptions) openSides(ctx context.Context, s *command.Call, d *keys.Sides) error {
	from, to, err := o.span.Points(s)
	switch none := (point.Point{Without: to.Without}); {
	case err != nil:
		return err
	case o.live && (to != none || o.toFile != ""):
		return s.Usage("--live cannot be combined with --id or --to-...")
	case !o.live && from == none && o.file.Name == "":
		return s.Usage("missing flag: --from-revision, --from-time, --from-id, --from-file or --live")
	}
	second := o.toFile
	if o.live {
		second = o.file.Name // nothing more is opened
	}
	q := source.Read(to) // an older copy must not stand in for the later side
	if o.live || o.toFile != "" {
		q.Point = from
	}
	d.Repo, d.Other, err = o.file.OpenSides(ctx, s.Session, &o.standby, q, o.file.Name, second)
	if err != nil {
		return err
	}
	a, err := d.Repo.Locate(ctx, from)
	if err != nil {
		return err
	}
	d.From = a.Resolved()
	s.NotePoint("from ", d.From)
	search := source.Search{Session: s.Session, Repo: d.Repo, With: func(flags ...string) hint.Text {
		others := s.RepeatAll(append(o.span.Bounds(), &o.live, &o.span.First.ID, &o.span.First.Timeline)...)
		return hint.F("{steward keys diff --from-revision %d %s}", a.Revision, withKeys(s.Arguments, others, flags))
	}}
	if o.live {
		search.NoteUncompared(ctx, a, nil, to)
		etcd, err := s.Access()
		if err != nil {
			return err
		}
		if err := d.OpenLive(ctx, etcd); err != nil {
			return err
		}
		s.NoteLiveSide(d.DescribeLive("to"))
		return d.OpenViews(ctx, a, nil)
	}
	b, err := d.Other.Locate(ctx, to)
	if err != nil {
		return err
	}
	d.To = b.Resolved()
	s.NotePoint("to ", b.Resolved())
	search.NoteUncompared(ctx, a, b, to)
	return d.OpenViews(ctx, a, b)
}

func (o *diffOptions) differenceText(d *query.Difference) string {
	sign, what := "~", ""
	switch {
	case d.Before == nil:
		sign, what = "+", fmt.Sprintf("revision %d", d.After.ModRevision)
	case d.After == nil:
		sign, what = "-", fmt.Sprintf("revision %d", d.Before.ModRevision)
	default:
		what = fmt.Sprintf("revision %d -> %d", d.Before.ModRevision, d.After.ModRevision)
		if d.Before.Lease != d.After.Lease {
			what += fmt.Sprintf(", lease %x -> %x", d.Before.Lease, d.After.Lease)
		}
	}
	text := fmt.Sprintf("%s %s  (%s)\n", sign, o.Escape(d.Key, false), what)
	if d.Before != nil && !o.keysOnly {
		text += fmt.Sprintf("    - %s\n", o.Shorten(d.Before.Value))
	}
	if d.After != nil && !o.keysOnly {
		text += fmt.Sprintf("    + %s\n", o.Shorten(d.After.Value))
	}
	return text
}

func (o *diffOptions) differenceJSON(d *query.Difference) any {
	change := "changed"
	switch {
	case d.Before == nil:
		change = "added"
	case d.After == nil:
		change = "removed"
	}
	return struct {
		Key    []byte   `json:"key"`
		Change string   `json:"change"`
		Before *keyJSON `json:"before,omitempty"`
		After  *keyJSON `json:"after,omitempty"`
	}{d.Key, change, o.keyJSON(d.Before), o.keyJSON(d.After)}
}
