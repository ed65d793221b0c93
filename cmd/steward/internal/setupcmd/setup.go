package setupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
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

// setupRun is one run of `steward setup`.
type setupRun struct {
	*command.Session
	options *setupOptions
	machine setup.Machine
	service setup.Service
	// before is the configuration without flags. The enrollment shares it.
	before  *config.Config
	answers setup.Answers
	typed   typedAnswers
	// identity is the file of a new identity, if one is created.
	identity   []setup.File
	etcd       timeline.Cluster
	lookAtEtcd func(context.Context) (*probe.View, error)
	// unprotected ends the command after its result, whose join code must not be lost.
	unprotected error
	// repo is nil until the directory of a new store is created.
	repo       *repo.Repo
	enrollment setup.Enrollment
	result     setupResult
	// masters are those of the roster that have published their settings.
	masters           []repo.MasterSettings
	isNewInstallation bool
}

// setupResult is the answer of `steward setup`.
type setupResult struct {
	Changed bool           `json:"changed"`
	DryRun  bool           `json:"dry_run,omitempty"`
	Files   []setup.Change `json:"files,omitempty"`
	Store   string         `json:"store,omitempty"`
	Cluster string         `json:"cluster,omitempty"`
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
	// Secondaries are the further etcds of this master.
	Secondaries []secondaryResult `json:"secondaries,omitempty"`
	// LeftOut are those that get no backups from it.
	LeftOut []leftOutEtcd `json:"etcds_left_out,omitempty"`
	// Lacking has the files of a new master that got no URLs.
	Lacking setup.Lacking `json:"urls_missing,omitzero"`

	confirmation object.Confirmation // of Backup

	hosts setup.Hosts // Masters, sorted
	// leavesOut says that the card names files which no backup has.
	leavesOut bool
}

func (u *setupRun) setUpMaster(ctx context.Context) error {
	for _, step := range []func(context.Context) error{
		u.shareProxy, u.readConfig, u.findEtcd, u.warnOfLayout, u.askName, u.reachStore,
		u.keepHardened, u.agreeOnRoster, u.findSecondaries, u.joinRetention, u.readMasters,
		u.chooseCAKeys, u.offerHealing,
	} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	if err := checkPlugins(u.machine, u.enrollment.Roster.Settings.Recipients); err != nil {
		return err
	}
	if u.options.pin {
		if err := u.pinMasters(ctx); err != nil {
			return err
		}
	}
	return u.changeMachine(ctx)
}

// changeMachine shows what differs from the answers, asks, changes it, and proves that backups work.
func (u *setupRun) changeMachine(ctx context.Context) error {
	current, err := u.machine.Config()
	if err != nil {
		return err
	}
	files, err := setup.Files(u.answers, current)
	if err != nil {
		return err
	}
	if u.originOf("trust.key_file") == "default" {
		files = append(files, u.machine.EarlierKey(u.Config.UserKeyFile())...)
	}
	files = append(files, u.inheritedURLs(ctx)...)
	// The identity comes first: no configuration names a recipient whose identity is not on disk.
	if u.result.Files, err = u.machine.Compare(append(u.identity, files...)); err != nil {
		return err
	}
	u.result.Changed = len(u.result.Files) > 0 || u.enrollment.ChangesRoster() ||
		u.service != setup.Service{Enabled: true, Active: true}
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
	ending := u.printInPipe
	if term.IsTerminal(u.Stdout) {
		ending = u.printOnTerminal
	}
	u.result.Lacking = u.lackingURLs()
	err = u.Answer(u.result, ending)
	_ = u.PrintTo(u.Stderr, func(p *term.Page) { u.result.Lacking.PrintItem(p, command.Hostname()) })
	return cmp.Or(err, u.unprotected, u.result.unprovenSecondary())
}

// applyChanges writes no file until the store has passed its test.
func (u *setupRun) applyChanges(ctx context.Context) error {
	var dirs, files []setup.Change
	for _, c := range u.result.Files {
		if c.Mode.IsDir() {
			dirs = append(dirs, c)
		} else {
			files = append(files, c)
		}
	}
	if err := setup.MarkPending(ctx, u.before.Trust.RosterKey); err != nil {
		return err
	}
	if err := u.machine.Apply(dirs); err != nil {
		return err
	}
	if err := u.testStore(ctx); err != nil {
		if !u.service.Pending {
			_ = setup.ClearPending() // no file has changed; a mark that stays only costs a restart
		}
		return err
	}
	if err := setup.StopWatcher(ctx); err != nil {
		return err
	}
	if name, _ := filepath.Abs(u.options.newIdentity); u.Given(&u.options.newIdentity) {
		if err := setup.NoteIdentity(u.StateDir(), name); err != nil {
			return err
		}
	}
	if err := u.machine.Apply(files); err != nil {
		return err
	}
	if u.identity != nil {
		u.Note("created the identity %s", u.identity[0].Path)
	}
	if err := setup.ForgetURLs(u.StateDir()); err != nil {
		return err
	}
	return setup.StartDaemon(ctx)
}

func (u *setupRun) previewChanges(last string) error {
	return u.Preview(func(p *term.Page) {
		p.Line("")
		for _, c := range u.result.Files {
			if c.Action == setup.SetAside {
				p.Line("rename %s to %s", c.Path, c.Kept)
				continue
			}
			if p.Wide || u.result.DryRun || c.Action == setup.Repair {
				p.Line("%s %s (%s:%s %04o)", c.Action, c.Path, c.Owner, c.Group, c.Mode.Perm())
			} else {
				p.Line("%s %s", c.Action, c.Path)
			}
			if c.Kept != "" {
				p.Line("  keeping the old one as %s", c.Kept)
			}
			switch {
			case c.Secret || c.Action == setup.Repair || !p.Wide && !u.result.DryRun:
			case c.Mode.Type() == fs.ModeSymlink:
				p.Line("    -> %s", c.Content)
			case strings.HasSuffix(c.Path, ".pem"):
				p.Line("    a copy of %s", u.Config.S3.CAFile)
			default:
				for line := range strings.Lines(string(c.Content)) {
					p.Verbatim("    " + line)
				}
			}
		}
		if u.options.pin { // the person must compare these keys with the masters'
			p.Line("pin these keys in trust.hosts:")
			for _, pin := range u.answers.Hosts {
				p.Line("  - %s", pin)
			}
		}
		if heal := u.answers.Heal; heal != nil && *heal != u.before.Clusters[0].Heal.Enabled {
			p.Line("%s", healingChange(*heal))
		}
		if u.enrollment.ReplacesCode() {
			p.Caution("replace the join code: the other masters and any janitor must join again")
			p.Line("  earlier recovery cards become outdated: keep the new one")
		}
		if u.enrollment.ChangesRoster() {
			p.Line("list this master's signing key in the store's roster")
		}
		p.Line("%s", last)
		if len(u.result.Files) > 0 && !u.options.undo && !p.Wide && !u.result.DryRun && !u.Flags.Yes {
			p.Line("To see what the files will contain, add --dry-run.")
		}
	})
}

func (r setupResult) printDryRun(p *term.Page) {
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
	if err := setup.StopDaemon(ctx); err != nil {
		return err
	}
	err := errors.Join(u.machine.Apply(u.result.Files), setup.ReloadUnits(ctx), setup.ClearPending())
	if err != nil {
		return fmt.Errorf("stewardd is stopped: %w", err)
	}
	return u.Answer(u.result, func(p *term.Page) {
		p.Line("stewardd is stopped and disabled; %s renamed",
			term.Counted(len(u.result.Files), "file", "files"))
		p.Line("Backups, identities and this master's signing key are unchanged.")
	})
}
