package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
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
