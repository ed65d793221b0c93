package keyscmd

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/backup/rebuild/keys"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
)

func KeysDiffCommand() *cli.Command {
	return &cli.Command{
		Name:  "diff",
		Usage: "compare two restore points, or one with the live cluster",
		UsageText: "steward keys diff [KEY [RANGE_END]] [--prefix] --from-revision REVISION | --from-time " +
			"TIME | --from-id ID [--to-... | --live] [flags]",
		ArgsUsage: "[KEY] [RANGE_END]",
		Description: `Compares keys, values and leases at one restore point (--from-...) with those at another one (--id, --to-revision, --to-time, or the
newest), or in the running cluster (--live). By default --live compares with the newest restore point.
Each key that differs has one line: "-" removed, "+" added, "~" changed. Below it are the values before and after.
Nothing is restored.

   steward keys diff --from-time -1h --identity steward-identity.txt
   steward keys diff /registry/secrets/ --prefix --from-time -15m --live --keys-only --identity steward-identity.txt

Exits with 0 if nothing differs, and with 3 if something does.`,
		Flags: append(append(append(rangeFlags(), FromFlags()...),
			command.TextFlag("from-id", "begin at this snapshot `BACKUP`"),
			command.TextFlag("from-timeline", "`TIMELINE` of the point to begin at, if several have it"),
			command.BoolFlag("live", "compare with the running cluster"),
			command.BoolFlag("exact", "also show keys that were written again with the same value"),
		), append(command.PointFlags(), command.SpoolFlag(), command.StandbyFlag(), command.NoStandbyFlag())...),
		Action: command.Configured(keysDiff),
	}
}

// Sides are the two states that are compared.
type Sides struct {
	From point.Resolved `json:"from"`
	To   any            `json:"to"` // a point.Resolved, or a liveSide

	Before, After kube.Source
	close         []func() error
}

func (d *Sides) Close() (err error) {
	for _, f := range d.close {
		err = errors.Join(err, f())
	}
	return err
}

func keysDiff(ctx context.Context, s *command.Session) (err error) {
	command.BoundMemory()
	q, err := newKeyQuery(s)
	if err != nil {
		return err
	}
	d := &Sides{}
	defer func() { err = errors.Join(err, d.Close()) }()
	if err := q.openSides(ctx, d); err != nil {
		return err
	}
	same := keys.SameValue
	if s.Bool("exact") {
		same = keys.Identical
	}
	out := NewStream(s.Call, d, "differences", q.differenceText, q.differenceJSON)
	for diff, err := range keys.Diff(d.Before(ctx, q.keys), d.After(ctx, q.keys), same) {
		if err == nil {
			err = out.Add(&diff)
		}
		if err != nil {
			return err
		}
	}
	if err := out.End(Counted{out.N}); err != nil || out.N == 0 {
		return err
	}
	return command.Wanting("steward keys history KEY shows when a key was changed", "%s",
		term.Counted(out.N, "key differs", "keys differ"))
}

// openSides finds both restore points before anything is downloaded.
func (q *keyQuery) openSides(ctx context.Context, d *Sides) error {
	from, err := q.Point(q.String("from-id"), "from")
	if err != nil {
		return err
	}
	to, err := q.Point(q.String("id"), "to")
	if err != nil {
		return err
	}
	live, none := q.Bool("live"), point.Point{Without: to.Without}
	switch {
	case live && to != none:
		return q.Usage("--live cannot be combined with --id or --to-...")
	case !live && from == none:
		return q.Usage("missing flag: --from-revision, --from-time, --from-id or --live")
	}
	o, err := q.viewOptions(ctx)
	if err != nil {
		return err
	}
	locate := point.Options{Identities: o.Identities}
	a, err := point.Locate(ctx, o.Repo, from, locate)
	if err != nil {
		return err
	}
	d.From = a.Resolved()
	q.NotePoint("from ", d.From)
	var b *point.Located
	if live {
		err = d.OpenLive(ctx, q.Session, a, "to")
	} else if b, err = point.Locate(ctx, o.Repo, to, locate); err == nil {
		d.To = b.Resolved()
		q.NotePoint("to ", b.Resolved())
	}
	if err != nil {
		return err
	}
	o.Progress = q.Bars.Update
	return d.OpenViews(ctx, o, a, b)
}

// OpenViews downloads the snapshots, or the one that both points begin with. b is nil for the live cluster.
func (d *Sides) OpenViews(ctx context.Context, o backup.ViewOptions, a, b *point.Located) error {
	v, err := backup.OpenView(ctx, a.Snapshot, o)
	if err != nil {
		return err
	}
	d.close = append(d.close, v.Close)
	d.Before = SourceAt(v, a)
	if b == nil {
		return nil
	}
	if b.Snapshot.ID != a.Snapshot.ID {
		if v, err = backup.OpenView(ctx, b.Snapshot, o); err != nil {
			return err
		}
		d.close = append(d.close, v.Close)
	}
	d.After = SourceAt(v, b)
	return nil
}

// SourceAt returns the keys of a restore point that begins with the snapshot of a view.
func SourceAt(v *backup.View, l *point.Located) kube.Source {
	return func(ctx context.Context, r keys.Range) iter.Seq2[revision.KeyValue, error] {
		return v.Get(ctx, l, r)
	}
}

// liveSide is the running cluster.
type liveSide struct {
	Live      bool             `json:"live"`
	ClusterID object.ClusterID `json:"cluster_id"`
	Revision  int64            `json:"revision"`
	Endpoints []string         `json:"endpoints"`
}

// LiveTimeout bounds the first request. Those for keys have only --timeout.
const LiveTimeout = 5 * time.Second

// OpenLive connects to the cluster, and chooses the revision to read. Its note begins with which.
func (d *Sides) OpenLive(ctx context.Context, s *command.Session, a *point.Located, which string) error {
	cl, err := s.Cluster()
	if err != nil {
		return err
	}
	etcd, err := cl.Etcd()
	if err != nil {
		return err
	}
	cli, err := clientv3.New(clientv3.Config{
		Endpoints: etcd.Endpoints, TLS: etcd.TLS, Username: etcd.Username, Password: etcd.Password,
		DialTimeout: LiveTimeout, Logger: zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithNoProxy()}, Context: ctx,
	})
	if err != nil {
		return fmt.Errorf("connect to %v: %w", etcd.Endpoints, err)
	}
	d.close = append(d.close, cli.Close)
	first, cancel := context.WithTimeout(ctx, LiveTimeout)
	defer cancel()
	resp, err := cli.Get(first, "\x00")
	if err != nil {
		return fail.New(fail.Failed, fmt.Errorf("read the newest revision from %v: %w", etcd.Endpoints, err),
			"check --endpoints, --cacert, --cert and --key: steward config show")
	}
	at := liveSide{
		Live: true, ClusterID: object.ClusterID(resp.Header.ClusterId), Revision: resp.Header.Revision,
		Endpoints: etcd.Endpoints,
	}
	d.To = at
	s.Note("%s the cluster at %v, revision %d", which, etcd.Endpoints, at.Revision)
	if at.ClusterID != a.Timeline.Cluster {
		s.Note(
			"warning: the restore point is of cluster %s, not of the running cluster %s: "+
				"their revisions are unrelated", a.Timeline.Cluster, at.ClusterID)
	}
	d.After = func(ctx context.Context, r keys.Range) iter.Seq2[revision.KeyValue, error] {
		return keys.Live(ctx, cli, r, at.Revision)
	}
	return nil
}

func (f KeyFormat) differenceText(d *keys.Difference) string {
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
	text := fmt.Sprintf("%s %s  (%s)\n", sign, f.escape(d.Key, false), what)
	if d.Before != nil && !f.keysOnly {
		text += fmt.Sprintf("    - %s\n", f.Shorten(d.Before.Value))
	}
	if d.After != nil && !f.keysOnly {
		text += fmt.Sprintf("    + %s\n", f.Shorten(d.After.Value))
	}
	return text
}

func (f KeyFormat) differenceJSON(d *keys.Difference) any {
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
	}{d.Key, change, f.keyJSON(d.Before), f.keyJSON(d.After)}
}
