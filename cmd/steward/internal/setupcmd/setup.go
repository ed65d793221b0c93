package setupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/roster"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/provision"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/backup/lineage"
	"etcd-steward/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
)

func SetupCommand() *cli.Command {
	return &cli.Command{
		Name:  "setup",
		Usage: "configure stewardd on this master, start it, and wait for the first proven backup",
		Description: `Run it as root. It finds etcd, asks for the store and for who can read backups, and shows every file before it writes it. Then it prints the
command and the code for the other masters, and the recovery card. Run it again to change or repair; every answer is also a flag. docs/start/install.md has the details.

   steward setup
   steward setup --store s3://backups/prod --recipient age1... --yes
   steward setup --join --store s3://backups/prod
   steward setup --pin
   steward setup --card
   steward setup --undo`,
		Flags: []cli.Flag{
			command.BoolFlag("join", "take the settings of the first master, authenticated by its join code"),
			command.TextFlag("code-file", "`FILE` with the join code, - for standard input (default: asked)"),
			command.BoolFlag("new-code", "replace the join code, if it is lost or was disclosed"),
			command.BoolFlag("pin", "pin the masters that have joined, and ignore what other keys have signed"),
			command.TextFlag("new-identity", "create an age identity in `FILE`, unless recipients are configured"),
			command.TextFlag("s3-keys-file",
				"`FILE` with the S3 access key ID and the secret key on two lines, - for standard input"),
			command.BoolFlag("ca-keys", "include the CA keys in the encrypted node kit; --ca-keys=false declines"),
			command.BoolFlag("card", "only print the recovery card, which prepares an empty machine for a restore"),
			command.BoolFlag("undo", "stop stewardd and set its configuration aside; backups stay"),
			janitorFlag(), command.DryRunFlag(),
		},
		Action: command.Action(runSetup),
	}
}

// setupRun is one run of `steward setup`.
type setupRun struct {
	*command.Session
	machine provision.Machine
	service provision.Service
	// before is the configuration without flags.
	before  *config.Config
	answers provision.Answers
	// identity is the file of a new identity, if one is created.
	identity   []provision.File
	etcd       lineage.Cluster
	lookAtEtcd func(context.Context) (*probe.View, error)
	// unprotected ends the command after its result, whose join code must not be lost.
	unprotected error
	// repo is nil until the directory of a new store is created.
	repo *repo.Repo
	// code is set if the roster changes: it is the typed one with --join, otherwise a new one.
	code *provision.Code
	// roster has the settings that apply, and the masters that are known so far.
	roster roster.Roster
	result SetupResult
}

// SetupResult is the answer of `steward setup`.
type SetupResult struct {
	Changed bool               `json:"changed"`
	DryRun  bool               `json:"dry_run,omitempty"`
	Files   []provision.Change `json:"files,omitempty"`
	Store   string             `json:"store,omitempty"`
	Cluster string             `json:"cluster,omitempty"`
	// Backup is the newest one, and Revision its revision.
	Backup     object.SnapshotID `json:"backup,omitempty"`
	Revision   object.Revision   `json:"revision,omitempty"`
	Recipients []string          `json:"recipients,omitempty"`
	Identity   string            `json:"identity_file,omitempty"`
	Masters    []trust.Pin       `json:"masters,omitempty"`
	Pinned     bool              `json:"pinned,omitempty"`
	Join       string            `json:"join_command,omitempty"`
	Code       string            `json:"join_code,omitempty"` // only when it is new
	Card       string            `json:"recovery_card,omitempty"`
	Retention  retentionResult   `json:"retention,omitzero"`
}

func runSetup(ctx context.Context, c *command.Call) (err error) {
	if err := checkSetupFlags(c); err != nil {
		return err
	}
	if os.Geteuid() != 0 {
		return fail.New(fail.Usage, errors.New("setup needs root"),
			"run it with sudo; or take backups without root, beginning with: steward identity new")
	}
	if c.Bool("card") {
		return showCard(ctx, c)
	}
	u := &setupRun{Session: &command.Session{Call: c}, machine: provision.Machine{Root: "/", Now: time.Now()}}
	u.result.DryRun = c.Bool("dry-run")
	if u.service, err = provision.InspectService(ctx); err != nil {
		return err
	}
	if c.Bool("undo") {
		return u.undoSetup(ctx)
	}
	if c.Bool("janitor") {
		return u.setUpJanitor(ctx)
	}
	for _, step := range []func(context.Context) error{
		u.readConfig, u.findEtcd, u.askStore, u.findKeys, u.readRepository, u.agreeOnRoster, u.chooseCAKeys,
	} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	if err := checkPlugins(u.machine, u.roster.Settings.Recipients); err != nil {
		return err
	}
	if c.Bool("pin") {
		if err := pinMasters(ctx, u); err != nil {
			return err
		}
	}
	return u.changeMachine(ctx)
}

func checkSetupFlags(c *command.Call) error {
	card := []string{"card", "undo", "join", "pin", "new-code", "new-identity", "s3-keys-file", "ca-keys", "trust"}
	for _, s := range command.Settings { // the card describes the daemon's configuration
		card = append(card, s.Flag)
	}
	for _, rule := range [][]string{
		card,
		{"janitor", "card", "ca-keys", "undo"},
		{"undo", "ca-keys", "join", "new-code", "new-identity", "s3-keys-file", "recipient", "no-encryption"},
		{"join", "new-code", "new-identity", "recipient", "no-encryption"},
		{"pin", "undo", "join", "new-code"},
		{"new-identity", "recipient", "no-encryption"},
		{"s3-keys-file", "s3-profile"},
	} {
		if i := slices.IndexFunc(rule[1:], c.IsSet); c.IsSet(rule[0]) && i >= 0 {
			return c.Usage("--%s cannot be combined with --%s", rule[0], rule[i+1])
		}
	}
	switch path := c.FlagOrEnv("config", "STEWARD_CONFIG"); {
	case c.IsSet("signing-key-file"):
		return c.Usage("stewardd would not use --signing-key-file: set trust.key_file in %s",
			config.DefaultPath)
	case c.IsSet("code-file") && !c.Bool("join"):
		return c.Usage("--code-file requires --join")
	case c.String("code-file") == "-" && c.String("s3-keys-file") == "-":
		return c.Usage("--code-file and --s3-keys-file cannot both read standard input")
	case path != "" && path != config.DefaultPath:
		return c.Usage("setup writes only %s, which stewardd.service reads, not %s", config.DefaultPath, path)
	}
	return nil
}

// changeMachine shows what differs from the answers, asks, changes it, and proves that backups work.
func (u *setupRun) changeMachine(ctx context.Context) error {
	current, err := u.machine.Config()
	if err != nil {
		return err
	}
	files, err := provision.Files(u.answers, current)
	if err != nil {
		return err
	}
	if u.originOf("trust.key_file") == "default" {
		files = append(files, u.machine.EarlierKey(u.Config.UserKeyFile())...)
	}
	// The identity comes first: no configuration names a recipient whose identity is not on disk.
	if u.result.Files, err = u.machine.Compare(append(u.identity, files...)); err != nil {
		return err
	}
	u.result.Changed = len(u.result.Files) > 0 || u.code != nil ||
		u.service != provision.Service{Enabled: true, Active: true}
	if u.result.Changed {
		if err := u.previewChanges("enable and restart stewardd"); err != nil {
			return err
		}
	}
	if u.result.DryRun {
		return u.Answer(u.result, u.result.printDryRun)
	}
	if u.result.Changed {
		if err := u.Confirm(ctx, "Proceed?"); err != nil {
			return err
		}
		err = u.applyChanges(ctx)
	}
	if err == nil {
		err = u.proveBackups(ctx)
	}
	if err != nil && ctx.Err() != nil && u.result.Changed {
		u.Note("setup is unfinished: run the same command again")
	}
	if err != nil {
		return err
	}
	return cmp.Or(u.Answer(u.result, u.printProtection), u.unprotected)
}

// applyChanges writes no file until the store has passed its test.
func (u *setupRun) applyChanges(ctx context.Context) error {
	var dirs, files []provision.Change
	for _, c := range u.result.Files {
		if c.Mode.IsDir() {
			dirs = append(dirs, c)
		} else {
			files = append(files, c)
		}
	}
	if err := provision.Begin(ctx, u.before.Trust.RosterKey); err != nil {
		return err
	}
	if err := u.machine.Apply(dirs); err != nil {
		return err
	}
	if err := u.testStore(ctx); err != nil {
		if !u.service.Pending {
			_ = provision.Finish() // no file has changed; a mark that stays only costs a restart
		}
		return err
	}
	if err := provision.StopWatcher(ctx); err != nil {
		return err
	}
	if err := u.machine.Apply(files); err != nil {
		return err
	}
	if u.identity != nil {
		u.Note("created the identity %s", u.identity[0].Path)
	}
	return provision.Start(ctx)
}

func (u *setupRun) previewChanges(last string) error {
	return u.Preview(func(p *term.Page) {
		p.Line("")
		for _, c := range u.result.Files {
			if c.Action == provision.SetAside {
				p.Line("rename %s to %s", c.Path, c.Kept)
				continue
			}
			p.Line("%s %s (%s:%s %04o)", c.Action, c.Path, c.Owner, c.Group, c.Mode.Perm())
			if c.Kept != "" {
				p.Line("  keeping the old one as %s", c.Kept)
			}
			switch {
			case c.Secret || c.Action == provision.Repair:
			case c.Mode.Type() == fs.ModeSymlink:
				p.Line("    -> %s", c.Content)
			case strings.HasSuffix(c.Path, ".pem"):
				p.Line("    a copy of %s", u.Config.S3.CAFile)
			default:
				for line := range strings.Lines(string(c.Content)) {
					p.Line("    %s", strings.TrimRight(line, "\n"))
				}
			}
		}
		if u.code != nil && !u.Bool("join") && len(u.roster.Hosts) > 0 {
			p.Line("replace the join code: the other masters must join again")
			p.Line("  earlier recovery cards become outdated: keep the new one")
		}
		if u.code != nil {
			p.Line("list this master's signing key in the store's roster")
		}
		p.Line("%s", last)
	})
}

func (r SetupResult) printDryRun(p *term.Page) {
	if r.Changed {
		p.Line("dry run: nothing was changed")
	} else {
		p.Line("unchanged")
	}
}

// undoSetup reads no configuration, so it also works with an invalid one.
func (u *setupRun) undoSetup(ctx context.Context) error {
	u.result.Files = u.machine.Undo()
	u.result.Changed = len(u.result.Files) > 0 || u.service.Enabled || u.service.Active
	if u.result.Changed {
		if err := u.previewChanges("stop and disable stewardd"); err != nil {
			return err
		}
	}
	if u.result.DryRun || !u.result.Changed {
		return u.Answer(u.result, u.result.printDryRun)
	}
	if err := u.Confirm(ctx, "Stop taking backups on this master?"); err != nil {
		return err
	}
	if err := provision.Stop(ctx); err != nil {
		return err
	}
	if err := errors.Join(u.machine.Apply(u.result.Files), provision.Reload(ctx), provision.Finish()); err != nil {
		return fmt.Errorf("stewardd is stopped: %w", err)
	}
	return u.Answer(u.result, func(p *term.Page) {
		p.Line("stewardd is stopped and disabled; %s renamed",
			term.Counted(len(u.result.Files), "file", "files"))
		p.Line("Backups, identities and this master's signing key are unchanged.")
	})
}
