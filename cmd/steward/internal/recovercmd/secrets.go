package recovercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"filippo.io/age"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/recovery/local"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/input"
	"etcd-steward/internal/term"
)

// secrets are what the person has given so far. Each is asked for once, and only when a step needs it.
type secrets struct {
	card               string
	planCode, joinCode string
	identities         []age.Identity
	// daemon are S3 keys of the role backup. reading are those that can also read backups.
	daemon  config.S3Keys
	reading local.Secrets
	// holder is the master that has got those keys and the identity; nil if none has.
	holder *master
}

// readFiles comes before any connection, so that a typo changes nothing.
func (r *run) readFiles(ctx context.Context) (err error) {
	o, s := r.options, &r.secrets
	s.reading.Keys, s.planCode = local.ExportedKeys(), os.Getenv(session.CodeVariable)
	var keys string
	for _, f := range []struct{ flag, into *string }{
		{&o.cardFile, &s.card},
		{&o.keysFile, &keys},
		{&o.planCodeFile, &s.planCode},
		{&o.joinCodeFile, &s.joinCode},
	} {
		if !r.Given(f.flag) {
			continue
		}
		if *f.into, err = r.ReadFile(ctx, f.flag, input.MaxFile); err != nil {
			return err
		}
	}
	err = cmp.Or(r.parseFiles(keys), r.readAzureSecret())
	if err != nil {
		return err
	}
	s.identities, err = r.With(new(config.Config)).Identities()
	return err
}

// readAzureSecret leaves a path to the masters if this machine has no such file, or none for this user.
func (r *run) readAzureSecret() error {
	path := cmp.Or(r.Typed(session.AzureKeyFile), r.Typed(session.AzureTokenFile))
	if path == "" || len(r.options.hosts) == 0 {
		return nil
	}
	text, err := input.ReadFile(path, input.MaxFile)
	switch {
	case err == nil:
		r.Sources.AzureSecret = string(input.Text(text)) + "\n" // an empty file must not count as none
	case !errors.Is(err, os.ErrNotExist) && !errors.Is(err, os.ErrPermission):
		return r.Usage("read the secret for Azure: %w", err)
	}
	return nil
}

func (r *run) parseFiles(keys string) (err error) {
	o, s := r.options, &r.secrets
	if r.Given(&o.keysFile) {
		s.daemon, err = setup.ParseKeys(keys)
	}
	if err != nil {
		return r.Usage("--s3-keys-file: %w", err)
	}
	if r.Given(&o.cardFile) {
		_, err = setup.ReadCard([]byte(s.card))
		r.wishes.HasCard = true
	}
	if err != nil {
		return r.Usage("--card-file: %w", err)
	}
	if r.Given(&o.joinCodeFile) {
		_, err = setup.ParseJoinCode(s.joinCode)
	}
	if err != nil {
		return r.Usage("--join-code-file: %w", err)
	}
	return nil
}

// card returns the person's recovery card, or else that of a master which is left.
func (r *run) card(ctx context.Context) (string, error) {
	i := slices.IndexFunc(r.masters, func(m *master) bool { return m.facts.Store.Configured && m.card == "" })
	if r.wishes.HasCard || i < 0 {
		return r.secrets.card, nil
	}
	m := r.masters[i]
	r.Note("using the recovery card of %s", m.name)
	out, err := m.Do(ctx, task(local.PrintCard), m.lent, ignorePlan)
	return out.Card, err
}

func (r *run) askKeys(ctx context.Context, role string) (k config.S3Keys, err error) {
	k.ID, err = r.person.ask(ctx, term.Ask, "S3 access key ID ("+role+"):")
	if err == nil && k.ID != "" {
		k.Secret, err = r.person.ask(ctx, term.AskSecret, "S3 secret key (input is hidden):")
	}
	if err == nil && k.Secret == "" {
		err = fail.New(fail.Failed, errNoAnswer, "")
	}
	return k, err
}

// daemonKeys returns the keys that stewardd keeps on new masters.
func (r *run) daemonKeys(ctx context.Context, host string) (_ config.S3Keys, err error) {
	switch {
	case r.secrets.daemon.ID != "":
	case r.Interactive():
		r.Note("%s has no S3 keys. stewardd will keep these, so they need not be able to read backups.", host)
		r.secrets.daemon, err = r.askKeys(ctx, "role backup")
	default:
		err = fail.New(fail.Usage, fmt.Errorf("%s has no S3 keys for stewardd", host),
			hint.F("pass keys of the role backup: {steward recover --s3-keys-file FILE}"))
	}
	return r.secrets.daemon, err
}

// readingSecrets returns what a master needs to read and decrypt backups.
func (r *run) readingSecrets(ctx context.Context, m *master) (local.Secrets, error) {
	r.secrets.holder = m
	s := m.lent
	if m.facts.Store.WriteOnly {
		var err error
		s, err = r.readingKeys(ctx, m)
		if err != nil {
			return s, err
		}
	}
	if m.facts.Store.NeedsIdentity && len(r.secrets.identities) == 0 && r.Interactive() {
		err := r.askIdentities(ctx, m.facts.Store)
		if err != nil {
			return s, err
		}
	}
	s.Identities = r.secrets.identities
	return s, nil
}

// askIdentities asks again for one that does not fit. An older backup or kit may need it all the same, so a
// person who repeats it is believed.
func (r *run) askIdentities(ctx context.Context, store recovery.Store) error {
	for range session.CodeTries {
		before := publicKeys(r.secrets.identities)
		ids, err := r.AskIdentities(ctx)
		r.secrets.identities = ids
		if err != nil || len(ids) == 0 || slices.Equal(publicKeys(ids), before) {
			return err
		}
		unfit := checkIdentities(store, cmp.Or(r.wishes.Use, recovery.UseStore), ids)
		if unfit == nil {
			break
		}
		r.Note("%v; type the right one, or the same again for an older backup", unfit)
	}
	return nil
}

// publicKeys returns nil if the key of an identity is unknown, as that of a plugin.
func publicKeys(ids []age.Identity) (keys []string) {
	for _, id := range ids {
		switch id := id.(type) {
		case *age.X25519Identity:
			keys = append(keys, id.Recipient().String())
		case *age.HybridIdentity:
			keys = append(keys, id.Recipient().String())
		default:
			return nil
		}
	}
	return keys
}

// checkIdentities returns an error if they are known not to open a backup that a restore may read: the newest
// one, or the one that it makes of a survivor. use is the history that the person has chosen, if any.
func checkIdentities(store recovery.Store, use string, ids []age.Identity) error {
	keys := publicKeys(ids)
	misses := func(recipients []string) bool {
		fits := func(key string) bool { return slices.Contains(recipients, key) }
		return keys != nil && len(recipients) > 0 && !slices.ContainsFunc(keys, fits)
	}
	const refusal = "this identity does not open the %s, which are encrypted to %.80s"
	advice := hint.F("pass the identity that steward setup has made: {steward recover --identity FILE}")
	if !slices.Equal(store.Recipients, store.NewRecipients) {
		advice = hint.F("%s; if it was replaced, put both into the file, or add --use store or --use survivor", advice)
	}
	switch {
	case !store.NeedsIdentity || len(store.Recipients)+len(store.NewRecipients) == 0:
	case len(ids) == 0:
		return fail.New(fail.Usage, errors.New("the backups are encrypted, and no identity was given"), advice)
	case (use == "" || use == recovery.UseStore) && misses(store.Recipients):
		return fail.New(fail.Usage, fmt.Errorf(refusal, "backups", store.Recipients[0]), advice)
	case use != recovery.UseStore && misses(store.NewRecipients):
		return fail.New(fail.Usage, fmt.Errorf(refusal, "new backups", store.NewRecipients[0]), advice)
	}
	return nil
}

// recordingKeys returns the S3 keys for a master that resumes its restore. The plan has the keys of what it
// reads, but without the role restore, the new cluster would count as a break in history.
func (r *run) recordingKeys(ctx context.Context, m *master) (local.Secrets, error) {
	canGet := r.Interactive() || r.secrets.reading.Keys.ID != ""
	if !m.facts.Store.WriteOnly || !canGet {
		return m.lent, nil
	}
	r.secrets.holder = m
	return r.readingKeys(ctx, m)
}

func (r *run) readingKeys(ctx context.Context, m *master) (_ local.Secrets, err error) {
	if r.secrets.reading.Keys.ID == "" && r.Interactive() {
		r.Note("The S3 keys of %s cannot read backups. It gets these only in memory.", m.name)
		r.secrets.reading.Keys, err = r.askKeys(ctx, "roles backup and restore")
	}
	if err != nil {
		return local.Secrets{}, err
	}
	facts, err := m.Look(ctx, r.secrets.reading)
	switch {
	case err != nil:
	case facts.Store.Problem != "":
		err = fail.New(fail.Usage, fmt.Errorf("with these S3 keys: %s", facts.Store.Problem), facts.Store.Advice)
	case facts.Store.WriteOnly:
		err = fail.New(fail.Usage, fmt.Errorf("the S3 keys cannot read backups on %s", m.name),
			"export AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY with the roles backup and restore; "+
				"if steward.yaml names files with keys or a profile, comment those lines out")
	}
	return r.secrets.reading, err
}

// askJoinCode reports whether the code is lost, and must be replaced.
func (r *run) askJoinCode(ctx context.Context) (isLost bool, err error) {
	if r.options.newCode || r.secrets.joinCode != "" {
		return r.options.newCode, nil
	}
	if !r.Interactive() {
		return false, fail.New(fail.Usage, errors.New("etcd is back, but stewardd needs the join code"),
			hint.F("{steward recover --join-code-file FILE}; if it is lost: {steward recover --new-code}"))
	}
	const prompt = `Join code of steward setup, or another master's new one ("lost" replaces it; input is hidden):`
	for range session.CodeTries {
		var text string
		if text, err = r.person.ask(ctx, term.AskSecret, prompt); err != nil {
			return false, err
		}
		if isLost, err = r.takeJoinCode(text); err == nil {
			return isLost, nil
		}
		r.Note("%v", err)
	}
	return false, err
}

// takeJoinCode keeps the answer to a question for the join code. An error describes a typo.
func (r *run) takeJoinCode(text string) (isLost bool, err error) {
	if text == "lost" {
		return true, nil
	}
	if _, err = setup.ParseJoinCode(text); err == nil {
		r.secrets.joinCode = text
	}
	return false, err
}
