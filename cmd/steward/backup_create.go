package main

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup"
	"etcd-steward/backup/repo/manifest"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/snapshot"
	"etcd-steward/cmd/internal/provision"
	"etcd-steward/internal/backup/lineage"
	"etcd-steward/internal/term"
	"etcd-steward/restore/survivor"
)

func backupCreateCommand() *cli.Command {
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
			boolFlag("local", "use the member of the first endpoint, not the healthiest one"),
			boolFlag("adopt",
				"accept this cluster's data after a break in history, or a --from-file of other members"),
			textFlag("from-file",
				"store this snapshot `FILE`, from etcdctl or `steward restore survivor`, instead of a new one"),
			spoolFlag(),
		},
		Action: configured(backupCreate),
	}
}

func backupCreate(ctx context.Context, s *session) error {
	boundMemory()
	begun := time.Now()
	if s.IsSet("store") && provision.CreateLocal(s.cfg.Store) {
		s.note("created %s; it is lost with this machine, so keep a copy elsewhere", s.cfg.Store)
	}
	if err := checkBackupNeeds(s); err != nil {
		return err
	}
	create := createBackup
	if s.String("from-file") != "" {
		create = importBackup
	}
	m, err := create(ctx, s)
	if err != nil {
		return err
	}
	if lineage.IsImport(m) {
		defer s.note("beside a cluster's own backups, an imported file is used only with --id %s", m.ID)
	} else {
		defer noteHowToRestore(s, m)
	}
	return s.answer(m, func(p *term.Page) {
		p.Line("%s  revision %d, %s, %s stored as %s, proven, in %s", m.ID, m.Database.Revision,
			term.Counted(int(m.Database.Keys), "key", "keys"), term.Bytes(m.Database.Size),
			term.Bytes(m.Object.Size), term.Seconds(time.Since(begun).Seconds()))
	})
}

func createBackup(ctx context.Context, s *session) (*manifest.Manifest, error) {
	o, err := s.createOptions(ctx)
	if err != nil {
		return nil, err
	}
	o.Progress = s.bars.Update
	m, err := backup.Create(ctx, o)
	if err == nil {
		addKit(ctx, s, o.Repo)
		warnOfBreaks(ctx, s, o.Repo)
	}
	return m, err
}

func importBackup(ctx context.Context, s *session) (*manifest.Manifest, error) {
	if err := survivor.RefuseV2Snapshot(s.String("from-file")); err != nil {
		return nil, err
	}
	return importFile(ctx, s, backup.ImportOptions{File: s.String("from-file"), Adopt: s.Bool("adopt")})
}

// importFile stores a snapshot file. It needs no etcd.
func importFile(ctx context.Context, s *session, o backup.ImportOptions) (*manifest.Manifest, error) {
	o.Unencrypted, o.Host, o.Progress = s.cfg.Encryption.None, hostname(), s.bars.Update
	var err error
	if o.Recipients, err = s.cfg.Recipients(); err != nil {
		return nil, err
	}
	if o.Scratch, err = s.spoolDir(); err != nil {
		return nil, err
	}
	if o.Repo, err = s.intactRepository(ctx); err != nil {
		return nil, err
	}
	if _, err := o.Repo.Trust().Signer(); err != nil { // it may create the key, which the last step needs
		return nil, err
	}
	return backup.Import(ctx, o)
}

// backupNow takes a verified backup before membership or maintenance changes anything.
func (s *session) backupNow(ctx context.Context, say func(format string, a ...any)) (string, error) {
	o, err := s.createOptions(ctx)
	if err != nil {
		return "", err
	}
	m, err := backup.Create(ctx, o)
	if err != nil {
		return "", err
	}
	say("backup %s: revision %d, %s, proven", m.ID, m.Database.Revision, term.Bytes(m.Database.Size))
	return fmt.Sprint(m.ID), nil
}

// createOptions checks the encryption before it uses the network.
func (s *session) createOptions(ctx context.Context) (o backup.CreateOptions, err error) {
	o = backup.CreateOptions{
		Unencrypted: s.cfg.Encryption.None, Adopt: s.Bool("adopt"), Host: hostname(),
	}
	if o.Spool.Recipients, err = s.cfg.Recipients(); err != nil {
		return o, err
	}
	if o.Spool.Dir, err = s.spoolDir(); err != nil {
		return o, err
	}
	cl, err := s.cluster()
	if err != nil {
		return o, err
	}
	if o.Cluster, err = cl.Etcd(); err != nil {
		return o, err
	}
	o.Cluster.Local = o.Cluster.Local || s.Bool("local")
	o.Cluster.Others = s.sources(cl).Lists(o.Cluster.TLS, o.Cluster.Username)
	o.Spool.StallTimeout = time.Duration(cl.Snapshot.StallTimeout)
	o.Spool.Repeated = func(why string) { s.note("warning: snapshot repeated with a raw copy: %s", why) }
	if err := snapshot.CleanSpool(o.Spool.Dir); err != nil {
		s.note("warning: spool directory not cleaned: %v", err)
	}
	st, err := s.openStore(ctx)
	if err != nil {
		return o, err
	}
	if o.Repo, err = s.openRepository(ctx, st, cmp.Or(s.restored, cl.Name)); err != nil {
		return o, err
	}
	if _, err := o.Repo.Trust().Signer(); err != nil { // it may create the key, which the last step needs
		return o, err
	}
	o.Chosen = func(m snapshot.Member) {
		s.note("snapshot from %s (%s): %s", m.Name, m.Endpoint, m.Note)
		if !m.Quorum {
			s.note(
				"warning: the cluster has no quorum: this backup may lack its last writes, or contain some " +
					"that were never acknowledged")
		}
		noteV2Keys(ctx, s.call, o.Cluster.Access, m.Endpoint)
	}
	o.Began = func(t object.Timeline, why string) {
		s.note("warning: timeline %s begins with this backup: %s; see `steward backup list`", t, why)
	}
	return o, nil
}
