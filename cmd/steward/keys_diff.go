package main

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
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
)

func keysDiffCommand() *cli.Command {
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
		Flags: append(append(append(rangeFlags(), fromFlags()...),
			textFlag("from-id", "begin at this snapshot `BACKUP`"),
			textFlag("from-timeline", "`TIMELINE` of the point to begin at, if several have it"),
			boolFlag("live", "compare with the running cluster"),
			boolFlag("exact", "also show keys that were written again with the same value"),
		), append(pointFlags(), spoolFlag(), standbyFlag(), noStandbyFlag())...),
		Action: configured(keysDiff),
	}
}

// sides are the two states that are compared.
type sides struct {
	From point.Resolved `json:"from"`
	To   any            `json:"to"` // a point.Resolved, or a liveSide

	before, after kube.Source
	close         []func() error
}

func (d *sides) Close() (err error) {
	for _, f := range d.close {
		err = errors.Join(err, f())
	}
	return err
}

func keysDiff(ctx context.Context, s *session) (err error) {
	boundMemory()
	q, err := s.keyQuery()
	if err != nil {
		return err
	}
	d := &sides{}
	defer func() { err = errors.Join(err, d.Close()) }()
	if err := q.openSides(ctx, d); err != nil {
		return err
	}
	same := keys.SameValue
	if s.Bool("exact") {
		same = keys.Identical
	}
	out := newStream(s.call, d, "differences", q.differenceText, q.differenceJSON)
	for diff, err := range keys.Diff(d.before(ctx, q.keys), d.after(ctx, q.keys), same) {
		if err == nil {
			err = out.add(&diff)
		}
		if err != nil {
			return err
		}
	}
	if err := out.end(counted{out.n}); err != nil || out.n == 0 {
		return err
	}
	return wanting("steward keys history KEY shows when a key was changed", "%s",
		term.Counted(out.n, "key differs", "keys differ"))
}

// openSides finds both restore points before anything is downloaded.
func (q *keyQuery) openSides(ctx context.Context, d *sides) error {
	from, err := q.point(q.String("from-id"), "from")
	if err != nil {
		return err
	}
	to, err := q.point(q.String("id"), "to")
	if err != nil {
		return err
	}
	live, none := q.Bool("live"), point.Point{Without: to.Without}
	switch {
	case live && to != none:
		return q.usage("--live cannot be combined with --id or --to-...")
	case !live && from == none:
		return q.usage("missing flag: --from-revision, --from-time, --from-id or --live")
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
	q.notePoint("from ", d.From)
	var b *point.Located
	if live {
		err = d.openLive(ctx, q.session, a, "to")
	} else if b, err = point.Locate(ctx, o.Repo, to, locate); err == nil {
		d.To = b.Resolved()
		q.notePoint("to ", b.Resolved())
	}
	if err != nil {
		return err
	}
	o.Progress = q.bars.Update
	return d.openViews(ctx, o, a, b)
}

// openViews downloads the snapshots, or the one that both points begin with. b is nil for the live cluster.
func (d *sides) openViews(ctx context.Context, o backup.ViewOptions, a, b *point.Located) error {
	v, err := backup.OpenView(ctx, a.Snapshot, o)
	if err != nil {
		return err
	}
	d.close = append(d.close, v.Close)
	d.before = sourceAt(v, a)
	if b == nil {
		return nil
	}
	if b.Snapshot.ID != a.Snapshot.ID {
		if v, err = backup.OpenView(ctx, b.Snapshot, o); err != nil {
			return err
		}
		d.close = append(d.close, v.Close)
	}
	d.after = sourceAt(v, b)
	return nil
}

// sourceAt returns the keys of a restore point that begins with the snapshot of a view.
func sourceAt(v *backup.View, l *point.Located) kube.Source {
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

// liveTimeout bounds the first request. Those for keys have only --timeout.
const liveTimeout = 5 * time.Second

// openLive connects to the cluster, and chooses the revision to read. Its note begins with which.
func (d *sides) openLive(ctx context.Context, s *session, a *point.Located, which string) error {
	cl, err := s.cluster()
	if err != nil {
		return err
	}
	etcd, err := cl.Etcd()
	if err != nil {
		return err
	}
	cli, err := clientv3.New(clientv3.Config{
		Endpoints: etcd.Endpoints, TLS: etcd.TLS, Username: etcd.Username, Password: etcd.Password,
		DialTimeout: liveTimeout, Logger: zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithNoProxy()}, Context: ctx,
	})
	if err != nil {
		return fmt.Errorf("connect to %v: %w", etcd.Endpoints, err)
	}
	d.close = append(d.close, cli.Close)
	first, cancel := context.WithTimeout(ctx, liveTimeout)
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
	s.note("%s the cluster at %v, revision %d", which, etcd.Endpoints, at.Revision)
	if at.ClusterID != a.Timeline.Cluster {
		s.note(
			"warning: the restore point is of cluster %s, not of the running cluster %s: "+
				"their revisions are unrelated", a.Timeline.Cluster, at.ClusterID)
	}
	d.after = func(ctx context.Context, r keys.Range) iter.Seq2[revision.KeyValue, error] {
		return keys.Live(ctx, cli, r, at.Revision)
	}
	return nil
}

func (f keyFormat) differenceText(d *keys.Difference) string {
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
		text += fmt.Sprintf("    - %s\n", f.shorten(d.Before.Value))
	}
	if d.After != nil && !f.keysOnly {
		text += fmt.Sprintf("    + %s\n", f.shorten(d.After.Value))
	}
	return text
}

func (f keyFormat) differenceJSON(d *keys.Difference) any {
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
