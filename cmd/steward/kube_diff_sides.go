package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/diff"
)

// objectSides are two states of a Kubernetes cluster. The first one is always a restore point.
type objectSides struct {
	sides
	repo          *objectRepo
	first, second *kube.Reader
	server        *diff.Server // in place of second
	liveFirst     bool         // they are compared the other way round
}

// parseSide returns the restore point that an argument names; nil for the live cluster.
func parseSide(c *call, arg, timeline string) (_ *point.Point, err error) {
	p := &point.Point{Without: strings.Join(c.words("without-segment"), ",")}
	number, notNumber := strconv.ParseInt(arg, 10, 64)
	id, notID := object.ParseSnapshotID(strings.ToUpper(arg))
	switch {
	case strings.EqualFold(arg, "live"):
		return nil, nil
	case notID == nil:
		p.ID = id
		return p, nil
	case notNumber == nil && number < 1:
		return nil, c.usage("revision %s: want 1 or more", arg)
	case notNumber == nil:
		p.Revision = object.Revision(number)
	case backupID(arg) != point.Newest:
		if p.Time, err = parseWhen(arg, time.Now()); err != nil {
			return nil, fail.Hint(err, "pass live, newest, a revision, a backup ID, or a time: "+whenHint)
		}
	}
	if timeline != "" {
		p.Timeline, err = object.ParseTimeline(strings.ToLower(timeline))
	}
	return p, fail.New(fail.Usage, err, "steward backup list -o wide")
}

// parseSides reads A and B, and rejects the flags that apply to neither.
func parseSides(c *call) (a, b *point.Point, err error) {
	a, err = parseSide(c, c.Args().Get(0), cmp.Or(c.String("from-timeline"), c.String("timeline")))
	if err == nil {
		b, err = parseSide(c, c.Args().Get(1), c.String("timeline"))
	}
	fixed := func(p *point.Point) bool { return p == nil || p.ID != "" }
	switch throughAPI := c.IsSet("kubeconfig") || c.IsSet("context"); {
	case err != nil:
	case a == nil && b == nil:
		err = c.usage("A and B cannot both be live")
	case a != nil && b != nil && (throughAPI || c.Bool("direct")):
		err = c.usage("--direct, --kubeconfig and --context require that A or B is live")
	case throughAPI && c.Bool("direct"):
		err = c.usage("--direct cannot be combined with --kubeconfig or --context")
	case fixed(a) && (c.IsSet("from-timeline") || fixed(b) && c.IsSet("timeline")):
		err = c.usage("a timeline cannot be combined with a backup ID or live")
	}
	return a, b, err
}

// openArguments opens the sides that the command line names. It finds both before anything is downloaded.
func (d *objectSides) openArguments(ctx context.Context, s *session) error {
	from, to, err := parseSides(s.call)
	if err != nil {
		return err
	}
	labels := [2]string{"from", "to"}
	if d.liveFirst = from == nil; d.liveFirst {
		from, to, labels = to, nil, [2]string{"to", "from"}
	}
	if d.repo, err = openObjectRepo(ctx, s); err != nil {
		return err
	}
	a, err := d.locateSide(ctx, *from, labels[0])
	if err != nil {
		return err
	}
	if d.From = a.Resolved(); to == nil {
		return d.openCluster(ctx, s, a, labels[1])
	}
	b, err := d.locateSide(ctx, *to, labels[1])
	if err != nil {
		return err
	}
	d.To = b.Resolved()
	return d.openReaders(ctx, a, b)
}

func (d *objectSides) locateSide(ctx context.Context, p point.Point, which string) (*point.Located, error) {
	l, err := d.repo.locatePoint(ctx, p)
	if err != nil { // its hint names flags, for which this command has arguments
		return nil, fail.Hint(err, strings.NewReplacer("--to-revision ", "revision ", "--to-time ", "").
			Replace(fail.HintOf(err)))
	}
	d.repo.call.notePoint(which+" ", l.Resolved())
	return l, nil
}

// openCluster opens a restore point and the live cluster.
func (d *objectSides) openCluster(ctx context.Context, s *session, a *point.Located, which string) error {
	if !s.Bool("direct") && (!s.IsSet("endpoints") || s.IsSet("kubeconfig") || s.IsSet("context")) {
		client, err := connectAPI(s.call)
		if err == nil {
			s.note("%s the API server at %s", which, client.Server())
			return d.openServer(ctx, a, client)
		}
		if !errors.Is(err, api.ErrNoKubeconfig) || s.IsSet("context") {
			return err
		}
		s.note("%v: reading the live objects from etcd", err)
	}
	if err := d.openLive(ctx, s, a, which); err != nil {
		return err
	}
	return d.openReaders(ctx, a, nil)
}

func (d *objectSides) openServer(ctx context.Context, a *point.Located, client *api.Client) (err error) {
	d.To = map[string]any{"live": true, "server": client.Server()}
	if err := d.openReaders(ctx, a, nil); err != nil {
		return err
	}
	if d.server, err = diff.OpenServer(ctx, client, d.first); err != nil {
		if hint := fail.HintOf(err); hint != "" && !errors.Is(err, api.ErrOtherCluster) {
			return fail.Hint(err, "add --direct to read from etcd, or: "+hint)
		}
		return err
	}
	d.server.First = d.liveFirst
	return nil
}

// openReaders fetches the restore points. b is nil for the live cluster.
func (d *objectSides) openReaders(ctx context.Context, a, b *point.Located) (err error) {
	if err := d.openViews(ctx, d.repo.view, a, b); err != nil {
		return err
	}
	o := d.repo.options
	if d.first, err = kube.Open(ctx, d.before, o); err != nil || d.after == nil {
		return err
	}
	o.Prefix = d.first.Prefix()
	if d.second, err = kube.Open(ctx, d.after, o); err != nil {
		return err
	}
	if x, y := d.first.ClusterUID(), d.second.ClusterUID(); b == nil && x != y && x != "" && y != "" {
		return fail.Refused(fmt.Errorf("etcd %w: kube-system has UID %.40q, and %.40q in the backup",
			api.ErrOtherCluster, y, x), "check --endpoints: steward config show")
	}
	return nil
}

// resolveQuery returns the objects that an argument and selectFlags mean. A type may exist on one side only.
func (d *objectSides) resolveQuery(ctx context.Context, arg string) (kube.Query, error) {
	return (&backupObjects{Reader: d.first, call: d.repo.call, discover: func() error {
		if err := d.first.Discover(ctx); err != nil {
			return err
		}
		if d.server != nil {
			for _, r := range d.server.Resources {
				d.first.Learn(r.Type)
			}
			return nil
		}
		err := d.second.Discover(ctx)
		d.first.Learn(d.second.Types()...)
		return err
	}}).query(arg)
}

func (d *objectSides) compareSides(ctx context.Context, c *diff.Comparison) error {
	switch {
	case d.server != nil:
		return c.Served(ctx, d.first, d.server)
	case d.liveFirst:
		return c.Stored(ctx, d.second, d.first)
	}
	return c.Stored(ctx, d.first, d.second)
}
