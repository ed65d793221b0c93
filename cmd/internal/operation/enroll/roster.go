package enroll

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"filippo.io/age"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/envelope"
	"etcd-steward/backup/repo"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/rootdir"
	"etcd-steward/internal/term"
)

// agreeOnRoster decides who can read backups, and whether the roster must change.
func (u *setupRun) agreeOnRoster(ctx context.Context) error {
	e := &u.enrollment
	if !u.options.Join {
		err := e.Lead(ctx, u.repo, setup.LeadOptions{
			NewCode: u.options.NewCode, PendingKey: u.service.RosterKey, JoinCommand: u.joinCommand(),
			Settings: u.chooseSettings,
		})
		u.answers.RosterKey = e.RosterKey
		return err
	}
	code, err := u.readJoinCode(ctx)
	if err != nil {
		return err
	}
	err = e.Join(ctx, u.repo, code)
	u.answers.Shared, u.answers.RosterKey = &e.Roster.Settings, e.RosterKey
	return err
}

func (u *setupRun) readJoinCode(ctx context.Context) (code setup.JoinCode, err error) {
	if u.options.JoinCode != nil {
		return *u.options.JoinCode, nil
	}
	if !u.Interactive() {
		return code, fail.New(fail.Usage, errors.New("no join code: stdin is not a terminal"), "add --code-file FILE")
	}
	const prompt = "Join code (printed on the first master; input is hidden):"
	err = u.askUntilValid(ctx, term.AskSecret, prompt, func(text string) (err error) {
		code, err = setup.ParseJoinCode(text)
		return err
	})
	return code, err
}

// pinMasters adds the masters of the roster to trust.hosts.
func (u *setupRun) pinMasters(ctx context.Context) (err error) {
	u.answers.Hosts, err = u.enrollment.Pins(ctx, u.repo)
	u.warnOfPins()
	return err
}

func (u *setupRun) warnOfPins() {
	if len(u.answers.Hosts) > len(u.before.Trust.Hosts) {
		u.Warn("--pin ignores the backups of masters that have not joined, and the verifications " +
			"and drills of machines that are not in trust.verifiers (docs/start/hardening.md)")
	}
}

// joinCommand returns the command for the other masters. It has what they need to reach the store.
func (u *setupRun) joinCommand() hint.Text {
	var words []string
	a, ca := u.answers, u.Config.S3.CAFile
	if abs, err := filepath.Abs(ca); ca != "" && err == nil {
		ca = abs
	}
	for _, f := range [][2]string{
		{"--store", a.Store},
		{"--s3-endpoint", a.Endpoint},
		{"--s3-region", a.Region},
		{"--s3-ca-file", ca},
		{"--s3-sse", a.SSE},
		{"--s3-kms-key", a.KMSKey},
		{"--etcd", u.Value(session.Etcd)},
	} {
		if f[1] != "" {
			words = append(words, f[0], f[1])
		}
	}
	if s3 := u.Config.S3; s3.PathStyle != (s3.Endpoint != "") {
		words = append(words, fmt.Sprint("--s3-path-style=", s3.PathStyle))
	}
	words = append(words, u.azureJoinFlags()...)
	if a.Cluster != config.DefaultCluster {
		words = append(words, "--cluster", a.Cluster)
	}
	if a.CAKeys != nil {
		words = append(words, fmt.Sprint("--ca-keys=", *a.CAKeys))
	}
	if a.Heal != nil && *a.Heal {
		words = append(words, "--heal")
	}
	return hint.F("{steward setup --join %s}", words).Elsewhere()
}

// checkPlugins checks that both the daemon and this command can encrypt to recipients that need a plugin.
func checkPlugins(m setup.Machine, recipients []string) error {
	all, err := envelope.ParseRecipients(recipients)
	for _, r := range all {
		plugin, ok := r.(interface{ Name() string })
		if !ok {
			continue
		}
		if err := m.CheckPlugin(plugin.Name()); err != nil {
			return err
		}
		if _, err := age.Encrypt(io.Discard, r); err != nil {
			return fail.New(fail.Usage, err, "check the recipient, and that its plugin is in root's PATH")
		}
	}
	return err
}

// chooseSettings returns the settings that the other masters will share.
func (u *setupRun) chooseSettings(ctx context.Context) (s coord.RosterSettings, err error) {
	s.LockMode, s.LockDays = u.Config.S3.ObjectLock.Mode, u.Config.S3.ObjectLock.Days
	s.Recipients, err = u.chooseRecipients(ctx)
	if u.Config.Encryption.RecipientsFile == "" || u.isPassed("encryption.recipients") {
		u.answers.Shared = &s
	}
	return s, err
}

// chooseRecipients takes them from flags, the configuration, a new identity or a person.
func (u *setupRun) chooseRecipients(ctx context.Context) (keys []string, err error) {
	switch e := u.Config.Encryption; {
	case u.isPassed("encryption.recipients"):
		return e.Recipients, nil
	case len(e.Recipients) > 0 || e.RecipientsFile != "":
		all, err := u.Config.Recipients()
		for _, r := range all {
			keys = append(keys, fmt.Sprint(r))
		}
		return keys, err
	case u.options.NewIdentity != "":
		return u.newIdentity(u.options.NewIdentity)
	case e.None:
		return nil, nil
	case !u.Interactive():
		return nil, fail.New(fail.Usage, errors.New("no encryption recipients configured"),
			"add --recipient age1..., --new-identity FILE or --no-encryption")
	}
	err = u.askUntilValid(ctx, term.Ask, "Public keys that can read backups (age1...; empty: create an identity):",
		func(text string) (err error) {
			if keys = strings.Fields(strings.ReplaceAll(text, ",", " ")); len(keys) == 0 {
				keys, err = u.newIdentity(setup.DefaultIdentity)
			} else {
				_, err = envelope.ParseRecipients(keys)
			}
			return err
		})
	return keys, err
}

// newIdentity plans the file of a new identity, and returns its public keys. An existing one is used, never
// replaced.
func (u *setupRun) newIdentity(name string) (keys []string, err error) {
	if name, err = filepath.Abs(name); err != nil {
		return nil, err
	}
	ids, err := envelope.LoadIdentities(name)
	if err == nil { // whoever has put the file there could read every backup
		if _, err := rootdir.TrustedFile(name); err != nil {
			return nil, fail.Refused(fmt.Errorf("identity %s exists, and may be another user's: %w", name, err),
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
	for _, id := range ids {
		key := session.PublicKeyOf(id)
		if key == "" { // no recipients would mean no encryption
			return nil, u.Usage("the public key of %s is unknown: pass it with --recipient", name)
		}
		keys = append(keys, key)
	}
	return keys, err
}

// identityLeft returns the file of a new identity if it is still on this master, and opens new backups.
func identityLeft(dir string, recipients []string) string {
	for _, f := range setup.IdentitiesLeft(dir) {
		if envelope.HoldsRecipient(recipients, f.Identities) {
			return f.Path
		}
	}
	return ""
}

// readMasters finds out what the masters so far have chosen, before a successor's daemon replaces the
// document of its namesake.
func (u *setupRun) readMasters(ctx context.Context) (err error) {
	u.isNewInstallation = !u.options.Join && !u.service.Enabled && !u.service.Active &&
		u.before.Trust.RosterKey == ""
	if u.repo == nil {
		return nil
	}
	if u.isNewInstallation {
		isUsed, err := setup.HasMasters(ctx, u.repo)
		if u.isNewInstallation = !isUsed; err != nil {
			return err
		}
	}
	u.masters, err = repo.SettingsOfRoster(ctx, u.repo, u.enrollment.Roster.Hosts)
	return err
}

// lackingURLs returns what a new master of a cluster lacks, unless the other masters are known to lack it
// too. `steward recover` has a checklist of its own.
func (u *setupRun) lackingURLs() setup.Lacking {
	if u.service.Enabled && !u.service.Pending || u.isNewInstallation || u.options.IsRecovery {
		return setup.Lacking{}
	}
	l := u.machine.LackingURLs(u.Config)
	isKnown := len(u.masters) > 0
	if isKnown && !slices.ContainsFunc(u.masters, func(m repo.MasterSettings) bool { return m.Notifies }) {
		l.Notify = ""
	}
	if isKnown && !slices.ContainsFunc(u.masters, func(m repo.MasterSettings) bool { return m.Pings }) {
		l.Ping = ""
	}
	return l
}

// inheritedURLs returns the files with the URLs of the master that this one succeeds. A machine with a card
// and without a kit gets them if the identity is at hand.
func (u *setupRun) inheritedURLs(ctx context.Context) []setup.File {
	urls, hasKit := setup.KeptURLs(u.StateDir(), u.repo)
	if !hasKit && !u.service.Enabled && u.before.Trust.RosterKey != "" && !u.options.IsRecovery {
		var err error
		if urls, err = session.FindURLs(ctx, u.Silent(), session.Hostname()); err != nil {
			u.Warn("the notification and ping URLs were not restored: %v", err)
		}
	}
	return u.machine.URLFiles(u.before, urls)
}
