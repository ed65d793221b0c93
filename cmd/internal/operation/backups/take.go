package backups

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/recovery/examiner"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/term"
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

// StoredKit is the outcome for one repository.
type StoredKit struct {
	*kit.Manifest
	Store   string        `json:"store"`
	Stored  bool          `json:"stored"` // false: the newest version is the same
	Files   int           `json:"files"`
	Missing []kit.Missing `json:"missing,omitempty"`
}

// StoreKit collects this machine's kit and stores it, unless it is there already.
func StoreKit(ctx context.Context, s *session.Session, r *repo.Repo, cl *config.Cluster) (
	out StoredKit, err error,
) {
	to, err := s.Config.Recipients()
	if err != nil {
		return out, err
	}
	m := s.Machine()
	k, err := kit.Collect(m,
		kit.Options{Paths: cl.Kit.Paths, CAKeys: cl.Kit.CAKeys, URLs: s.Config.URLSources(m.Root)})
	if err != nil {
		return out, fmt.Errorf("collect the node kit: %w", err)
	}
	if err := checkOwnRepository(ctx, r, m); err != nil {
		return out, err
	}
	archive, err := k.Archive()
	if err != nil {
		return out, err
	}
	out = StoredKit{Store: r.Store().String(), Files: k.Files(), Missing: k.Missing}
	kits := kit.StoreOf(r.Documents())
	out.Manifest, out.Stored, err = kits.Put(ctx, session.Hostname(), archive, to, time.Now())
	return out, err
}

// checkOwnRepository refuses the repository of another cluster, such as that of a staging clone with the same
// host names. The IDs are those in the WALs of this machine's etcds.
func checkOwnRepository(ctx context.Context, r *repo.Repo, m *host.Machine) error {
	if _, ok := r.Identity(); !ok {
		return nil
	}
	var refused error
	for i := range m.Etcds {
		id, err := m.Whose(&m.Etcds[i])
		if err != nil {
			continue
		}
		if refused = r.Admit(ctx, object.ClusterID(id.Cluster), time.Now()); refused == nil {
			return nil
		}
	}
	return refused
}

// AddKit stores the kit after a backup. Without it, the backup is still good.
func AddKit(ctx context.Context, s *session.Session, r *repo.Repo) {
	cl, err := s.Cluster()
	if err != nil || s.Config.Encryption.None || os.Geteuid() != 0 {
		return
	}
	k, err := StoreKit(ctx, s, r, cl)
	switch {
	case err == nil && k.Stored && k.Files == 0:
		s.Note("the node kit of %s is empty: the cluster's token and configuration need kit.ca_keys", k.Host)
	case err == nil && k.Stored:
		s.Note("node kit of %s stored: %s", k.Host, term.Counted(k.Files, "file", "files"))
	case err != nil && !errors.Is(err, kit.ErrNothing):
		s.Warn("no node kit stored: %v; hint: %s", err, fail.AdviceOf(err))
	}
}
