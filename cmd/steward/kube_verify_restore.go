package main

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/verify"
)

func (r *reconcileRequest) namesPoint() bool { return r.at != point.Point{Without: r.at.Without} }

// parseUnrecorded reads the flags that describe a restore which steward has not made.
func (r *reconcileRequest) parseUnrecorded(c *call) (err error) {
	switch {
	case !c.IsSet("restored-at") && c.IsSet("bump-revision"):
		return c.usage("--bump-revision requires --restored-at")
	case !c.IsSet("restored-at"):
		return nil
	case !r.namesPoint():
		return c.usage("--restored-at requires the restore point: --id, --to-revision or --to-time")
	}
	bump := cmp.Or(c.String("bump-revision"), "0")
	if r.bump, err = strconv.ParseInt(bump, 10, 62); err != nil || r.bump < 0 {
		return c.usage("--bump-revision %q: want 0 or more", bump)
	}
	r.restored, err = parseWhen(c.String("restored-at"), time.Now())
	return err
}

// openRestore fetches the restore point, and sets o.Restore and o.Etcd. The caller must close the result.
func (r *reconcileRequest) openRestore(ctx context.Context, s *session, stored *objectRepo, o *verify.Options,
) (*backupObjects, error) {
	var running object.ClusterID
	var etcd *verify.Etcd
	access, unreachable := s.access()
	if unreachable == nil {
		access.Timeout = liveTimeout
		if etcd, unreachable = verify.FindEtcd(ctx, access.Credentials(), access.Endpoints); etcd != nil {
			running = etcd.ID
		}
	}
	// The records of new masters have no trusted signature yet. The cluster itself must bear a record out.
	records, claimed, _, err := stored.view.Repo.Successors(ctx)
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
	s.notePoint("", shown)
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
		s.note("API servers are not compared with etcd itself: %v", unreachable)
	}
	o.Restore = r.describeRestore(l, records, running)
	return objects, nil
}

// locateRestored locates the point that was named, else that of a record, else the newest.
func (r *reconcileRequest) locateRestored(ctx context.Context, stored *objectRepo, record *repo.Successor,
) (*point.Located, error) {
	locate := func(p point.Point) (*point.Located, error) {
		p.Without = r.at.Without
		return point.Locate(ctx, stored.view.Repo, p, point.Options{Identities: stored.view.Identities})
	}
	if record == nil ||
		r.namesPoint() && r.at != (point.Point{Revision: record.Revision, Without: r.at.Without}) {
		return locate(r.at)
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
func (r *reconcileRequest) describeRestore(l *point.Located, records []repo.Successor,
	running object.ClusterID,
) verify.Restore {
	at := verify.Restore{
		Timeline: l.Timeline, Revision: int64(l.Revision), Time: r.restored, Running: running,
	}
	at.NewRevision = max(r.newRevision, at.Revision+r.bump)
	if !r.restored.IsZero() {
		return at
	}
	if at.Record = verify.ChooseRecord(records, running, at.IsPointOf); at.Record != nil {
		at.Time, at.NewRevision = at.Record.Restored, max(at.NewRevision, int64(at.Record.NewRevision))
	}
	return at
}
