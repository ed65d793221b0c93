package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/envelope"
	"etcd-steward/backup/repo/roster"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/backup/trust/keyfile"
	"etcd-steward/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/rootdir"
	"etcd-steward/internal/setup"
	"etcd-steward/internal/term"
)

// defaultIdentity is where an identity is created if a person names no recipient.
const defaultIdentity = "/root/steward-identity.txt"

// openAnswered opens the repository as the daemon will, before any file is written.
func (u *setupRun) openAnswered(ctx context.Context) error {
	sc, err := u.cfg.StoreConfig()
	if err != nil {
		return err
	}
	if k := u.answers.Keys; k != (setup.Keys{}) {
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
	_, err := os.Stat(store.Directory(u.cfg.Store))
	if store.Directory(u.cfg.Store) != "" && errors.Is(err, fs.ErrNotExist) && !u.Bool("join") &&
		u.cfg.Store != u.before.Store {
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
	can, err := store.Probe(ctx, u.repo.Store(), "coordination/probe")
	if err == nil {
		_, err = u.repo.Catalog(ctx)
	}
	if err != nil {
		return fmt.Errorf("test the store: %w", err)
	}
	u.note("store tested: %s", u.repo.Store())
	if can.Exclusive == store.No || can.CompareAndSwap == store.No {
		u.note("warning: the store ignores conditional writes; set up one master at a time")
	}
	return u.repo.Admit(ctx, u.clusterID, time.Now())
}

// isListed reports whether a roster has this master's signing key.
func isListed(cfg *config.Config, r *roster.Roster) bool {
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
	if !errors.Is(err, roster.ErrForeign) || u.service.RosterKey == "" {
		return stored, false, err
	}
	key, _ = trust.ParseKey(u.service.RosterKey)
	if stored, err = roster.Read(ctx, u.repo.Documents(), key); err == nil {
		u.before.Trust.RosterKey = u.service.RosterKey
	}
	return stored, err == nil, err
}

// agreeOnRoster decides who can read backups, and whether the roster must change. No master keeps the code,
// so a change without --join needs a new one.
func (u *setupRun) agreeOnRoster(ctx context.Context) error {
	if u.Bool("join") {
		return u.readInvitation(ctx)
	}
	stored, resumed, err := u.readOwnRoster(ctx)
	switch foreign := errors.Is(err, roster.ErrForeign); {
	case foreign && !u.Bool("new-code"):
		return fail.Refused(fmt.Errorf("%s is already set up, with a join code that this master has not used",
			u.repo.Store()), "to join: "+u.joinCommand()+"; if the code is lost, add --new-code instead")
	case err != nil && !foreign && !errors.Is(err, roster.ErrMissing):
		return err
	}
	if err := u.chooseSettings(ctx); err != nil {
		return err
	}
	if stored != nil && stored.Settings.Equal(u.roster.Settings) && isListed(u.before, stored) &&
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
	code := setup.NewCode()
	u.code, u.answers.RosterKey = &code, code.Signer().Key().String()
	return nil
}

// readInvitation takes the settings from the roster that the code has signed.
func (u *setupRun) readInvitation(ctx context.Context) error {
	var code setup.Code
	parse := func(text string) (err error) {
		code, err = setup.ParseCode(text)
		return err
	}
	var err error
	switch {
	case u.IsSet("code-file"):
		var text string
		if text, err = u.readSecretFile("code-file"); err == nil {
			err = parse(text)
		}
	case u.interactive():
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
	case errors.Is(err, roster.ErrForeign):
		return fail.Refused(err, "use the newest code; for a new one, run on the first master: "+
			"steward setup --new-code")
	case err != nil:
		return err
	}
	u.roster, u.answers.Shared, u.answers.RosterKey = *stored, &stored.Settings, key.String()
	if !isListed(u.before, stored) {
		u.code = &code
	}
	return nil
}

// chooseSettings takes the recipients from flags, the configuration, a new identity or a person.
func (u *setupRun) chooseSettings(ctx context.Context) error {
	s, e := &u.roster.Settings, u.cfg.Encryption
	s.LockMode, s.LockDays = u.cfg.S3.ObjectLock.Mode, u.cfg.S3.ObjectLock.Days
	if e.RecipientsFile == "" || u.isPassed("encryption.recipients") {
		u.answers.Shared = s
	}
	switch {
	case u.isPassed("encryption.recipients"):
		s.Recipients = e.Recipients
		return nil
	case len(e.Recipients) > 0 || e.RecipientsFile != "":
		all, err := u.cfg.Recipients()
		for _, r := range all {
			s.Recipients = append(s.Recipients, fmt.Sprint(r))
		}
		return err
	case u.IsSet("new-identity"):
		return u.newIdentity(u.String("new-identity"))
	case e.None:
		return nil
	case !u.interactive():
		return fail.New(fail.Usage, errors.New("no encryption recipients configured"),
			"add --recipient age1..., --new-identity FILE or --no-encryption")
	}
	return u.askUntilValid(ctx, "Public keys that can read backups (age1...; empty: create an identity):",
		func(text string) error {
			if s.Recipients = strings.Fields(strings.ReplaceAll(text, ",", " ")); len(s.Recipients) == 0 {
				return u.newIdentity(defaultIdentity)
			}
			_, err := envelope.ParseRecipients(s.Recipients)
			return err
		})
}

// newIdentity plans the file of a new identity. An existing one is used, never replaced.
func (u *setupRun) newIdentity(name string) error {
	name, err := filepath.Abs(name)
	if err != nil {
		return err
	}
	ids, err := envelope.LoadIdentities(name)
	if err == nil { // whoever has put the file there could read every backup
		if _, err := rootdir.TrustedFile(name); err != nil {
			return fail.Refused(fmt.Errorf("identity %s exists, and may be another user's: %w", name, err),
				"name a new file; or, if it is yours, pass its public key with --recipient")
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		var id *age.X25519Identity
		if id, err = age.GenerateX25519Identity(); err == nil {
			text := fmt.Appendf(nil, "# public key: %s\n%s\n", id.Recipient(), id)
			ids, u.identity = []age.Identity{id}, []setup.File{setup.Secret(name, text)}
		}
	}
	u.result.Identity = name
	for _, id := range ids {
		switch s := &u.roster.Settings; id := id.(type) {
		case *age.X25519Identity:
			s.Recipients = append(s.Recipients, id.Recipient().String())
		case *age.HybridIdentity:
			s.Recipients = append(s.Recipients, id.Recipient().String())
		default: // no recipients would mean no encryption
			return u.usage("the public key of %s is unknown: pass it with --recipient", name)
		}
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
	own, key := trust.Pin{Host: hostname(), Key: signer.Key()}, u.code.Signer()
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
	ca := u.cfg.S3.CAFile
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
	if s3 := u.cfg.S3; s3.PathStyle != (s3.Endpoint != "") {
		words = append(words, fmt.Sprint("--s3-path-style=", s3.PathStyle))
	}
	if a.Cluster != config.DefaultCluster {
		words = append(words, "--cluster", term.ShellWord(a.Cluster))
	}
	return strings.Join(words, " ")
}
