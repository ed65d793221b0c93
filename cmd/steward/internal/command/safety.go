package command

import (
	"context"

	"etcd-steward/backup"
	"etcd-steward/backup/repo/manifest"
	"etcd-steward/internal/backup/safety"
	"etcd-steward/internal/term"
)

// SafetyBackup takes a backup before values are overwritten; without a store, in a directory of this machine.
func (s *Session) SafetyBackup(ctx context.Context) (*manifest.Manifest, error) {
	if err := s.UseLocalStore(); err != nil {
		return nil, err
	}
	o, err := s.CreateOptions(ctx)
	if err != nil {
		return nil, err
	}
	o.Repo = safety.Marking(o.Repo, func(err error) { s.Warn("%v", err) })
	m, err := backup.Create(ctx, o)
	if err != nil {
		return nil, err
	}
	s.Note("backup %s: revision %d, %s, proven", m.ID, m.Database.Revision, term.Bytes(m.Database.Size))
	if s.NoStore() {
		s.Note("the backup is in %s, and is not encrypted unless you have named a recipient", s.Config.Store)
	}
	return m, nil
}
