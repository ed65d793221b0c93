package restores

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"filippo.io/age"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/restore/planner"
)

// A snapshotFile is a checked snapshot that a plan is to restore.
type snapshotFile struct {
	planner.File
	path string
	// release frees its space once it is imported.
	release func()
}

// restoreFile is `restore plan --from-file`. The file becomes a backup, and an ordinary plan restores that.
func (o *planning) restoreFile(ctx context.Context, s *session.Session) error {
	if err := o.checkFilePlan(ctx, s); err != nil {
		return err
	}
	open := func() (snapshotFile, error) {
		f, err := o.File.Open(ctx, s)
		if err != nil {
			return snapshotFile{}, err
		}
		about := planner.File{Name: f.Name, Time: f.Time, Origin: f.Origin()}
		return snapshotFile{about, f.DB, f.Close}, nil
	}
	if s.Config.Store == "" || s.Flags.DryRun {
		_, err := o.restoreLocally(ctx, s, open)
		return err
	}
	if err := s.Confirm(ctx, "A store is configured. Add the file to it as a backup?"); err != nil {
		return err
	}
	f, err := open()
	if err != nil {
		return err
	}
	err = o.importFile(ctx, s, f)
	if errors.Is(err, timeline.ErrForeignFile) {
		return fail.Hint(err, hint.F(
			"if file and store belong together: {steward backup create %s --adopt}, then {steward restore plan --id ID}",
			o.File.Args()))
	}
	if err != nil {
		return err
	}
	opened, err := o.restoreCluster(ctx, s)
	if !opened {
		s.Note("the file stays in the store as backup %s", o.At.ID)
	}
	return err
}

// checkFilePlan has the refusals that need not wait until the file is read.
func (o *planning) checkFilePlan(ctx context.Context, s *session.Session) error {
	if err := cmp.Or(o.checkFlags(s), s.Machine().RefuseFile(o.File.Name)); err != nil {
		return err
	}
	if s.Config.Store == "" {
		err := o.checkAlone(s)
		if len(s.Machine().Etcds) == 0 && o.checkOneMachine() == nil {
			return fail.Hint(err, hint.F("install etcd, and repeat the command; if you start etcd yourself: %s",
				session.NewDataDirHint(s, o.File.Args())))
		}
		return err
	}
	if o.Cluster.Clone {
		return s.Usage("--clone cannot add a file to the store of a cluster that continues")
	}
	if _, err := s.Config.Recipients(); err != nil {
		return err
	}
	all, err := plans.Open(ctx, s.Silent())
	if err != nil {
		return fail.Hint(err, hint.Join("; ", session.AdviceFor(err),
			hint.Plain("to restore without the configured store, see \"By hand\" in docs/restore/cluster.md")))
	}
	return NodeOf(s).RefuseOpenPlan(ctx, all.Store)
}

// checkOneMachine refuses the flags that take several machines.
func (o *planning) checkOneMachine() error {
	flag := "--initial-cluster"
	switch {
	case o.Cluster.InitialCluster != "":
	case o.Cluster.ThenGrow:
		flag = "--then-grow"
	default:
		return nil
	}
	return fail.New(fail.Usage, fmt.Errorf("%s needs a store that all machines share", flag),
		"omit it: this machine is restored alone, and prints the command with which each other one joins")
}

// checkAlone checks that this machine can be restored without a store.
func (o *planning) checkAlone(s *session.Session) error {
	m := s.Machine()
	if err := cmp.Or(o.checkOneMachine(), NodeOf(s).CheckConfigured(m, "")); err != nil {
		return err
	}
	return planner.CheckFence(m, s.EtcdName())
}

// restoreLocally is restoreCluster on a directory of this machine. Beside a configured store, only a dry run
// uses it.
func (o *planning) restoreLocally(ctx context.Context, s *session.Session,
	open func() (snapshotFile, error),
) (opened bool, err error) {
	local, err := NodeOf(s).NewLocalStore(ctx)
	if err != nil {
		return false, err
	}
	defer func() {
		if !opened { // the audit log would create the directory again
			s.Repos, s.Config.Store = nil, ""
		}
		if failed := local.Close(opened); failed != nil {
			s.Warn("%v", failed)
		}
	}()
	// A new spool directory changes the default place of the signing key, which later commands must find.
	if _, err := s.SpoolDir(); err != nil {
		return false, err
	}
	if err := s.Reconfigure(); err != nil {
		return false, err
	}
	f, err := open()
	if err != nil {
		return false, err
	}
	encryption, err := encryptionOfCopy(s)
	if err != nil {
		f.release()
		return false, err
	}
	o.Cluster.Single = o.Cluster.Single || s.Config.Store == ""
	f.Served, s.Config.Store = local.Served, planner.StoreURL(local.Dir)
	configureLocal(s)
	if s.Config.Encryption = encryption; s.Flags.DryRun {
		s.Config.Trust.KeyFile = filepath.Join(local.Dir, "signing-key")
	}
	if err := o.importFile(ctx, s, f); err != nil {
		return false, err
	}
	return o.restoreCluster(ctx, s)
}

// importFile makes a file the restore point.
func (o *planning) importFile(ctx context.Context, s *session.Session, f snapshotFile) error {
	defer f.release()
	m, err := session.ImportFile(ctx, s, backup.ImportOptions{File: f.path})
	if err != nil {
		return err
	}
	s.Bars.Erase()
	o.At, o.Cluster.File = point.Point{ID: m.ID}, &f.File
	return nil
}

// isLocal reports whether the session works on a [planner.LocalStore].
func isLocal(s *session.Session) bool { return planner.LocalDir(s.StateDir(), s.Config.Store) != "" }

// encryptionOfCopy returns how a local store keeps the file. The person may lack the identity of named
// recipients, so the session gets a further one, which is never written down. The plan keeps the file's key
// until it ends, as every restore does.
func encryptionOfCopy(s *session.Session) (config.Encryption, error) {
	e := s.Config.Encryption
	if e.IsUnchosen() {
		keys := s.OwnRecipients()
		return config.Encryption{Recipients: keys, None: keys == nil}, nil
	}
	named, err := s.Config.Recipients()
	if err != nil || len(named) == 0 {
		return e, err
	}
	var id age.Identity
	if strings.Contains(fmt.Sprint(named[0]), "pq1") { // age does not combine the two kinds
		id, err = age.GenerateHybridIdentity()
	} else {
		id, err = age.GenerateX25519Identity()
	}
	if err != nil {
		return e, err
	}
	s.TypedIdentities = append(s.TypedIdentities, id)
	e.Recipients = append(slices.Clone(e.Recipients), session.PublicKeyOf(id))
	return e, nil
}

// configureLocal drops the settings of other stores. A plan encrypts its backup like the restored one.
func configureLocal(s *session.Session) {
	if isLocal(s) {
		c := s.Config
		c.Encryption, c.Trust = config.Encryption{None: true}, config.Trust{KeyFile: c.Trust.KeyFile}
		c.Copies, c.S3 = nil, config.S3{}
	}
}

// nameLocal adds --store to the hints from now on. Only the commands of a restore find a local store alone.
func nameLocal(s *session.Session) {
	if isLocal(s) {
		s.Set(session.Store, s.Config.Store)
	}
}
