package keys

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/backup/query"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
)

// Sides are two states of the keys. The caller sets From, and To for a restore point.
type Sides struct {
	From point.Resolved `json:"from"`
	To   any            `json:"to"` // a point.Resolved, a liveSide or a serverSide

	// Repo has the first side. Other has the second, if that is in another file or store.
	Repo, Other *Repo `json:"-"`

	Before, After kube.Source `json:"-"`
	close         []func() error
}

// Close frees the snapshots and the connection.
func (d *Sides) Close() (err error) {
	for _, f := range d.close {
		err = errors.Join(err, f())
	}
	return err
}

// OpenViews downloads the snapshots, or the one that both points begin with. b is nil for the live cluster.
func (d *Sides) OpenViews(ctx context.Context, a, b *point.Located) error {
	v, err := d.Repo.OpenView(ctx, a.Snapshot)
	if err != nil {
		return err
	}
	d.close = append(d.close, v.Close)
	d.Before = sourceAt(v, a)
	if b == nil {
		return nil
	}
	if other := cmp.Or(d.Other, d.Repo); other != d.Repo || b.Snapshot.ID != a.Snapshot.ID {
		if v, err = other.OpenView(ctx, b.Snapshot); err != nil {
			return err
		}
		d.close = append(d.close, v.Close)
	}
	d.After = sourceAt(v, b)
	return nil
}

// sourceAt returns the keys of a restore point that begins with the snapshot of a view.
func sourceAt(v *backup.View, l *point.Located) kube.Source {
	return func(ctx context.Context, r query.Range) iter.Seq2[revision.KeyValue, error] {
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

// LiveTimeout bounds the first request to a running cluster. Only the context bounds those for keys.
const LiveTimeout = 5 * time.Second

// OpenLive makes the running cluster the second side, at its present revision.
func (d *Sides) OpenLive(ctx context.Context, etcd probe.Access) error {
	cli, err := d.Connect(ctx, etcd)
	if err != nil {
		return err
	}
	first, cancel := context.WithTimeout(ctx, LiveTimeout)
	defer cancel()
	resp, err := cli.Get(first, "\x00")
	if err != nil {
		return ExplainUnreachable(etcd, err)
	}
	at := liveSide{
		Live: true, ClusterID: object.ClusterID(resp.Header.ClusterId), Revision: resp.Header.Revision,
		Endpoints: etcd.Endpoints,
	}
	d.To = at
	d.After = func(ctx context.Context, r query.Range) iter.Seq2[revision.KeyValue, error] {
		return query.Live(ctx, cli, r, at.Revision)
	}
	return nil
}

// DescribeLive names the side that OpenLive has opened, after label, and what speaks against the comparison.
func (d *Sides) DescribeLive(label string) (line string, cautions []string) {
	at, _ := d.To.(liveSide)
	if warning := OtherClusterWarning(d.From, at.ClusterID); warning != "" {
		cautions = append(cautions, string(term.Labelled)+warning)
	}
	return fmt.Sprintf("%s the cluster at %v, revision %d", label, at.Endpoints, at.Revision), cautions
}

// OtherClusterWarning returns a warning if a restore point is not of the running cluster; otherwise "".
// A file names no cluster.
func OtherClusterWarning(p point.Resolved, running object.ClusterID) string {
	if p.File.Name != "" || object.IsArchive(p.Timeline) || p.Timeline.Cluster == running {
		return ""
	}
	return fmt.Sprintf(
		"the restore point is of cluster %s, not of the running cluster %s: their revisions are unrelated",
		p.Timeline.Cluster, running)
}

// Connect returns a client of the running cluster, which Close ends.
func (d *Sides) Connect(ctx context.Context, etcd probe.Access) (*clientv3.Client, error) {
	cli, err := clientv3.New(clientv3.Config{
		Endpoints: etcd.Endpoints, TLS: etcd.TLS, Username: etcd.Username, Password: etcd.Password,
		DialTimeout: LiveTimeout, Logger: zap.NewNop(),
		DialOptions: append([]grpc.DialOption{grpc.WithNoProxy()}, etcd.DialOptions...), Context: ctx,
		MaxCallSendMsgSize: math.MaxInt32, // the server decides; the client's own limit is 2 MiB
	})
	if errors.Is(err, rpctypes.ErrAuthFailed) {
		err = etcd.Credentials().Explain(ctx, probe.Endpoint{}, err, nil)
	}
	if err != nil {
		return nil, fmt.Errorf("connect to %v: %w", etcd.Endpoints, err)
	}
	d.close = append(d.close, cli.Close)
	return cli, nil
}

// ExplainUnreachable explains the error of a first request.
func ExplainUnreachable(etcd probe.Access, err error) error {
	if errors.Is(err, rpctypes.ErrUserEmpty) || errors.Is(err, rpctypes.ErrPermissionDenied) {
		return fail.Hint(fmt.Errorf("read the newest revision from %v: %w", etcd.Endpoints, err),
			"pass a --user whose role may read these keys")
	}
	return fail.New(fail.Failed, fmt.Errorf("read the newest revision from %v: %w", etcd.Endpoints, err),
		hint.F("check --endpoints, --cacert, --cert and --key: {steward config show}"))
}
