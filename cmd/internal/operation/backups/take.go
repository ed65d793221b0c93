package backups

import (
	"context"
	"fmt"

	"etcd-steward/backup"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/recovery/examiner"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
)

// TakeOperation is that of [Take].
var TakeOperation = session.Operation{Command: "backup create", Changes: session.ChangesBackups}

// TakeOptions are those of a new snapshot.
type TakeOptions struct {
	// Local uses the member of the first endpoint, not the healthiest.
	Local bool
	// Adopt accepts the cluster's data after a break in history.
	Adopt bool
	// MustCheck fails if the history cannot be checked for a break.
	MustCheck bool
}

// Taken is a new backup.
type Taken struct {
	*object.Manifest
	// AfterBreak reports that a plain restore would refuse it.
	AfterBreak bool
}

// Take stores a snapshot of the cluster, and this machine's node kit.
func Take(ctx context.Context, s *session.Session, o TakeOptions) (Taken, error) {
	session.BoundMemory()
	job, err := s.CreateOptions(ctx)
	if err != nil {
		return Taken{}, err
	}
	job.Adopt, job.Progress = o.Adopt, s.Bars.Update
	job.Cluster.Local = job.Cluster.Local || o.Local
	m, err := backup.Create(ctx, job)
	if err != nil {
		return Taken{}, err
	}
	AddKit(ctx, s, job.Repo)
	afterBreak, err := source.WarnOfBreaks(ctx, s, job.Repo)
	if err != nil && o.MustCheck {
		return Taken{}, fmt.Errorf("backup %s is stored, but not checked for a break in history: %w", m.ID, err)
	}
	if o.Adopt {
		acceptFounding(s, m)
	}
	return Taken{m, afterBreak}, nil
}

// acceptFounding keeps the acceptance on this master too, where it also holds while the store is down.
func acceptFounding(s *session.Session, adopted *object.Manifest) {
	m := s.Machine()
	e, err := m.Named(s.EtcdName())
	if err != nil || e == nil {
		return
	}
	id, err := m.Whose(e)
	if err == nil && id.Cluster == uint64(adopted.Timeline.Cluster) {
		_ = examiner.FoundingOf(m, e).Accept(s.StateDir()) // only root can; others have the store's record
	}
}
