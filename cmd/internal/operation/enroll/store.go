package enroll

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"etcd-steward/backup/planstore"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/pruning"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
)

// openAnswered opens the repository as the daemon will, before any file is written.
func (u *setupRun) openAnswered(ctx context.Context) (err error) {
	if u.repo, err = u.openCluster(ctx, u.answers.Cluster); u.repo != nil {
		u.repo.TrustingAnybody() // testReading fetches one byte and discards it, before any key is known
	}
	return err
}

func (u *setupRun) openCluster(ctx context.Context, name string) (*repo.Repo, error) {
	sc, err := u.Config.StoreConfig()
	if err != nil {
		return nil, err
	}
	if k := u.answers.Keys; k != (config.S3Keys{}) {
		sc.S3.AccessKeyID, sc.S3.SecretAccessKey, sc.S3.Profile = k.ID, k.Secret, ""
		sc.S3.SessionToken, sc.S3.KeyFiles = "", store.KeyFiles{}
	}
	sc.S3.Attempts, sc.S3.BackoffMax = 3, time.Second // a person waits, and a typo is likelier than an outage
	st, err := store.Open(ctx, sc)
	if err != nil {
		return nil, err
	}
	return repo.Open(ctx, st, name)
}

// readRepository opens the store, unless it is a directory that setup will create. One that was in use, or
// that another master uses, is not created: its disk is not mounted.
func (u *setupRun) readRepository(ctx context.Context) error {
	_, err := os.Stat(store.Directory(u.Config.Store))
	if store.AbilitiesOfURL(u.Config.Store).Mounted && errors.Is(err, fs.ErrNotExist) && !u.options.Join &&
		u.Config.Store != u.before.Store {
		return nil
	}
	err = u.openAnswered(ctx)
	if errors.Is(err, store.BadCredentials) && u.answers.Azure == nil {
		return fail.Hint(err, "check the S3 keys; to pass others: --s3-keys-file FILE")
	}
	if err != nil {
		return err
	}
	return u.nameWholeStore()
}

// nameWholeStore replaces a repository's own URL: the daemon needs the directory above it, and so do further
// etcds.
func (u *setupRun) nameWholeStore() error {
	given, whole := strings.TrimRight(u.Config.Store, "/"), repo.StoreURL(u.repo.Store())
	dir, own := store.Directory(given), u.repo.Store().String()
	if given != own && (dir == "" || dir != store.Directory(own)) {
		return nil
	}
	u.answers.Store = cmp.Or(store.Directory(whole), whole)
	return u.setFlag(session.Store, u.answers.Store)
}

// testStore uses the store as the daemon does: conditional writes, reads and lists.
func (u *setupRun) testStore(ctx context.Context) error {
	if err := u.openAnswered(ctx); err != nil {
		return err
	}
	var catalog *repo.Catalog
	can, err := store.Probe(ctx, u.repo.Store(), "coordination/probe")
	if err == nil {
		err = store.ProbePaging(ctx, u.repo.Store(), "coordination/probe")
	}
	if err == nil {
		catalog, err = repo.BackupCatalog(ctx, u.repo)
	}
	if err != nil {
		return fmt.Errorf("test the store: %w", err)
	}
	u.Note("store tested: %s", u.repo.Store())
	if can.Unconditional() {
		u.Warn("the store has no conditional writes, so it cannot hold a lock (docs/backup/stores.md):")
		u.Note("  backups, verification and the restore of one master work; set up one master at a time")
		u.Note("  only the host in prune.host removes old backups")
		u.Note("  plans of several hosts are refused; %s", planstore.WithoutLock)
	}
	return u.admitEtcd(ctx, catalog)
}

// testReading fails unless the keys can read the newest backup.
func (u *setupRun) testReading(ctx context.Context) error {
	m, err := session.NewestManifest(ctx, u.repo)
	if err != nil {
		return err
	}
	body, err := u.repo.Data(ctx, m, 0, 1)
	if err != nil {
		return fail.Hint(fmt.Errorf("test the right to read backups: %w", err), janitorKeys)
	}
	return body.Close()
}

// keepHardened objects to new keys with more rights than the masters had so far. After a restore, those that
// read backups are at hand, and often still in the environment.
func (u *setupRun) keepHardened(ctx context.Context) error {
	keys := u.answers.Keys
	if keys == (config.S3Keys{}) || keys == u.machine.StoredKeys() || !pruning.WasDenied(ctx, u.repo) {
		return nil
	}
	var rights []string
	if u.testReading(ctx) == nil {
		rights = append(rights, "read")
	}
	if !u.result.DryRun && pruning.Allowed(ctx, u.repo) == nil { // that test can leave a delete marker
		rights = append(rights, "delete")
	}
	if rights == nil {
		return nil
	}
	const advice = "pass keys with only the role backup (docs/start/hardening.md): --s3-keys-file FILE"
	u.Warn("the cluster is hardened, but these S3 keys can %s backups", strings.Join(rights, " and "))
	u.Note("  %s", advice)
	if !u.Interactive() || u.Flags.Yes || u.result.DryRun {
		return nil
	}
	return fail.Hint(session.AskYes(ctx, u.Session, "Store them on this master anyway?"), advice)
}
