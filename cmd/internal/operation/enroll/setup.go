package enroll

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/restore/cluster"
)

// Operation is that of [SetUp], [Undo], [Card] and [ApplyCard].
var Operation = session.Operation{
	Command: "setup", Changes: session.ChangesSystem, IsBare: true,
	Configure: func(_ *session.Session, c *config.Options) { c.Rewrites = true },
}

// Options are the answers that are no setting of the session.
type Options struct {
	// Join takes the first master's settings. If JoinCode is nil, a person is asked for it.
	Join     bool
	JoinCode *setup.JoinCode
	// NewCode replaces the join code. Pin trusts only the masters that have joined.
	NewCode, Pin bool
	// CAKeys and Heal are nil to leave the choice as it is.
	CAKeys, Heal *bool
	// Keys are for the daemon.
	Keys config.S3Keys
	// NewIdentity is a file to create.
	NewIdentity string
	// Janitor makes this machine verify and prune, also for the masters' further etcds in Secondaries.
	Janitor     bool
	Secondaries []string
	// IsRecovery says that the S3 keys in the environment may be able to read backups, and are not for the
	// daemon. A recovery also fetches the URLs of a new master itself.
	IsRecovery bool
}

// SetUp starts scheduled backups on this machine, and answers with the result. It can return that with an
// error: a new join code must not be lost.
func SetUp(ctx context.Context, s *session.Session, o Options) (Result, error) {
	u, err := begin(ctx, s, o)
	switch {
	case err != nil:
	case o.Janitor, u.pinsJanitor():
		err = u.setUpJanitor(ctx)
	default:
		err = u.setUpMaster(ctx)
	}
	return u.result, err
}

func begin(ctx context.Context, s *session.Session, o Options) (u *setupRun, err error) {
	u = &setupRun{
		Session: s, options: o, machine: setup.Machine{Root: "/", Now: time.Now()},
		result: Result{DryRun: s.Flags.DryRun},
	}
	u.service, err = setup.InspectService(ctx)
	return u, err
}

// setupRun is one run of [SetUp].
type setupRun struct {
	*session.Session
	options Options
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
	result     Result
	// masters are those of the roster that have published their settings.
	masters                   []repo.MasterSettings
	isNewInstallation, isUndo bool
}

// Result is the answer of `steward setup`.
type Result struct {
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
	if u.options.Pin {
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
	_ = u.PrintTo(u.Stderr, func(p *term.Page) { u.result.Lacking.PrintItem(p, session.Hostname()) })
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
	if name, _ := filepath.Abs(u.options.NewIdentity); u.options.NewIdentity != "" {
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
		if u.options.Pin { // the person must compare these keys with the masters'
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
		if len(u.result.Files) > 0 && !u.isUndo && !p.Wide && !u.result.DryRun && !u.Flags.Yes {
			p.Line("To see what the files will contain, add --dry-run.")
		}
	})
}

func (r Result) printDryRun(p *term.Page) {
	if r.Changed {
		p.Line("dry run: nothing was changed")
	} else {
		p.Line("unchanged")
	}
}

// Undo stops stewardd, and sets its configuration aside. It does not read that, so it also works with an
// invalid one.
func Undo(ctx context.Context, s *session.Session) error {
	u, err := begin(ctx, s, Options{})
	if err != nil {
		return err
	}
	u.isUndo = true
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
	err = errors.Join(u.machine.Apply(u.result.Files), setup.ReloadUnits(ctx), setup.ClearPending())
	if err != nil {
		return fmt.Errorf("stewardd is stopped: %w", err)
	}
	return u.Answer(u.result, func(p *term.Page) {
		p.Line("stewardd is stopped and disabled; %s renamed",
			term.Counted(len(u.result.Files), "file", "files"))
		p.Line("Backups, identities and this master's signing key are unchanged.")
	})
}

// offerHealing asks no question, so that scripts which answer those of earlier releases keep working.
func (u *setupRun) offerHealing(context.Context) error {
	cl := &u.before.Clusters[0]
	switch owner := u.Machine().Owner; {
	case owner != nil && u.options.Heal != nil && *u.options.Heal:
		u.Warn("--heal has no effect here: %s manages the members of this etcd", owner.Name)
	case u.options.Heal != nil:
		u.answers.Heal = u.options.Heal
	case cl.HealingChosen():
		u.answers.Heal = &cl.Heal.Enabled
	case owner == nil && u.Interactive() && !u.Flags.Yes:
		u.Note("With three masters, one that loses its data can rejoin by itself: %s", hint.F("{steward setup --heal}"))
	}
	return nil
}

// healingChange is the line of the preview, which does not show the contents of the files.
func healingChange(isOn bool) string {
	if isOn {
		return "turn healing on, which starts steward-heal.service as root"
	}
	return "turn healing off"
}

func (u *setupRun) shareProxy(context.Context) (err error) {
	if u.answers.Proxy, err = u.machine.ShareProxy(); u.answers.Proxy != nil {
		u.Note("using a proxy, here and in the units; to use none, set HTTPS_PROXY and HTTP_PROXY to empty values")
	}
	return err
}

func (u *setupRun) checkShare(context.Context) error {
	dir := store.Directory(u.Config.Store)
	if dir == "" {
		return nil
	}
	if u.machine.LocksLocally(dir) {
		u.Warn("other masters do not see the locks in %s: mount it without nolock, local_lock and nobrl", dir)
	}
	return setup.CheckShare(dir, u.result.DryRun)
}

// warnOfLayout refuses nothing: the backups are of use also for a restore by hand.
func (u *setupRun) warnOfLayout(context.Context) error {
	m := u.Machine()
	for i := range m.Etcds {
		err := cluster.CheckLayout(m, &m.Etcds[i])
		if err != nil {
			u.Warn("a restore would refuse this machine: %v; %s", err, fail.AdviceOf(err))
		}
	}
	return nil
}

// chooseCAKeys decides whether the node kit has the keys of authorities. A new master follows the first
// one. Without a person or a flag, an existing installation's choice stays open.
func (u *setupRun) chooseCAKeys(ctx context.Context) error {
	cl, include := &u.before.Clusters[0], u.options.CAKeys != nil && *u.options.CAKeys
	if owner := u.Machine().Owner; include && owner != nil && owner.Token() == "" && owner.Controller == nil {
		u.Warn("--ca-keys has no effect here: no node kit is stored on %s", owner.Name)
	}
	switch encrypted := len(u.enrollment.Roster.Settings.Recipients) > 0; {
	case include && !encrypted:
		return u.Usage("--ca-keys needs encryption: without recipients, no node kit is stored")
	case u.options.CAKeys != nil:
		u.answers.CAKeys = &include
		return nil
	case encrypted && cl.CAKeysChosen():
		u.answers.CAKeys = &cl.Kit.CAKeys
		return nil
	case !encrypted:
		return nil
	case u.options.Join && u.before.Trust.RosterKey == "" && !u.service.Enabled && len(u.masters) > 0 &&
		u.masters[0].CAKeys != nil:
		u.answers.CAKeys = u.masters[0].CAKeys
		u.Note("as on %s: --ca-keys=%t", u.masters[0].Host, *u.answers.CAKeys)
		return nil
	}
	files, canAsk := checkup.CAKeys(u.Machine()), u.Interactive() && !u.Flags.Yes
	if len(files) == 0 || !canAsk && !u.isNewInstallation {
		return nil
	}
	if !canAsk {
		u.Note("the encrypted node kit includes the CA keys; --ca-keys=false keeps them out")
		u.answers.CAKeys = new(true)
		return nil
	}
	session.NoteCommands(u.Session, "A lost master cannot be fully restored without these CA keys", files...)
	u.Note("With them in the backups, whoever has the identity can issue certificates.")
	return u.askUntilValid(ctx, term.Ask, "Include them in the encrypted node kit (recommended)? [Y/n]",
		func(text string) error {
			switch strings.ToLower(text) {
			case "", "y", "yes":
				include = true
			case "n", "no":
			default:
				return u.Usage("answer y or n")
			}
			u.answers.CAKeys = &include
			return nil
		})
}
