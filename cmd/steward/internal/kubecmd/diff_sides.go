package kubecmd

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/fromfile"
	"etcd-steward/cmd/steward/internal/source"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/restore/keys"
	"etcd-steward/restore/kube/api"
)

// completeArguments puts --from-file in the place of A.
func (o *diffOptions) completeArguments(c *command.Call) error {
	if file := o.objects.File.Name; file != "" {
		c.Arguments = append([]string{file}, c.Arguments...)
	}
	switch n := len(c.Arguments); {
	case n < 2:
		return fail.New(fail.Usage, errors.New("missing argument: A or B"),
			hint.F("name two moments, such as -15m, a revision, newest or live: {steward kube diff newest live}"))
	case n > 3:
		return c.Usage("unexpected argument %q: --from-file stands for A", c.Arg(3))
	}
	return nil
}

// A side is a restore point of the store, or a file.
type side struct {
	point.Point
	file string
}

// parseSide returns the restore point that an argument names; nil for the live cluster.
func (o *diffOptions) parseSide(c *command.Call, arg, timeline string) (_ *side, err error) {
	p := &side{Point: point.Point{Without: strings.Join(o.point.Without, ",")}}
	number, notNumber := strconv.ParseInt(arg, 10, 64)
	id, notID := object.ParseSnapshotID(strings.ToUpper(arg))
	switch {
	case arg != "" && arg == o.objects.File.Name:
		return &side{file: arg}, nil
	case strings.EqualFold(arg, "live"):
		return nil, nil
	case notID == nil:
		p.ID = id
		return p, nil
	case notNumber == nil && number < 1:
		return nil, c.Usage("revision %s: want 1 or more", arg)
	case notNumber == nil:
		p.Revision = object.Revision(number)
	case command.BackupID(arg) != point.Newest:
		if p.Time, err = command.ParseWhen(arg, time.Now()); err != nil && fromfile.Names(arg) {
			return &side{file: arg}, nil
		} else if err != nil {
			return nil, fail.Hint(err, "pass live, newest, a revision, a backup ID, a file, or a time: "+command.WhenHint)
		}
	}
	if timeline != "" {
		p.Timeline, err = object.ParseTimeline(strings.ToLower(timeline))
	}
	return p, fail.New(fail.Usage, err, hint.F("{steward backup list -o wide}"))
}

// parseSides reads A and B, and rejects the flags that apply to neither.
func (o *diffOptions) parseSides(c *command.Call) (a, b *side, err error) {
	a, err = o.parseSide(c, c.Arg(0), cmp.Or(o.fromTimeline, o.point.Timeline))
	if err == nil {
		b, err = o.parseSide(c, c.Arg(1), o.point.Timeline)
	}
	fixed := func(p *side) bool { return p == nil || p.file != "" || p.ID != "" }
	switch throughAPI := c.Given(&o.api.Kubeconfig, &o.api.Context); {
	case err != nil:
	case a == nil && b == nil:
		err = c.Usage("A and B cannot both be live")
	case a != nil && b != nil && (throughAPI || o.direct):
		err = c.Usage("--direct, --kubeconfig and --context require that A or B is live")
	case throughAPI && o.direct:
		err = c.Usage("--direct cannot be combined with --kubeconfig or --context")
	case fixed(a) && (c.Given(&o.fromTimeline) || fixed(b) && c.Given(&o.point.Timeline)):
		err = c.Usage("a timeline cannot be combined with a backup ID, a file or live")
	}
	return a, b, err
}

// openSides opens the sides that the command line names. It finds both before anything is downloaded.
func (o *diffOptions) openSides(ctx context.Context, s *command.Session, d *keys.ObjectSides) error {
	from, to, err := o.parseSides(s.Call)
	if err != nil {
		return err
	}
	labels := [2]string{"from", "to"}
	if d.LiveFirst = from == nil; d.LiveFirst {
		from, to, labels = to, nil, [2]string{"to", "from"}
	}
	o.historyFile = fromfile.Options{Name: cmp.Or(to, from).file, SkipHashCheck: o.objects.File.SkipHashCheck}
	q := source.Read(from.Point)
	if to != nil && to.file == "" { // an older copy must not stand in for the later side
		q.Point = to.Point
	}
	if d.Repo, d.Other, err = o.objects.openRepos(ctx, s, q, from.file, o.historyFile.Name); err != nil {
		return err
	}
	a, err := d.Repo.Locate(ctx, from.Point)
	if err != nil {
		return hintArguments(err)
	}
	d.From = a.Resolved()
	s.NotePoint(labels[0]+" ", d.From)
	search := source.Search{Call: s.Call, Repo: d.Repo, With: func(flags ...string) hint.Text {
		rest := s.RepeatAll(&o.fromTimeline, &o.point.Timeline, &o.direct, &o.api.Kubeconfig, &o.api.Context)
		return hint.F("{steward kube diff %d newest %s %s %s}", a.Revision, s.Arguments[2:], rest, flags)
	}}
	if to == nil {
		search.NoteUncompared(ctx, a, nil, point.Point{})
		return o.openCluster(ctx, s, d, a, labels[1])
	}
	b, err := d.Other.Locate(ctx, to.Point)
	if err != nil {
		return hintArguments(err)
	}
	d.To = b.Resolved()
	s.NotePoint(labels[1]+" ", b.Resolved())
	search.NoteUncompared(ctx, a, b, to.Point)
	return d.OpenReaders(ctx, a, b)
}

// hintArguments rewords a hint that names the flags of a restore point, for which this command has arguments.
func hintArguments(err error) error {
	reworded := strings.NewReplacer("--to-revision ", "revision ", "--to-time ", "").Replace(fail.HintOf(err))
	if reworded == fail.HintOf(err) {
		return err
	}
	return fail.Hint(err, hint.Parse(reworded))
}

// openCluster opens a restore point and the live cluster.
func (o *diffOptions) openCluster(ctx context.Context, s *command.Session, d *keys.ObjectSides,
	a *point.Located, label string,
) error {
	if !o.direct && (!s.Given(&s.Flags.Endpoints) || s.Given(&o.api.Kubeconfig, &o.api.Context)) {
		client, err := api.Connect(o.api)
		if err == nil {
			s.NoteLiveSide(label+" the API server at "+client.Server(), nil)
			return openServer(ctx, d, a, client)
		}
		if !errors.Is(err, api.ErrNoKubeconfig) || s.Given(&o.api.Context) {
			return err
		}
		s.Note("%v: reading the live objects from etcd", err)
	}
	etcd, err := s.Access()
	if err != nil {
		return err
	}
	if err := d.OpenLive(ctx, etcd); err != nil {
		return err
	}
	s.NoteLiveSide(d.DescribeLive(label))
	return d.OpenReaders(ctx, a, nil)
}

func openServer(ctx context.Context, d *keys.ObjectSides, a *point.Located, client *api.Client) error {
	if err := d.OpenReaders(ctx, a, nil); err != nil {
		return err
	}
	err := d.OpenServer(ctx, client)
	if fail.AdviceOf(err).IsZero() || errors.Is(err, api.ErrOtherCluster) {
		return err
	}
	return fail.Hint(err, directHint(err))
}

// directHint returns the ways around an error of the API server.
func directHint(err error) hint.Text {
	return hint.Join(", or: ", hint.Plain("add --direct to read from etcd"), fail.AdviceOf(err))
}
