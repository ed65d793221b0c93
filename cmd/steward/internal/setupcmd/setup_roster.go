package setupcmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/roster"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/backup/trust/keyfile"
	"etcd-steward/cmd/internal/provision"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
)

// openAnswered opens the repository as the daemon will, before any file is written.
func (u *setupRun) openAnswered(ctx context.Context) error {
	sc, err := u.Config.StoreConfig()
	if err != nil {
		return err
	}
	if k := u.answers.Keys; k != (provision.Keys{}) {
		sc.S3.AccessKeyID, sc.S3.SecretAccessKey, sc.S3.Profile = k.ID, k.Secret, ""
	}
	sc.S3.Attempts, sc.S3.BackoffMax = 3, time.Second // a person waits, and a typo is likelier than an outage
	st, err := store.Open(ctx, sc)
	if err == nil {
		u.repo, err = repo.Open(ctx, st, u.answers.Cluster)
	}
	return err
}

// readRepository opens the store, unless it is a directory that setup will create. One that was in use, or
// that another master uses, is not created: its disk is not mounted.
func (u *setupRun) readRepository(ctx context.Context) error {
	_, err := os.Stat(store.Directory(u.Config.Store))
	if store.Directory(u.Config.Store) != "" && errors.Is(err, fs.ErrNotExist) && !u.Bool("join") &&
		u.Config.Store != u.before.Store {
		return nil
	}
	err = u.openAnswered(ctx)
	if errors.Is(err, store.BadCredentials) {
		return fail.Hint(err, "check the S3 keys; to pass others: --s3-keys-file FILE")
	}
	return err
}

// testStore uses the store as the daemon does: conditional writes, reads and lists.
func (u *setupRun) testStore(ctx context.Context) error {
	if err := u.openAnswered(ctx); err != nil {
		return err
	}
	var catalog *repo.Catalog
	can, err := store.Probe(ctx, u.repo.Store(), "coordination/probe")
	if err == nil {
		catalog, err = repo.BackupCatalog(ctx, u.repo)
	}
	if err != nil {
		return fmt.Errorf("test the store: %w", err)
	}
	u.Note("store tested: %s", u.repo.Store())
	if can.Exclusive == store.No || can.CompareAndSwap == store.No {
		u.Note("warning: the store ignores conditional writes; set up one master at a time")
	}
	return u.admitEtcd(ctx, catalog)
}

// IsListed reports whether a roster has this master's signing key.
func IsListed(cfg *config.Config, r *roster.Roster) bool {
	own, err := keyfile.Load(cfg.Trust.KeyFile)
	return err == nil && r.Has(own.Key())
}

// readOwnRoster returns the roster that this master has used. An unfinished run may have configured a new
// code without storing its roster: then the key before it applies again, and resumed is true.
func (u *setupRun) readOwnRoster(ctx context.Context) (stored *roster.Roster, resumed bool, err error) {
	if u.repo == nil {
		return nil, false, roster.ErrMissing
	}
	key, _ := trust.ParseKey(u.before.Trust.RosterKey)
	stored, err = roster.Read(ctx, u.repo.Documents(), key)
	if err == nil || u.service.RosterKey == "" {
		return stored, false, err
	}
	u.before.Trust.RosterKey = u.service.RosterKey // the roster that this master remembers has that key too
	key, _ = trust.ParseKey(u.service.RosterKey)
	stored, err = roster.Read(ctx, u.repo.Documents(), key)
	return stored, err == nil, err
}

// agreeOnRoster decides who can read backups, and whether the roster must change. No master keeps the code,
// so a change without --join needs a new one.
func (u *setupRun) agreeOnRoster(ctx context.Context) error {
	if u.Bool("join") {
		return u.readInvitation(ctx)
	}
	stored, resumed, err := u.readOwnRoster(ctx)
	switch foreign, unusable := errors.Is(err, roster.ErrForeign), errors.Is(err, roster.ErrUnusable); {
	case err == nil, errors.Is(err, roster.ErrMissing), (foreign || unusable) && u.Bool("new-code"):
	case unusable:
		return fail.Refused(err, "find out who wrote it; to replace it, repeat this command with --new-code")
	case foreign:
		return fail.Refused(fmt.Errorf("%s is already set up, with a join code that this master has not used",
			u.repo.Store()), "to join: "+u.joinCommand()+"; if the code is lost, add --new-code instead")
	default:
		return err
	}
	if err := u.chooseSettings(ctx); err != nil {
		return err
	}
	if stored != nil && stored.Settings.Equal(u.roster.Settings) && IsListed(u.before, stored) &&
		!u.Bool("new-code") && !resumed {
		return nil
	}
	if u.repo != nil { // the masters of the old code stay trusted
		policy, err := u.before.TrustPolicy()
		if err != nil {
			return err
		}
		if u.roster.Hosts, err = roster.Hosts(ctx, u.repo.Trusting(policy).Documents()); err != nil {
			return err
		}
	}
	code := provision.NewCode()
	u.code, u.answers.RosterKey = &code, code.Signer().Key().String()
	return nil
}

// readInvitation takes the settings from the roster that the code has signed.
func (u *setupRun) readInvitation(ctx context.Context) error {
	var code provision.Code
	parse := func(text string) (err error) {
		code, err = provision.ParseCode(text)
		return err
	}
	var err error
	switch {
	case u.IsSet("code-file"):
		var text string
		if text, err = u.readSecretFile(ctx, "code-file"); err == nil {
			err = parse(text)
		}
	case u.Interactive():
		err = u.askUntilValid(ctx, "Join code (printed on the first master):", parse)
	default:
		err = fail.New(fail.Usage, errors.New("no join code: stdin is not a terminal"),
			"add --code-file FILE")
	}
	if err != nil {
		return err
	}
	key := code.Signer().Key()
	stored, err := roster.Read(ctx, u.repo.Documents(), key)
	switch {
	case errors.Is(err, roster.ErrMissing):
		return fail.Hint(err, "compare --store and --cluster with the command that the first master printed")
	case errors.Is(err, roster.ErrUnusable):
		return fail.Refused(err, "replace it, on a master that is set up: steward setup --new-code")
	case errors.Is(err, roster.ErrForeign):
		return fail.Refused(err, "use the newest code; for a new one, run on the first master: "+
			"steward setup --new-code")
	case err != nil:
		return err
	}
	u.roster, u.answers.Shared, u.answers.RosterKey = *stored, &stored.Settings, key.String()
	if !IsListed(u.before, stored) {
		u.code = &code
	}
	return nil
}

// pinMasters adds the masters of the roster to trust.hosts.
func pinMasters(ctx context.Context, u *setupRun) error {
	if u.code != nil {
		return fail.New(fail.Usage, errors.New("--pin needs a roster with this master's key and settings"),
			"run setup without --pin first, and let the other masters join")
	}
	policy, err := u.before.TrustPolicy()
	if err != nil {
		return err
	}
	masters, err := roster.Hosts(ctx, u.repo.Trusting(policy).Documents())
	u.answers.Hosts = slices.Clone(u.before.Trust.Hosts)
	for _, pin := range masters {
		if !slices.Contains(u.answers.Hosts, pin.String()) {
			u.answers.Hosts = append(u.answers.Hosts, pin.String())
		}
	}
	if len(u.answers.Hosts) > len(u.before.Trust.Hosts) {
		u.Note("warning: --pin ignores the backups of masters that have not joined, and the verifications")
		u.Note("warning: and drills of machines that are not in trust.verifiers (docs/start/install.md)")
	}
	return err
}

// publishKey lists this master in the roster, if that changes.
func (u *setupRun) publishKey(ctx context.Context, r *repo.Repo) error {
	if u.code == nil {
		return nil
	}
	signer, err := r.Trust().Signer()
	if err != nil {
		return err
	}
	own, key := trust.Pin{Host: command.Hostname(), Key: signer.Key()}, u.code.Signer()
	if u.Bool("join") {
		return roster.Join(ctx, r.Documents(), key, own)
	}
	u.roster.Add(own)
	u.result.Code = u.code.Reveal()
	return roster.Replace(ctx, r.Documents(), key, &u.roster)
}

// joinCommand returns the command for the other masters. It has what they need to reach the store.
func (u *setupRun) joinCommand() string {
	a, words := u.answers, []string{"steward", "setup", "--join"}
	ca := u.Config.S3.CAFile
	if abs, err := filepath.Abs(ca); ca != "" && err == nil {
		ca = abs
	}
	for _, f := range [][2]string{
		{"--store", a.Store},
		{"--s3-endpoint", a.Endpoint},
		{"--s3-region", a.Region},
		{"--s3-ca-file", ca},
		{"--etcd", u.String("etcd")},
	} {
		if f[1] != "" {
			words = append(words, f[0], term.ShellWord(f[1]))
		}
	}
	if s3 := u.Config.S3; s3.PathStyle != (s3.Endpoint != "") {
		words = append(words, fmt.Sprint("--s3-path-style=", s3.PathStyle))
	}
	if a.Cluster != config.DefaultCluster {
		words = append(words, "--cluster", term.ShellWord(a.Cluster))
	}
	if a.CAKeys != nil {
		words = append(words, fmt.Sprint("--ca-keys=", *a.CAKeys))
	}
	return strings.Join(words, " ")
}
