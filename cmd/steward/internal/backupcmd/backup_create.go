package backupcmd

import (
	"context"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup"
	"etcd-steward/backup/repo/manifest"
	"etcd-steward/cmd/internal/provision"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/backup/lineage"
	"etcd-steward/internal/term"
	"etcd-steward/restore/survivor"
)

func BackupCreateCommand() *cli.Command {
	return &cli.Command{
		Name:  "create",
		Usage: "take one backup now",
		Description: `Streams a snapshot from the healthiest member, compresses and encrypts it, verifies it and stores it. Followers are preferred to the leader.
Without quorum any surviving member is used, and the backup says so.
The backup exists once this command has printed its ID.

   steward backup create
   steward backup create --store ./backups --recipient age1...
   steward backup create --store /var/backups/etcd --no-encryption
   steward backup create --endpoints https://10.0.0.1:2379 --cacert ca.crt --cert etcd.crt --key etcd.key \
      --store s3://backups/prod --recipient age1...`,
		Flags: []cli.Flag{
			command.BoolFlag("local", "use the member of the first endpoint, not the healthiest one"),
			command.BoolFlag("adopt",
				"accept this cluster's data after a break in history, or a --from-file of other members"),
			command.TextFlag("from-file",
				"store this snapshot `FILE`, from etcdctl or `steward restore survivor`, instead of a new one"),
			command.SpoolFlag(),
		},
		Action: command.Configured(backupCreate),
	}
}

func backupCreate(ctx context.Context, s *command.Session) error {
	command.BoundMemory()
	begun := time.Now()
	if s.IsSet("store") && provision.CreateLocal(s.Config.Store) {
		s.Note("created %s; it is lost with this machine, so keep a copy elsewhere", s.Config.Store)
	}
	if err := checkBackupNeeds(s); err != nil {
		return err
	}
	create := CreateBackup
	if s.String("from-file") != "" {
		create = importBackup
	}
	m, err := create(ctx, s)
	if err != nil {
		return err
	}
	if lineage.IsImport(m) {
		defer s.Note("beside a cluster's own backups, an imported file is used only with --id %s", m.ID)
	} else {
		defer command.NoteHowToRestore(s, m)
	}
	return s.Answer(m, func(p *term.Page) {
		p.Line("%s  revision %d, %s, %s stored as %s, proven, in %s", m.ID, m.Database.Revision,
			term.Counted(int(m.Database.Keys), "key", "keys"), term.Bytes(m.Database.Size),
			term.Bytes(m.Object.Size), term.Seconds(time.Since(begun).Seconds()))
	})
}

func CreateBackup(ctx context.Context, s *command.Session) (*manifest.Manifest, error) {
	o, err := s.CreateOptions(ctx)
	if err != nil {
		return nil, err
	}
	o.Progress = s.Bars.Update
	m, err := backup.Create(ctx, o)
	if err == nil {
		AddKit(ctx, s, o.Repo)
		command.WarnOfBreaks(ctx, s, o.Repo)
	}
	return m, err
}

func importBackup(ctx context.Context, s *command.Session) (*manifest.Manifest, error) {
	if err := survivor.RefuseV2Snapshot(s.String("from-file")); err != nil {
		return nil, err
	}
	return command.ImportFile(ctx, s, backup.ImportOptions{File: s.String("from-file"), Adopt: s.Bool("adopt")})
}
