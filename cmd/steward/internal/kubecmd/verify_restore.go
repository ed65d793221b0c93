package kubecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/restore/keys"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/verify"
	"etcd-steward/restore/planner"
)

func (v *verifyOptions) namesPoint() bool { return v.At != point.Point{Without: v.At.Without} }

// parseUnrecorded reads the flags that describe a restore which steward has not made.
func (v *verifyOptions) parseUnrecorded(c *command.Call) (err error) {
	switch {
	case v.restoredAt == "" && v.bumpRevision != "":
		return c.Usage("--bump-revision requires --restored-at")
	case v.restoredAt == "":
		return nil
	case !v.namesPoint() && v.Objects.File.Name == "":
		return c.Usage("--restored-at requires the restore point: --id, --to-revision or --to-time")
	}
	bump := cmp.Or(v.bumpRevision, "0")
	if v.bump, err = strconv.ParseInt(bump, 10, 62); err != nil || v.bump < 0 {
		return c.Usage("--bump-revision %q: want 0 or more", bump)
	}
	v.Restored, err = command.ParseWhen(v.restoredAt, time.Now())
	return err
}

// openRestore fetches the restore point, and sets o.Restore and o.Etcd. The caller must close the result.
func (v *verifyOptions) openRestore(ctx context.Context, s *command.Session, stored *keys.Repo,
	o *verify.Options,
) (*keys.Objects, error) {
	var running object.ClusterID
	var etcd *verify.Etcd
	access, unreachable := s.Access()
	if unreachable == nil {
		access.Timeout = keys.LiveTimeout
		if etcd, unreachable = verify.FindEtcd(ctx, access.Credentials(), access.Endpoints); etcd != nil {
			running = etcd.ID
		}
	}
	var records []repo.Successor
	if r := stored.View.Repo; r != nil {
		// The records of new masters have no trusted signature yet. The cluster must bear a record out.
		signed, claimed, _, err := r.Successors(ctx)
		if err != nil {
			return nil, err
		}
		records = slices.Concat(signed, claimed)
	}
	l, err := v.locateRestored(ctx, stored,
		verify.ChooseRecord(records, running, func(repo.Successor) bool { return true }))
	if err != nil {
		return nil, err
	}
	shown := l.Resolved()
	shown.Current = object.Timeline{} // after a restore, another timeline always continues
	s.NotePoint("", shown)
	objects, err := stored.OpenObjects(ctx, l)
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
	o.Restore = v.describeRestore(l, records, running)
	o.Map, err = planner.MapFrom(s.StateDir(), l.Snapshot)
	if err != nil && !errors.Is(err, fs.ErrPermission) { // only root has restored a kit
		s.Warn("%v", err)
	}
	return objects, nil
}

// locateRestored locates the point that was named, else that of a record, else the newest.
func (v *verifyOptions) locateRestored(ctx context.Context, stored *keys.Repo, record *repo.Successor,
) (*point.Located, error) {
	locate := func(p point.Point) (*point.Located, error) {
		p.Without = v.At.Without
		return stored.Locate(ctx, p)
	}
	if record == nil ||
		v.namesPoint() && v.At != (point.Point{Revision: record.Revision, Without: v.At.Without}) {
		return locate(v.At)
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
func (v *verifyOptions) describeRestore(l *point.Located, records []repo.Successor,
	running object.ClusterID,
) verify.Restore {
	at := verify.Restore{
		Timeline: l.Timeline, Revision: int64(l.Revision), Time: v.Restored, Running: running,
	}
	at.NewRevision = max(v.NewRevision, at.Revision+v.bump)
	if !v.Restored.IsZero() {
		return at
	}
	if at.Record = verify.ChooseRecord(records, running, at.IsPointOf); at.Record != nil {
		at.Time, at.NewRevision = at.Record.Restored, max(at.NewRevision, int64(at.Record.NewRevision))
	}
	return at
}
