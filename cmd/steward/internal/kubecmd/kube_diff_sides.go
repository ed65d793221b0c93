package kubecmd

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
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/keyscmd"
	"etcd-steward/internal/fail"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/diff"
)

// ObjectSides are two states of a Kubernetes cluster. The first one is always a restore point.
type ObjectSides struct {
	keyscmd.Sides
	Repo          *ObjectRepo
	First, second *kube.Reader
	server        *diff.Server // in place of second
	liveFirst     bool         // they are compared the other way round
}

// parseSide returns the restore point that an argument names; nil for the live cluster.
func parseSide(c *command.Call, arg, timeline string) (_ *point.Point, err error) {
	p := &point.Point{Without: strings.Join(c.Words("without-segment"), ",")}
	number, notNumber := strconv.ParseInt(arg, 10, 64)
	id, notID := object.ParseSnapshotID(strings.ToUpper(arg))
	switch {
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
		if p.Time, err = command.ParseWhen(arg, time.Now()); err != nil {
			return nil, fail.Hint(err, "pass live, newest, a revision, a backup ID, or a time: "+command.WhenHint)
		}
	}
	if timeline != "" {
		p.Timeline, err = object.ParseTimeline(strings.ToLower(timeline))
	}
	return p, fail.New(fail.Usage, err, "steward backup list -o wide")
}

// parseSides reads A and B, and rejects the flags that apply to neither.
func parseSides(c *command.Call) (a, b *point.Point, err error) {
	a, err = parseSide(c, c.Args().Get(0), cmp.Or(c.String("from-timeline"), c.String("timeline")))
	if err == nil {
		b, err = parseSide(c, c.Args().Get(1), c.String("timeline"))
	}
	fixed := func(p *point.Point) bool { return p == nil || p.ID != "" }
	switch throughAPI := c.IsSet("kubeconfig") || c.IsSet("context"); {
	case err != nil:
	case a == nil && b == nil:
		err = c.Usage("A and B cannot both be live")
	case a != nil && b != nil && (throughAPI || c.Bool("direct")):
		err = c.Usage("--direct, --kubeconfig and --context require that A or B is live")
	case throughAPI && c.Bool("direct"):
		err = c.Usage("--direct cannot be combined with --kubeconfig or --context")
	case fixed(a) && (c.IsSet("from-timeline") || fixed(b) && c.IsSet("timeline")):
		err = c.Usage("a timeline cannot be combined with a backup ID or live")
	}
	return a, b, err
}

// openArguments opens the sides that the command line names. It finds both before anything is downloaded.
func (d *ObjectSides) openArguments(ctx context.Context, s *command.Session) error {
	from, to, err := parseSides(s.Call)
	if err != nil {
		return err
	}
	labels := [2]string{"from", "to"}
	if d.liveFirst = from == nil; d.liveFirst {
		from, to, labels = to, nil, [2]string{"to", "from"}
	}
	if d.Repo, err = OpenObjectRepo(ctx, s); err != nil {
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
	return d.OpenReaders(ctx, a, b)
}

func (d *ObjectSides) locateSide(ctx context.Context, p point.Point, which string) (*point.Located, error) {
	l, err := d.Repo.LocatePoint(ctx, p)
	if err != nil { // its hint names flags, for which this command has arguments
		return nil, fail.Hint(err, strings.NewReplacer("--to-revision ", "revision ", "--to-time ", "").
			Replace(fail.HintOf(err)))
	}
	d.Repo.call.NotePoint(which+" ", l.Resolved())
	return l, nil
}

// openCluster opens a restore point and the live cluster.
func (d *ObjectSides) openCluster(ctx context.Context, s *command.Session, a *point.Located, which string) error {
	if !s.Bool("direct") && (!s.IsSet("endpoints") || s.IsSet("kubeconfig") || s.IsSet("context")) {
		client, err := connectAPI(s.Call)
		if err == nil {
			s.Note("%s the API server at %s", which, client.Server())
			return d.openServer(ctx, a, client)
		}
		if !errors.Is(err, api.ErrNoKubeconfig) || s.IsSet("context") {
			return err
		}
		s.Note("%v: reading the live objects from etcd", err)
	}
	if err := d.OpenLive(ctx, s, a, which); err != nil {
		return err
	}
	return d.OpenReaders(ctx, a, nil)
}

func (d *ObjectSides) openServer(ctx context.Context, a *point.Located, client *api.Client) (err error) {
	d.To = map[string]any{"live": true, "server": client.Server()}
	if err := d.OpenReaders(ctx, a, nil); err != nil {
		return err
	}
	if d.server, err = diff.OpenServer(ctx, client, d.First); err != nil {
		if hint := fail.HintOf(err); hint != "" && !errors.Is(err, api.ErrOtherCluster) {
			return fail.Hint(err, "add --direct to read from etcd, or: "+hint)
		}
		return err
	}
	d.server.First = d.liveFirst
	return nil
}

// OpenReaders fetches the restore points. b is nil for the live cluster.
func (d *ObjectSides) OpenReaders(ctx context.Context, a, b *point.Located) (err error) {
	if err := d.OpenViews(ctx, d.Repo.View, a, b); err != nil {
		return err
	}
	o := d.Repo.Options
	if d.First, err = kube.Open(ctx, d.Before, o); err != nil || d.After == nil {
		return err
	}
	o.Prefix = d.First.Prefix()
	if d.second, err = kube.Open(ctx, d.After, o); err != nil {
		return err
	}
	if x, y := d.First.ClusterUID(), d.second.ClusterUID(); b == nil && x != y && x != "" && y != "" {
		return fail.Refused(fmt.Errorf("etcd %w: kube-system has UID %.40q, and %.40q in the backup",
			api.ErrOtherCluster, y, x), "check --endpoints: steward config show")
	}
	return nil
}

// resolveQuery returns the objects that an argument and selectFlags mean. A type may exist on one side only.
func (d *ObjectSides) resolveQuery(ctx context.Context, arg string) (kube.Query, error) {
	return (&backupObjects{Reader: d.First, call: d.Repo.call, discover: func() error {
		if err := d.First.Discover(ctx); err != nil {
			return err
		}
		if d.server != nil {
			for _, r := range d.server.Resources {
				d.First.Learn(r.Type)
			}
			return nil
		}
		err := d.second.Discover(ctx)
		d.First.Learn(d.second.Types()...)
		return err
	}}).query(arg)
}

func (d *ObjectSides) CompareSides(ctx context.Context, c *diff.Comparison) error {
	switch {
	case d.server != nil:
		return c.Served(ctx, d.First, d.server)
	case d.liveFirst:
		return c.Stored(ctx, d.second, d.First)
	}
	return c.Stored(ctx, d.First, d.second)
}
