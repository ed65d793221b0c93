package setupcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/operation/enroll"
	"etcd-steward/cmd/internal/recovery/local"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/input"
	"etcd-steward/internal/term"
)

type setupOptions struct {
	enroll.Options
	caKeys, heal, card, undo     bool
	codeFile, keysFile, cardFile string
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
			command.Bool(&o.Join, "join", "take the first master's settings, with its join code"),
			command.String(&o.codeFile, "code-file", "`FILE` with the join code, - for standard input"),
			command.Bool(&o.NewCode, "new-code", "replace the join code, if it is lost or was disclosed"),
			command.Bool(&o.Pin, "pin", "trust only the masters that have joined"),
			command.String(&o.NewIdentity, "new-identity", "create an age identity in `FILE`"),
			command.String(&o.keysFile, "s3-keys-file",
				"`FILE` with the S3 key ID and secret on two lines, as CSV or as JSON; - for standard input"),
			command.Bool(&o.caKeys, "ca-keys",
				"include the CA keys in the encrypted node kit, as a new installation does; --ca-keys=false declines"),
			command.Bool(&o.heal, "heal", "let this master rejoin by itself if it loses its data"),
			command.Bool(&o.card, "card", "only print the recovery card"),
			command.Rare(command.String(&o.cardFile, "from-card", "only write the settings of the recovery card in `FILE`"))[0],
			command.Bool(&o.undo, "undo", "stop stewardd, set its configuration aside; backups stay"),
			command.Bool(&o.Janitor, "janitor", "with --join: verify and prune here, which needs no etcd"),
			command.List(&o.Secondaries, "secondary", "with --janitor: also for the masters' further etcd `NAME`"),
		},
		Uses:      command.Changing | command.Azure | command.DryRun,
		Verbatim:  true, // it would make a flag of another run permanent
		Operation: enroll.Operation.Unless(&o.card),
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
	switch {
	case o.card:
		out, err := enroll.Card(ctx, c.Session)
		if err != nil {
			return err
		}
		return c.Answer(out, func(p *term.Page) { p.Verbatim(out.Card) })
	case o.cardFile != "":
		return applyCard(ctx, c, o.cardFile)
	case o.undo:
		return enroll.Undo(ctx, c.Session)
	}
	if c.Given(&o.caKeys) {
		o.CAKeys = &o.caKeys
	}
	if c.Given(&o.heal) {
		o.Heal = &o.heal
	}
	if err = o.readFiles(ctx, c); err == nil {
		_, err = enroll.SetUp(ctx, c.Session, o.Options)
	}
	return err
}

func (o *setupOptions) readFiles(ctx context.Context, c *command.Call) error {
	if o.keysFile != "" {
		text, err := c.ReadFile(ctx, &o.keysFile, session.MaxCodeText)
		if err != nil {
			return err
		}
		if o.Keys, err = setup.ParseKeys(text); err != nil {
			return c.Usage("--s3-keys-file: %v", err)
		}
	}
	if o.codeFile == "" {
		return nil
	}
	text, err := c.ReadFile(ctx, &o.codeFile, session.MaxCodeText)
	if err != nil {
		return err
	}
	code, err := setup.ParseJoinCode(text)
	o.JoinCode = &code
	return err
}

func (o *setupOptions) checkFlags(c *command.Call) error {
	// The first flag of a rule excludes the others. The card describes the daemon's configuration, so no
	// flag may change that.
	settings := strings.Join(c.Line.Overriding(), " ")
	for _, rule := range []string{
		"card undo join pin new-code new-identity s3-keys-file ca-keys trust " + settings,
		"from-card card undo join pin new-code new-identity s3-keys-file ca-keys trust " + settings,
		"janitor from-card card ca-keys undo",
		"undo ca-keys join new-code new-identity s3-keys-file recipient no-encryption",
		"join new-code new-identity recipient no-encryption",
		"pin undo new-code",
		"new-identity recipient no-encryption",
		"s3-keys-file s3-profile",
		"heal card from-card undo janitor",
	} {
		names := strings.Fields(rule)
		if i := slices.IndexFunc(names[1:], c.Line.Has); c.Line.Has(names[0]) && i >= 0 {
			return c.Usage("--%s cannot be combined with --%s", names[0], names[1+i])
		}
	}
	switch path := c.Value(session.ConfigFile); {
	case c.IsSet(session.SigningKeyFile):
		return c.Usage("stewardd would not use --signing-key-file: set trust.key_file in %s", config.DefaultPath)
	case c.Flags.S3OldestVersions:
		return c.Usage("stewardd would not use --s3-oldest-versions")
	case o.Janitor && !o.Join:
		return c.Usage("--janitor requires --join")
	case c.Given(&o.Pin) && c.Given(&o.Join) && !o.Janitor:
		return c.Usage("--pin cannot be combined with --join")
	case c.Given(&o.Secondaries) && !o.Janitor:
		return c.Usage("--secondary requires --janitor: a master finds its etcds itself")
	case c.Given(&o.codeFile) && !o.Join:
		return c.Usage("--code-file requires --join")
	case o.codeFile == "-" && o.keysFile == "-":
		return c.Usage("--code-file and --s3-keys-file cannot both read standard input")
	case path != "" && path != config.DefaultPath:
		return c.Usage("setup writes only %s, which stewardd.service reads, not %s", config.DefaultPath, path)
	}
	return nil
}

// applyCard is `steward setup --from-card`.
func applyCard(ctx context.Context, c *command.Call, path string) error {
	text, err := input.ReadArgument(ctx, path, c.Stdin, input.MaxFile)
	if err != nil {
		return err
	}
	files, err := setup.ReadCard(text)
	if err != nil {
		return fail.New(fail.Usage, fmt.Errorf("%s: %w", path, err),
			hint.F("a master that is left prints it again: {steward setup --card}"))
	}
	result, err := enroll.ApplyCard(c.Session, files)
	// After `kubeadm join`, nothing else would tell `steward recover` that this master is new.
	isMember := c.Machine().Owner == nil && c.Machine().HasMember()
	if err == nil && result.Changed && !result.DryRun && isMember {
		err = local.NoteCard(c.Session)
	}
	if err != nil {
		return err
	}
	return c.Answer(result, func(p *term.Page) {
		for _, f := range result.Files {
			p.Line("%s %s", f.Action, f.Path)
		}
		if result.DryRun {
			p.Line("dry run: nothing was changed")
			return
		}
		p.Line("next, whether or not other masters still work: %s", hint.F("{steward recover}"))
	})
}
