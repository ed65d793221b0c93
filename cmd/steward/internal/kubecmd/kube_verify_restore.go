package kubecmd

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/keyscmd"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/verify"
)

func (r *ReconcileRequest) namesPoint() bool { return r.At != point.Point{Without: r.At.Without} }

// parseUnrecorded reads the flags that describe a restore which steward has not made.
func (r *ReconcileRequest) parseUnrecorded(c *command.Call) (err error) {
	switch {
	case !c.IsSet("restored-at") && c.IsSet("bump-revision"):
		return c.Usage("--bump-revision requires --restored-at")
	case !c.IsSet("restored-at"):
		return nil
	case !r.namesPoint():
		return c.Usage("--restored-at requires the restore point: --id, --to-revision or --to-time")
	}
	bump := cmp.Or(c.String("bump-revision"), "0")
	if r.bump, err = strconv.ParseInt(bump, 10, 62); err != nil || r.bump < 0 {
		return c.Usage("--bump-revision %q: want 0 or more", bump)
	}
	r.Restored, err = command.ParseWhen(c.String("restored-at"), time.Now())
	return err
}

// openRestore fetches the restore point, and sets o.Restore and o.Etcd. The caller must close the result.
func (r *ReconcileRequest) openRestore(ctx context.Context, s *command.Session, stored *ObjectRepo, o *verify.Options,
) (*backupObjects, error) {
	var running object.ClusterID
	var etcd *verify.Etcd
	access, unreachable := s.Access()
	if unreachable == nil {
		access.Timeout = keyscmd.LiveTimeout
		if etcd, unreachable = verify.FindEtcd(ctx, access.Credentials(), access.Endpoints); etcd != nil {
			running = etcd.ID
		}
	}
	// The records of new masters have no trusted signature yet. The cluster itself must bear a record out.
	records, claimed, _, err := stored.View.Repo.Successors(ctx)
	if err != nil {
		return nil, err
	}
	records = append(records, claimed...)
	l, err := r.locateRestored(ctx, stored,
		verify.ChooseRecord(records, running, func(repo.Successor) bool { return true }))
	if err != nil {
		return nil, err
	}
	shown := l.Resolved()
	shown.Current = object.Timeline{} // after a restore, another timeline always continues
	s.NotePoint("", shown)
	objects, err := stored.objectsAt(ctx, l)
	if err != nil {
		return nil, err
	}
	if etcd != nil {
		key := objects.Key(kube.Ref{Resource: "namespaces", Name: "kube-system"})
		if modified, _, err := etcd.Read(ctx, key); err == nil && modified == 0 {
			running, unreachable = 0, fmt.Errorf("cluster %s has no key %s", etcd.ID, key)
		} else {
			o.Etcd = etcd.Read
		}
	}
	if unreachable != nil {
		s.Note("API servers are not compared with etcd itself: %v", unreachable)
	}
	o.Restore = r.describeRestore(l, records, running)
	return objects, nil
}

// locateRestored locates the point that was named, else that of a record, else the newest.
func (r *ReconcileRequest) locateRestored(ctx context.Context, stored *ObjectRepo, record *repo.Successor,
) (*point.Located, error) {
	locate := func(p point.Point) (*point.Located, error) {
		p.Without = r.At.Without
		return point.Locate(ctx, stored.View.Repo, p, point.Options{Identities: stored.View.Identities})
	}
	if record == nil ||
		r.namesPoint() && r.At != (point.Point{Revision: record.Revision, Without: r.At.Without}) {
		return locate(r.At)
	}
	l, err := locate(point.Point{ID: record.From, Revision: record.Revision})
	if err != nil { // that snapshot may have been pruned
		l, err = locate(point.Point{Timeline: record.Timeline, Revision: record.Revision})
	}
	if err != nil {
		return nil, fmt.Errorf("locate the point that the cluster was restored to: %w", err)
	}
	return l, nil
}

// describeRestore combines what the caller knows with the records.
func (r *ReconcileRequest) describeRestore(l *point.Located, records []repo.Successor,
	running object.ClusterID,
) verify.Restore {
	at := verify.Restore{
		Timeline: l.Timeline, Revision: int64(l.Revision), Time: r.Restored, Running: running,
	}
	at.NewRevision = max(r.NewRevision, at.Revision+r.bump)
	if !r.Restored.IsZero() {
		return at
	}
	if at.Record = verify.ChooseRecord(records, running, at.IsPointOf); at.Record != nil {
		at.Time, at.NewRevision = at.Record.Restored, max(at.NewRevision, int64(at.Record.NewRevision))
	}
	return at
}
