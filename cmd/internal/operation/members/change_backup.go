package members

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fact"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/rootdir"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
	"etcd-steward/membership"
	"etcd-steward/membership/change"
	"etcd-steward/restore/survivor"
)

const (
	// markFresh is the age up to which a mark shows a recorder at work, which writes it every minute.
	markFresh = 3 * time.Minute
	// flushWithin is how long a recorder takes to store a change. It is not waited for longer than a backup
	// would take at backupRate, in bytes per second.
	flushWithin = 15 * time.Second
	backupRate  = 100 << 20
	// plannedFresh is the age up to which the plan's survey counts as the present.
	plannedFresh = time.Minute
)

// A logOrBackup protects the replacement of a dead member, which leaves the data of the others as they are.
type logOrBackup struct {
	*session.Session
	access probe.Access
	basis  membership.Basis
	// planned is the survey for the plan; nil if another command has made it.
	planned *probe.View
}

// take takes a backup, unless the change log leads to a revision that the cluster has just had.
func (l logOrBackup) take(ctx context.Context, say func(format string, a ...any)) (string, error) {
	r, err := l.Silent().Repository(ctx)
	if err != nil {
		return l.BackupNow(ctx, say)
	}
	at := l.awaitLog(ctx, r)
	if at == nil {
		return l.BackupNow(ctx, say)
	}
	say("no backup is needed: backup %s and the change log lead to revision %d", at.Snapshot.ID, at.Revision)
	return fmt.Sprintf("%s and the change log up to revision %d", at.Snapshot.ID, at.Revision), nil
}

// awaitLog returns nil in any doubt. The backup then reports what is wrong.
func (l logOrBackup) awaitLog(ctx context.Context, r *repo.Repo) (at *point.Located) {
	now := l.revision(ctx)
	if now == 0 {
		return nil
	}
	limit := min(flushWithin, time.Duration(l.basis.DBSize/backupRate)*time.Second)
	// The plan's lock is a write itself, so the present revision is always a flush away.
	if v := l.planned; limit > 0 && v != nil && time.Since(v.At) < plannedFresh {
		now = cmp.Or(l.revisionIn(v), now)
	}
	_, _ = wait.Until(ctx, time.Second, limit, func() (bool, error) {
		at = recordedPoint(ctx, r, object.ClusterID(l.basis.ClusterID))
		return at == nil || at.Revision >= now, nil
	})
	// A log that is ahead of the cluster is that of another history.
	if at == nil || at.Revision < now || at.Revision > l.revision(ctx) {
		return nil
	}
	return at
}

// revision returns the highest of the cluster's members; 0 if it has no quorum.
func (l logOrBackup) revision(ctx context.Context) object.Revision {
	v, err := probe.Look(ctx, l.access, probe.Options{})
	if err != nil || !v.Agreed().Quorum {
		return 0
	}
	return l.revisionIn(v)
}

func (l logOrBackup) revisionIn(v *probe.View) (highest object.Revision) {
	for _, a := range v.Answering() {
		if membership.ID(a.ClusterID) == l.basis.ClusterID {
			highest = max(highest, object.Revision(a.Revision))
		}
	}
	return highest
}

// recordedPoint returns what a restore would choose without a question, if that is trusted, and on the
// timeline that a recorder of this cluster is continuing. A recorder ends one that the cluster has left.
func recordedPoint(ctx context.Context, r *repo.Repo, cluster object.ClusterID) *point.Located {
	at, _, err := point.Choose(ctx, r, point.Point{},
		point.Options{Whole: true, Users: point.AcceptOlderUsers})
	if err != nil || at.Timeline.Cluster != cluster || at.Vouched().State == trust.Unsigned {
		return nil
	}
	mark, marked, err := r.Marks().Recorded(ctx, at.Timeline)
	if err != nil || !marked || mark.Ended != "" || time.Since(mark.Time) > markFresh {
		return nil
	}
	return at
}

// A localBackup is the backup before a change without a store. It is a plain file, which can be copied and
// restored anywhere, and which no earlier cluster of this machine can be in conflict with.
type localBackup struct {
	*session.Session
	access probe.Access
	planID string
}

// take returns the path of the snapshot. The plan has compared the members before.
func (b localBackup) take(ctx context.Context, say func(format string, a ...any)) (path string, err error) {
	dir, err := rootdir.MakeState(filepath.Join(b.StateDir(), "backups"))
	if err != nil {
		return "", err
	}
	b.EncryptLocally()
	o := snapshot.SpoolOptions{Outline: true}
	if o.Recipients, err = b.Config.Recipients(); err != nil {
		return "", err
	}
	if o.Dir, err = b.SpoolDir(); err != nil {
		return "", err
	}
	cluster := snapshot.Cluster{Access: b.access}
	v, err := cluster.Look(ctx)
	if err != nil {
		return "", err
	}
	member, err := snapshot.Choose(v, false)
	if err != nil {
		return "", err
	}
	spool, err := snapshot.Stream(ctx, cluster, member, o)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, spool.Close()) }()
	if _, err := spool.Prove(ctx); err != nil {
		return "", err
	}
	path, protection := filepath.Join(dir, b.planID+".db.zst"), "not encrypted"
	if len(o.Recipients) > 0 {
		path, protection = path+".age", "encrypted"
	}
	if err := keepSnapshot(spool.Object(), path); err != nil {
		return "", fmt.Errorf("write %s: %w", path, err)
	}
	say("backup %s: revision %d, %s, %s", path, spool.Revision, term.Bytes(spool.Size), protection)
	return path, nil
}

// keepSnapshot uses one temporary name, so that a resumed step overwrites the remains of a killed one.
func keepSnapshot(object *os.File, path string) error {
	info, err := object.Stat()
	if err != nil {
		return err
	}
	f, err := os.OpenFile(path+".part", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	if err = disk.CheckSpace(f, filepath.Dir(path), info.Size()); err == nil {
		_, err = io.Copy(f, io.NewSectionReader(object, 0, info.Size()))
	}
	if err != nil {
		return errors.Join(err, f.Close(), os.Remove(f.Name()))
	}
	return atomicfile.Commit(f, path, true)
}

// electionTime is how long the others may lack a leader after a member has stopped.
const electionTime = 15 * time.Second

// guardData returns the check that precedes the renaming of this machine's data. accepted says that a person
// has given a reason for the change.
func guardData(s *session.Session, site *change.Site, p *plan.Plan, accepted bool,
) func(context.Context) (disk.Reason, error) {
	warned := false
	return func(ctx context.Context) (disk.Reason, error) {
		b, err := membership.BasisOf(*p)
		switch isRemoved := site.Host.Is(b.Removed()); {
		case err != nil:
			return "", err
		case warned, !isRemoved && site.Host.SetAside:
			return disk.Accepted, nil
		case !isRemoved: // the check of the machine refuses any other data
			return disk.Unused, nil
		}
		found, err := compareOwnData(ctx, site, b)
		if err != nil {
			return "", err
		}
		if found.State == fact.Absent { // the member was listed when the plan was made
			return cmp.Or(found.Dispensable, disk.Contained), nil
		}
		// A member that answers is replaced only with a reason, and is not watched for its death.
		_, wasSilent := p.Step(membership.ActionConfirmDead)
		wasForced := p.Kind == membership.KindReplace && !wasSilent
		if accepted || wasForced || site.Host.SetAside || found.IsExplained(ctx, s.Silent().Repository) {
			s.Alert("%v; they stay only in that directory, which is renamed", found)
			warned = true
			return disk.Accepted, nil
		}
		if found.IsUnread() {
			return "", fail.Refused(fmt.Errorf("refused: %v", found),
				hint.F(`type the command again; to give them up, add --force "REASON", or --set-aside when joining`))
		}
		return "", fail.Refused(fmt.Errorf("refused: the cluster has lost data: %v", found),
			hint.F(`%s; to give them up, add --force "REASON", or --set-aside when joining`, found.Save()))
	}
}

func compareOwnData(ctx context.Context, site *change.Site, b membership.Basis,
) (found survivor.Surplus, err error) {
	access := site.Access
	access.Endpoints = slices.Concat(b.Endpoints(), access.Endpoints)
	own, _ := site.Host.Machine.Etcd(site.Host.Etcd) // without one, there is no data
	_, err = wait.Until(ctx, time.Second, electionTime, func() (bool, error) {
		v, err := probe.Look(ctx, access, probe.Options{})
		if err == nil {
			found = survivor.FindSurplus(ctx, site.Host.Machine, own, access, v)
		}
		return !found.IsUnread(), err
	})
	return found, err
}
