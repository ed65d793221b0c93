package enroll

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/planstore"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/pruning"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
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

// findAzureLogin chooses the daemon's login. A secret becomes a credential, unless the configuration names
// its file.
func (u *setupRun) findAzureLogin() error {
	if (u.options.Keys != config.S3Keys{}) {
		return u.Usage("--s3-keys-file does not apply to %s: use --azure-key-file", u.Config.Store)
	}
	sc, err := u.Config.StoreConfig()
	if err != nil {
		return err
	}
	u.answers.Azure = &setup.AzureLogin{Azure: u.Config.Azure}
	named := func(field string) bool { return strings.HasPrefix(u.originOf(field), config.DefaultPath) }
	if !named("azure.key_file") && !named("azure.sas_token_file") {
		u.answers.Azure.Secret = sc.Azure.Secret
	}
	if u.Config.Azure.SASTokenFile != "" {
		u.Note("%s", describeToken(*sc.Azure.Secret))
	}
	return nil
}

func describeToken(token string) string {
	if _, end := store.SASValidity(token); !end.IsZero() {
		return "the SAS token expires at " + end.Format(time.RFC3339) + ", and backups stop then (docs/backup/azure.md)"
	}
	return "the SAS token has no date: steward cannot warn before its stored access policy expires"
}

// azureJoinFlags returns the flags with which another master reaches the store. It needs a copy of the file.
func (u *setupRun) azureJoinFlags() []string {
	l := u.answers.Azure
	if l == nil {
		return nil
	}
	words := l.Flags()
	for _, f := range [][2]string{{"--azure-key-file", l.KeyFile}, {"--azure-sas-token-file", l.SASTokenFile}} {
		if abs, err := filepath.Abs(f[1]); f[1] != "" && err == nil {
			words = append(words, f[0], abs)
		}
	}
	return words
}

// admitEtcd refuses another cluster's repository, and a stray etcd, such as the one that a package starts.
func (u *setupRun) admitEtcd(ctx context.Context, catalog *repo.Catalog) error {
	policy, err := u.before.TrustPolicy()
	if err != nil {
		return err
	}
	if u.options.Join {
		policy.RosterKey, _ = trust.ParseKey(u.answers.RosterKey)
	}
	// A machine that is refused gets no key, and raises no alarm on the masters.
	policy.Signer = func() (*trust.Signer, error) { return nil, errors.New("this machine is not set up") }
	r := u.repo.Trusting(policy)
	if _, err := r.Signers().Apply(ctx); err != nil {
		return err
	}
	h, err := timeline.ReadHistory(ctx, r, catalog)
	if err != nil {
		return err
	}
	// The revision must be newer than the marks that it is compared with.
	if c, ok := timeline.AskCluster(ctx, u.lookAtEtcd, session.Hostname()); ok {
		if err := h.Yield(ctx, c, h.Cause(c), cmp.Or(u.Pace.Grace, timeline.LiveGrace)); err != nil {
			return err
		}
	}
	return h.Admit(ctx, u.etcd, time.Now())
}

// admitSecondary refuses the repository of another cluster. It writes nothing: nobody has been asked yet.
func (u *setupRun) admitSecondary(ctx context.Context, name string, live timeline.Cluster) error {
	r, err := u.openCluster(ctx, name)
	if err != nil {
		return err
	}
	catalog, err := repo.BackupCatalog(ctx, r)
	_, claimed := r.Identity()
	if err != nil || !claimed {
		return err
	}
	h, err := timeline.ReadHistory(ctx, r, catalog)
	if err != nil {
		return err
	}
	return h.Admit(ctx, live, time.Now())
}

// checkHistory fails if a restore would not use the backups of this etcd.
func (u *setupRun) checkHistory(ctx context.Context, r *repo.Repo) error {
	catalog, err := repo.BackupCatalog(ctx, r)
	if err != nil {
		return err
	}
	h, err := timeline.ReadHistory(ctx, r, catalog)
	if err != nil {
		return err
	}
	c, ok := timeline.AskCluster(ctx, u.lookAtEtcd, session.Hostname())
	if !ok || h.Cause(c) == "" {
		return nil
	}
	advice := hint.F("{steward health}")
	// The restore's signer may not be on the roster yet.
	if u.options.Join && slices.Contains(catalog.Successors, c.ID) {
		advice = hint.F("after a restore, the master that has planned it must join too; then: %s", advice)
	}
	return session.Wanting(advice,
		"stewardd runs, but this etcd does not continue the backed-up history: %s", h.Cause(c))
}
