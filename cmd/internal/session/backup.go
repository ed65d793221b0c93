package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
)

// ImportFile stores a snapshot file. It needs no etcd.
func ImportFile(ctx context.Context, s *Session, o backup.ImportOptions) (*object.Manifest, error) {
	if err := PrepareImport(ctx, s, &o); err != nil {
		return nil, err
	}
	return backup.Import(ctx, o)
}

// PrepareImport sets the options that follow from the session.
func PrepareImport(ctx context.Context, s *Session, o *backup.ImportOptions) (err error) {
	o.Unencrypted, o.Host, o.Progress = s.Config.Encryption.None, Hostname(), s.Bars.Update
	if o.Recipients, err = s.Config.Recipients(); err != nil {
		return err
	}
	if o.Scratch, err = s.SpoolDir(); err != nil {
		return err
	}
	if o.Repo, err = s.IntactRepository(ctx); err != nil {
		return err
	}
	return needSigningKey(ctx, s, o.Repo)
}

// BackupNow takes a verified backup before membership or maintenance changes anything.
func (s *Session) BackupNow(ctx context.Context, say func(format string, a ...any)) (string, error) {
	o, err := s.CreateOptions(ctx)
	if err != nil {
		return "", err
	}
	m, err := backup.Create(ctx, o)
	if err != nil {
		return "", err
	}
	say("backup %s: revision %d, %s, %s", m.ID, m.Database.Revision, term.Bytes(m.Database.Size),
		m.Confirmation)
	return fmt.Sprint(m.ID), nil
}

// CreateOptions checks the encryption before it uses the network.
func (s *Session) CreateOptions(ctx context.Context) (o backup.CreateOptions, err error) {
	s.EncryptLocally()
	o = backup.CreateOptions{
		Unencrypted: s.Config.Encryption.None, Host: Hostname(),
	}
	if o.Spool.Recipients, err = s.Config.Recipients(); err != nil {
		return o, s.adviseRecipients(err) // some callers print it as a warning
	}
	if o.Spool.Dir, err = s.SpoolDir(); err != nil {
		return o, err
	}
	cl, err := s.Cluster()
	if err != nil {
		return o, err
	}
	if o.Cluster, err = cl.Etcd(); err != nil {
		return o, err
	}
	o.Cluster.Others = s.sources(cl).Lists(o.Cluster.TLS, o.Cluster.Username)
	o.Spool.StallTimeout = time.Duration(cl.Snapshot.StallTimeout)
	o.Spool.Repeated = func(why string) { s.Warn("snapshot repeated with a raw copy: %s", why) }
	if err := snapshot.CleanSpool(o.Spool.Dir); err != nil {
		s.Warn("spool directory not cleaned: %v", err)
	}
	st, err := s.OpenStore(ctx)
	if err != nil {
		return o, err
	}
	o.Repo, err = s.OpenMeant(ctx, st, cmp.Or(s.Restored, cl.Name))
	if o.Repo != nil && errors.Is(err, object.ErrDamaged) { // Admit decides without the identity
		s.Warn("%v", err)
	} else if err != nil {
		return o, err
	}
	if err := needSigningKey(ctx, s, o.Repo); err != nil {
		return o, err
	}
	o.Chosen = func(m snapshot.Member) {
		s.Note("snapshot from %s (%s): %s", m.Name, m.Endpoint, m.Note)
		if !m.Quorum {
			s.Warn(
				"the cluster has no quorum: this backup may lack its last writes, or contain some " +
					"that were never acknowledged")
		}
		noteV2Keys(ctx, s, o.Cluster.Access, m.Endpoint)
	}
	o.Differs = func(warning string) { s.Alert("%s; see `%s`", warning, hint.F("{steward health}")) }
	o.Uncompared = func(warning string) { s.Warn("%s", warning) }
	o.Began = func(t object.Timeline, why string) {
		s.Warn("timeline %s begins with this backup: %s; see `%s`", t, why,
			hint.F("{steward backup list}"))
	}
	return o, nil
}

// noteV2Keys warns if the member of a snapshot has keys that the snapshot lacks.
func noteV2Keys(ctx context.Context, s *Session, access probe.Access, endpoint string) {
	switch has, err := probe.V2Keys(ctx, access, endpoint); {
	case has:
		s.Warn("this cluster has keys of the v2 API, which no backup contains")
	case errors.Is(err, probe.ErrV2Refused):
		s.Warn("this cluster protects keys of the v2 API with a password, and no backup contains them")
	}
}

// NewestManifest returns the manifest of the backup that "newest" means in one store.
func NewestManifest(ctx context.Context, r *repo.Repo) (*object.Manifest, error) {
	inv, err := timeline.InventoryOfBackups(ctx, r)
	if err != nil {
		return nil, err
	}
	newest, err := inv.Default(ctx)
	if errors.Is(err, timeline.ErrNoBackup) {
		return nil, Wanting(hint.F("take a backup now: {steward backup create}"), "no backup in %s", r.Store())
	}
	if err = cmp.Or(err, newest.Problem); err != nil {
		return newest.Manifest, err
	}
	h, err := inv.WholeHistory(ctx)
	newest.Manifest.Confirmation = h.Confirmation(newest.Manifest.ID)
	return newest.Manifest, err
}

// SafetyBackup takes a backup before values are overwritten; without a store, in a directory of this machine.
// It becomes the default restore point, so the command must end with StoreRepair.
func (s *Session) SafetyBackup(ctx context.Context) (*object.Manifest, error) {
	if err := s.UseLocalStore(); err != nil {
		return nil, err
	}
	m, err := s.backUpForUndo(ctx, "")
	if err != nil {
		return nil, err
	}
	s.safety = m
	s.Note("backup %s: revision %d, %s, %s", m.ID, m.Database.Revision, term.Bytes(m.Database.Size),
		m.Confirmation)
	if s.NoStore() {
		protection := "not encrypted"
		if m.Object.Encrypted() {
			protection = "encrypted"
		}
		s.Note("the backup is in %s, and is %s", s.Config.Store, protection)
	}
	return m, nil
}

// backUpForUndo takes a safety backup, or the one that follows it.
func (s *Session) backUpForUndo(ctx context.Context, follows object.SnapshotID) (*object.Manifest, error) {
	o, err := s.CreateOptions(ctx)
	if err != nil {
		return nil, err
	}
	o.Repo = point.MarkingSafety(o.Repo, follows, func(err error) { s.Warn("%v", err) })
	return backup.Create(ctx, o)
}

// A Repair is the work of an undo.
type Repair struct {
	// Resumed is when the run began that this one continues; zero if there is none.
	Resumed time.Time
	// Now returns the running cluster and its revision.
	Now func(context.Context) (cluster uint64, revision int64, err error)
	// Again repeats the undo.
	Again hint.Text
	// DryRun takes no backup, and reports it if one is due.
	DryRun bool
}

var errRepairDue = errors.New("an earlier run has not ended")

const (
	// flushMargin is the time for a segment's upload, and flushMax bounds the wait for a slow recorder.
	flushMargin = 5 * time.Second
	flushMax    = 30 * time.Second
	// repairGrace is how long StoreRepair can outlast --timeout.
	repairGrace = time.Minute
)

// StoreRepair ends an undo, also one that has failed or was interrupted. If it follows a safety backup, it
// makes sure that the default restore point has the repair: by a recorder, or else by a second backup, whose
// ID it returns. That safety backup can also be of an earlier run on this machine, which was killed.
func (s *Session) StoreRepair(ctx context.Context, r Repair) (object.SnapshotID, error) {
	ctx, cancel := afterUndo(ctx)
	defer cancel()
	id, err := s.storeRepair(ctx, r)
	if err == nil {
		return id, nil
	}
	err = fmt.Errorf("the repair is in no backup, so a restore would undo it: %w", err)
	if errors.Is(err, errRepairDue) {
		return "", fail.New(fail.Wanting, err, hint.F("to finish: %s", r.Again))
	}
	if ctx.Err() != nil { // the hint of an interrupted command is not printed
		s.Note("the repair is in no backup yet; to finish: %s", r.Again)
	}
	return "", fail.New(fail.Failed, err, hint.Join("; ", AdviceFor(err), hint.F("to finish: %s", r.Again)))
}

// afterUndo returns a context without the listings that ctx has cached. It ends with ctx, unless that has
// ended already. A second signal then kills the process.
func afterUndo(ctx context.Context) (context.Context, context.CancelFunc) {
	if deadline, ok := ctx.Deadline(); ok && ctx.Err() != nil {
		return context.WithDeadline(context.Background(), deadline.Add(repairGrace))
	}
	fresh, cancel := context.WithCancel(context.Background())
	if ctx.Err() == nil {
		context.AfterFunc(ctx, cancel)
	}
	return fresh, cancel
}

func (s *Session) storeRepair(ctx context.Context, r Repair) (_ object.SnapshotID, err error) {
	before := s.safety
	if before == nil {
		before, err = s.earlierSafetyBackup(ctx, r.Resumed)
	}
	if before == nil {
		if r.Resumed.IsZero() { // nothing says that there is one, and an undo from a file needs no store
			err = nil
		}
		return "", err
	}
	cluster, now, err := r.Now(ctx)
	if err != nil || object.ClusterID(cluster) != before.Timeline.Cluster {
		return "", err
	}
	if s.awaitStored(ctx, before.Timeline, object.Revision(now)) {
		return "", nil
	}
	if r.DryRun {
		return "", errRepairDue
	}
	s.Note("taking a second backup, since no recorder has stored the repair")
	m, err := s.backUpForUndo(ctx, before.ID)
	if err != nil {
		return "", err
	}
	if int64(m.Database.Revision) < now { // a follower can lag
		return "", fmt.Errorf("backup %s lacks revision %d", m.ID, now)
	}
	s.Note("backup %s has the repair: revision %d, %s", m.ID, m.Database.Revision, m.Confirmation)
	return m.ID, nil
}

// earlierSafetyBackup returns this machine's last safety backup if that is the newest backup, or was taken
// since a time other than zero. Otherwise it returns nil.
func (s *Session) earlierSafetyBackup(ctx context.Context, since time.Time) (*object.Manifest, error) {
	if err := s.FindLocalStore(); err != nil || s.Config.Store == "" {
		return nil, err
	}
	r, err := ReachRepository(ctx, s.Silent())
	if err != nil {
		return nil, err
	}
	inv, err := timeline.InventoryOfBackups(ctx, r)
	if err != nil {
		return nil, err
	}
	for _, e := range slices.Backward(inv.Catalog.Backups()) {
		role, err := point.NotedUndoRole(ctx, r, e.ID)
		if err != nil {
			return nil, err
		}
		if role == point.BeforeUndo {
			if m, err := r.Manifest(ctx, e); err != nil || m.Source.Host == Hostname() {
				return m, err
			}
		}
		if since.IsZero() || e.ID.Time().Before(since) {
			break
		}
	}
	return nil, nil
}

// awaitStored reports whether the default restore point has a revision. A recorder's lease proves nothing,
// and is only a reason to wait for one flush.
func (s *Session) awaitStored(ctx context.Context, t object.Timeline, rev object.Revision) bool {
	r, err := s.Silent().Repository(ctx)
	if err != nil {
		return false
	}
	var limit time.Duration
	turn, err := coord.PeekLease(ctx, r.Store(), coord.RecorderLease)
	if cl, _ := s.Cluster(); cl != nil && err == nil && time.Now().Before(turn.Until) {
		limit = min(time.Duration(cl.Changes.Flush)+flushMargin, flushMax)
	}
	stored := hasRevision(ctx, r, t, rev)
	if !stored && limit > 0 {
		s.Note("waiting up to %v for stewardd to store the repair", limit)
		stored, _ = wait.Until(ctx, time.Second, limit, func() (bool, error) {
			return hasRevision(ctx, r, t, rev), nil
		})
	}
	return stored
}

// hasRevision is false in any doubt.
func hasRevision(ctx context.Context, r *repo.Repo, t object.Timeline, rev object.Revision) bool {
	at, _, err := point.Choose(ctx, r, point.Point{},
		point.Options{Whole: true, Users: point.AcceptOlderUsers})
	return err == nil && at.Timeline == t && at.Revision >= rev && at.Vouched().State != trust.Unsigned
}
