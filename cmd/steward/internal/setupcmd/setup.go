package setupcmd

import (
	"context"
	"errors"
	"os"
	"time"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

type setupOptions struct {
	join, newCode, pin, caKeys bool
	card, undo, janitor, heal  bool
	codeFile, keysFile         string
	newIdentity, cardFile      string
	secondaries                []string
}

// Setup returns `steward setup`.
func Setup() *command.Spec {
	o := new(setupOptions)
	return &command.Spec{
		Name:    "setup",
		Summary: "start scheduled backups on this master, and prove the first one",
		Help: `Run it as root. It finds etcd, asks for the store and for who can read backups,
and names every file before it writes it. Run it again to change or repair.`,
		Details: `It prints the recovery card, which prepares an empty machine for a restore, and
the command and the code for the other masters. Every answer is also a flag. Without
--code-file, --join asks for the code.

--cluster names the cluster in the store and in metrics; the default is main.
--new-identity has no effect if recipients are configured. After --pin, objects that other keys have
signed are ignored. docs/start/install.md has the details.`,
		Examples: []string{
			"steward setup",
			"steward setup --store s3://backups --cluster shop --recipient age1... --yes",
			"steward setup --join --store s3://backups/prod",
		},
		Flags: []*command.Flag{
			command.Bool(&o.join, "join", "take the first master's settings, with its join code"),
			command.String(&o.codeFile, "code-file", "`FILE` with the join code, - for standard input"),
			command.Bool(&o.newCode, "new-code", "replace the join code, if it is lost or was disclosed"),
			command.Bool(&o.pin, "pin", "trust only the masters that have joined"),
			command.String(&o.newIdentity, "new-identity", "create an age identity in `FILE`"),
			command.String(&o.keysFile, "s3-keys-file",
				"`FILE` with the S3 key ID and secret on two lines, as CSV or as JSON; - for standard input"),
			command.Bool(&o.caKeys, "ca-keys",
				"include the CA keys in the encrypted node kit, as a new installation does; --ca-keys=false declines"),
			command.Bool(&o.heal, "heal", "let this master rejoin by itself if it loses its data"),
			command.Bool(&o.card, "card", "only print the recovery card"),
			command.Rare(command.String(&o.cardFile, "from-card", "only write the settings of the recovery card in `FILE`"))[0],
			command.Bool(&o.undo, "undo", "stop stewardd, set its configuration aside; backups stay"),
			command.Bool(&o.janitor, "janitor", "with --join: verify and prune here, which needs no etcd"),
			command.List(&o.secondaries, "secondary", "with --janitor: also for the masters' further etcd `NAME`"),
		},
		Uses:      command.Changing | command.Azure | command.DryRun,
		Verbatim:  true, // it would make a flag of another run permanent
		Changes:   command.ChangesSystem,
		OnlyShows: func(*command.Call) bool { return o.card },
		Configure: func(_ *command.Call, c *config.Options) { c.Rewrites = true },
		RunBare:   o.run,
	}
}

func (o *setupOptions) run(ctx context.Context, c *command.Call) (err error) {
	if err := o.checkFlags(c); err != nil {
		return err
	}
	if os.Geteuid() != 0 {
		return fail.New(fail.Usage, errors.New("setup needs root"),
			hint.F("run it with sudo; or take backups without root, beginning with: {steward identity new}"))
	}
	if o.card {
		return showCard(ctx, c)
	}
	if c.Given(&o.cardFile) {
		return applyCard(ctx, c, o.cardFile)
	}
	u := &setupRun{
		Session: &command.Session{Call: c}, options: o,
		machine: setup.Machine{Root: "/", Now: time.Now()}, result: setupResult{DryRun: c.Flags.DryRun},
	}
	switch u.service, err = setup.InspectService(ctx); {
	case err != nil:
		return err
	case o.undo:
		return u.undoSetup(ctx)
	case o.janitor, u.pinsJanitor():
		return u.setUpJanitor(ctx)
	}
	return u.setUpMaster(ctx)
}

func (o *setupOptions) checkFlags(c *command.Call) error {
	f := c.Flags
	// The first flag of a rule excludes the others. The card describes the daemon's configuration, so no
	// flag may change that.
	for _, rule := range [][]command.Variable{
		append([]command.Variable{
			&o.card, &o.undo, &o.join, &o.pin, &o.newCode, &o.newIdentity, &o.keysFile, &o.caKeys, &f.Trust,
		}, f.Settings()...),
		append([]command.Variable{
			&o.cardFile, &o.card, &o.undo, &o.join, &o.pin, &o.newCode, &o.newIdentity, &o.keysFile,
			&o.caKeys, &f.Trust,
		}, f.Settings()...),
		{&o.janitor, &o.cardFile, &o.card, &o.caKeys, &o.undo},
		{&o.undo, &o.caKeys, &o.join, &o.newCode, &o.newIdentity, &o.keysFile},
		{&o.undo, &f.Recipients, &f.NoEncryption},
		{&o.join, &o.newCode, &o.newIdentity, &f.Recipients, &f.NoEncryption},
		{&o.pin, &o.undo, &o.newCode},
		{&o.newIdentity, &f.Recipients, &f.NoEncryption},
		{&o.keysFile, &f.S3Profile},
		{&o.heal, &o.card, &o.cardFile, &o.undo, &o.janitor},
	} {
		for _, other := range rule[1:] {
			if c.Given(rule[0]) && c.Given(other) {
				return c.Usage("%s cannot be combined with %s", c.FlagName(rule[0]), c.FlagName(other))
			}
		}
	}
	switch path := c.GivenOrEnv(&f.Config); {
	case c.Given(&f.SigningKeyFile):
		return c.Usage("stewardd would not use --signing-key-file: set trust.key_file in %s", config.DefaultPath)
	case f.S3OldestVersions:
		return c.Usage("stewardd would not use --s3-oldest-versions")
	case o.janitor && !o.join:
		return c.Usage("--janitor requires --join")
	case c.Given(&o.pin) && c.Given(&o.join) && !o.janitor:
		return c.Usage("--pin cannot be combined with --join")
	case c.Given(&o.secondaries) && !o.janitor:
		return c.Usage("--secondary requires --janitor: a master finds its etcds itself")
	case c.Given(&o.codeFile) && !o.join:
		return c.Usage("--code-file requires --join")
	case o.codeFile == "-" && o.keysFile == "-":
		return c.Usage("--code-file and --s3-keys-file cannot both read standard input")
	case path != "" && path != config.DefaultPath:
		return c.Usage("setup writes only %s, which stewardd.service reads, not %s", config.DefaultPath, path)
	}
	return nil
}
