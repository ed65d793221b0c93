package command

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
	"etcd-steward/restore"
)

// This file serves the commands that have no Spec yet.

// Old puts such a command into a tree.
func Old(c *cli.Command) *Spec {
	s := &Spec{Name: c.Name, Aliases: c.Aliases, Hidden: c.Hidden, Summary: c.Usage, Args: c.ArgsUsage, Usage: c.UsageText, Help: c.Description, old: c}
	for _, below := range c.Subcommands {
		s.Commands = append(s.Commands, Old(below))
	}
	return s
}

type callKey struct{}

func (s *Spec) adapt() {
	if s.old == nil || len(s.Commands) > 0 && len(s.old.Flags) == 0 {
		return
	}
	path := s.Path()
	s.Uses, s.AnyArgs, s.Verbatim = Uses[path], s.path[0] == "keys", path == "setup"
	if path == "config show" {
		s.Uses = Store | Etcd
	}
	s.ChecksCluster = slices.Contains([]string{"plan", "run", "rollback"}, s.Name)
	if s.Hidden {
		s.Args = "[ARGUMENT...]"
	}
	if s.Uses&Asking != 0 || slices.Contains(ChangeUnasked, path) {
		if s.Changes = ChangesSystem; s.path[0] == "backup" {
			s.Changes = ChangesBackups
		}
	}
	if slices.Contains(caretakers, s.fullName()) {
		s.Trust = Caretaker
	}
	s.OnlyShows = func(c *Call) bool { return c.Bool("card") || path == "pause" && !c.IsSet("for") && !c.Bool("end") }
	s.Configure = func(c *Call, o *config.Options) {
		switch {
		case path == "tls init":
			o.Flags = slices.DeleteFunc(o.Flags, func(f config.Flag) bool { return strings.HasPrefix(f.Field, "encryption.") })
		case (path == "restore plan" || path == "restore run") && o.Etcd != "" && !HasMember(c.Machine()):
			o.Etcd = ""
		case path == "tls check" && errors.Is(unix.Access(o.Path, unix.R_OK), fs.ErrPermission):
			o.Path = ""
		}
	}
	s.RunBare = func(ctx context.Context, c *Call) error {
		c.Context.Context, c.App.Writer = context.WithValue(ctx, callKey{}, c), c.Stdout
		return s.old.Action(c.Context)
	}
	for _, o := range s.old.Flags {
		name := o.Names()[0]
		if g := map[string]Groups{"dry-run": DryRun, "spool-dir": Spool, "state-dir": State}[name]; g != 0 {
			s.Uses |= g
			continue
		}
		var set flag.FlagSet
		_ = o.Apply(&set)
		f := newFlag(new(int), set.Lookup(name).Value, name, set.Lookup(name).Usage)
		if _, ok := o.(*cli.BoolFlag); ok {
			f.variable = new(bool)
		}
		f.names, f.mayBeEmpty = o.Names(), slices.Contains(clearable, name) || name == "selector" && s.Uses&Asking == 0
		for _, k := range KeepFlags {
			if k.Flag == name {
				f.field = "cluster.retention." + k.field
			}
		}
		s.Flags = append(s.Flags, f)
	}
}

func Action(f func(context.Context, *Call) error) cli.ActionFunc {
	return func(cc *cli.Context) error { return f(cc.Context, cc.Context.Value(callKey{}).(*Call)) }
}

func Configured(f func(context.Context, *Session) error) cli.ActionFunc {
	return Action(func(ctx context.Context, c *Call) error { return c.InSession(ctx, f) })
}

func (c *Call) String(flag string) string {
	if flag == "etcd" {
		return c.EtcdName()
	}
	return cmp.Or(c.Inferred[flag], c.Context.String(flag))
}

func (c *Call) IsSet(flag string) bool { return c.given[c.spec.Flag(flag)] }

func (c *Call) Set(flag, value string) error { return c.Give(c.spec.Flag(flag).variable, value) }

func (c *Call) Words(flag string) []string {
	if l, ok := c.Generic(flag).(*list); ok {
		return *l.items
	}
	return nil
}

func (c *Call) Point(id, which string) (point.Point, error) {
	o := PointOptions{ID: id, Revision: c.String(which + "-revision"), Time: c.String(which + "-time"), Timeline: c.String("timeline"), Without: c.Words("without-segment"), Chosen: c.ChosenPoint}
	if o.From = which != "to"; o.From {
		o.Timeline = c.String("from-timeline")
	}
	return o.Point(c)
}

func ChooseHistory(ctx context.Context, s *Session, r *repo.Repo, at point.Point) (point.Point, error) {
	return new(PointOptions).ChooseHistory(ctx, s, r, at)
}

func PassedArgs(c *Call, _ []cli.Flag) []string { return c.RepeatAll() }

func StandbyCache(s *Session) string { return (&StandbyOptions{Skip: s.Bool("no-standby")}).Cache(s) }

func StandbyToUse(s *Session) (string, error) {
	return (&StandbyOptions{Use: s.Bool("standby"), Skip: s.Bool("no-standby")}).Dir(s)
}

const Everywhere, AnyStore = general, Store

type setting struct {
	Flag   string
	Groups Groups
}

var Settings = func() (all []setting) {
	for _, f := range new(Shared).flags() {
		if f.field != "" {
			all = append(all, setting{f.Name(), f.groups})
		}
	}
	return all
}()

// Group returns a command that only holds others. Its name begins with the names of the groups above it.
func Group(name, usage string, commands ...*cli.Command) *cli.Command {
	return &cli.Command{
		Name: name[strings.LastIndexByte(name, ' ')+1:], Usage: usage, UsageText: "steward " + name +
			" COMMAND [flags] [arguments]", Subcommands: commands,
		Action: func(c *cli.Context) error {
			return fail.New(fail.Usage, fmt.Errorf("`steward %s` needs a command", name),
				"steward "+name+" --help")
		},
	}
}

// Uses lists the global flags that a command's help shows. Commands without etcd's flags do not search this
// machine for an etcd.
var Uses = map[string]Groups{
	"backup create":       Store | Etcd | Sealing,
	"setup":               Changing,
	"backup kit":          Store | Sealing,
	"backup list":         Store,
	"backup show":         Store,
	"backup verify":       Reading,
	"backup prune":        Store | Asking | Signatures,
	"backup compact":      Reading | Sealing,
	"backup export":       Reading,
	"backup copy":         Store | Signatures,
	"backup rekey":        Reading | Sealing,
	"backup trust list":   Store,
	"backup trust add":    Store | Asking,
	"backup trust revoke": Store | Asking,
	"backup trust adopt":  Store | Asking | Opening,
	"restore":             Reading | Asking | WhichEtcd,
	"restore data-dir":    Reading | Asking | WhichEtcd,
	"restore plan":        Reading | Changing,
	"restore run":         Reading | Changing,
	"restore status":      Store,
	"restore rollback":    Store | Etcd | Asking,
	"restore survivor":    Reading | Changing,
	"restore verify":      Reading | Etcd,
	"restore kit":         Reading | Asking,
	"drill":               Reading,
	"identity new":        0,
	"identity check":      Reading,
	"member list":         Etcd,
	"member add":          Changing,
	"member join":         Store | Etcd | Asking,
	"member replace":      Changing,
	"member remove":       Changing,
	"member promote":      Changing,
	"member update":       Changing,
	"member upgrade plan": Changing,
	"member upgrade run":  Changing,
	"member move-leader":  Etcd,
	"tls enable":          Rolling,
	"tls rotate leaf":     Rolling,
	"tls rotate ca":       Rolling,
	"tls check":           Etcd,
	"health":              Store | Etcd,
	"fleet":               Store,
	"audit":               Store,
	"tls init":            Store | Sealing | Opening,
	"tls issue":           Etcd | Opening | Asking,
	"tls csr":             WhichEtcd,
	"tls install":         WhichEtcd | Asking,
	"tls recover":         WhichEtcd | Asking | Opening,
	"tls renew":           Store | Etcd | Opening,
	"kube get":            Reading | ObjectFormats,
	"kube census":         Reading,
	"keys get":            Reading,
	"keys history":        Reading,
	"keys diff":           Reading | Etcd,
	"kube apply":          Reading | Asking,
	"kube verify":         Reading | Etcd,
	"kube diff":           Reading | Etcd,
	"kube history":        Reading,
	"doctor":              WhichEtcd,
	"defrag":              Store | Etcd | Asking,
	"compact":             Store | Etcd,
	"alarm list":          Etcd,
	"alarm disarm":        Etcd,
	"pause":               Store,
	"nospace":             Changing,
	"plan list":           Store,
	"plan show":           Store,
	"plan status":         Store,
	"plan run":            Store | Etcd | Asking,
	"plan rollback":       Store | Etcd | Asking,
	"plan close":          Store,
}

func TextFlag(name, usage string, aliases ...string) cli.Flag {
	return &cli.StringFlag{Name: name, Usage: usage, Aliases: aliases}
}

func BoolFlag(name, usage string, aliases ...string) cli.Flag {
	return &cli.BoolFlag{Name: name, Usage: usage, Aliases: aliases, DisableDefaultText: true}
}

// ListFlag may be repeated, and each value may be a list with commas.
func ListFlag(name, usage string, aliases ...string) cli.Flag {
	return &cli.GenericFlag{Name: name, Usage: usage, Aliases: aliases, Value: &list{items: new([]string)}}
}

// FlagOrEnv returns a global flag's value as text, or that of its environment variable; "" if neither is set.
func (c *Call) FlagOrEnv(flag, env string) string {
	switch {
	case !c.IsSet(flag) && env == "":
		return ""
	case !c.IsSet(flag):
		return os.Getenv(env)
	}
	return fmt.Sprint(c.Generic(flag))
}

// KeepFlags override fields of the configured retention.
var KeepFlags = []struct{ Flag, field, Usage string }{
	{"keep-last", "last", "keep this `NUMBER` of the newest backups"},
	{"keep-hourly", "hourly", "keep the newest backup of each of the last `N` hours that have one"},
	{"keep-daily", "daily", "keep the newest backup of each of the last `N` days that have one"},
	{"keep-weekly", "weekly", "keep the newest backup of each of the last `N` ISO weeks that have one"},
	{"keep-monthly", "monthly", "keep the newest backup of each of the last `N` months that have one"},
	{"keep-within", "within", "keep all backups younger than this `DURATION`, as in 14d"},
	{"keep-any-moment", "any_moment", "keep what any moment of the last `DURATION` needs, as in 72h"},
}

func DryRunFlag() cli.Flag { return BoolFlag("dry-run", "show what would be done, and change nothing") }

// clearable are the flags whose empty value means "none". They select no restore point and no target.
var clearable = []string{
	"cacert", "cert", "key", "user", "password-file", "s3-ca-file", "s3-profile", "s3-region",
	"to-s3-ca-file", "to-s3-profile", "to-s3-region", "common-name", "encryption-config",
}

// ChangeUnasked are the commands that change something without asking. All that may ask are audited too.
var ChangeUnasked = []string{
	"backup create", "backup kit", "backup compact", "member move-leader", "tls init", "tls renew", "compact",
	"alarm disarm", "plan close", "pause",
}

// caretakers keep backups without using their content. Until keys are pinned, they treat all backups alike,
// as stewardd does: the masters of a cluster verify, copy and prune each other's.
var caretakers = []string{"steward backup verify", "steward backup copy", "steward backup prune"}

func SpoolFlag() cli.Flag {
	return TextFlag("spool-dir",
		"`DIR` for temporary files, with room for the database (default: from the configuration)")
}

func StateFlag() cli.Flag {
	return TextFlag("state-dir",
		"`DIR` for journals and codes of plans, which only root can change (default: "+
			DefaultState+") [$STEWARD_STATE]")
}

// Restoring is configured for the commands of a restore, and for those that read Kubernetes' etcd.
func Restoring(f func(context.Context, *Session) error) cli.ActionFunc {
	return Configured(func(ctx context.Context, s *Session) error {
		if err := InferEtcd(s); err != nil {
			return err
		}
		return f(ctx, s)
	})
}

func StandbyFlag() cli.Flag {
	return BoolFlag("standby", "start from the standby's database, and trust stewardd not to have forged it")
}

func NoStandbyFlag() cli.Flag {
	return BoolFlag("no-standby", "download the snapshot even if this machine's standby has cached it")
}

// PointFlags name a restore point. The default is the newest one.
func PointFlags() []cli.Flag {
	return append([]cli.Flag{
		TextFlag("id", "restore point: the snapshot `BACKUP` alone, or \"newest\" (or \"latest\")"),
	}, MomentFlags()...)
}

// MomentFlags are pointFlags for a command whose argument is the backup.
func MomentFlags() []cli.Flag {
	return []cli.Flag{
		TextFlag("to-revision", "restore point: this `REVISION`"),
		TextFlag("to-time",
			"restore point: the last revision at or before `TIME`, as in \"2006-01-02 15:04\" or -15m"),
		TextFlag("timeline", "`TIMELINE` of the restore point, if several have it, or after a break in history"),
		WithoutFlag(),
	}
}

func WithoutFlag() cli.Flag {
	return ListFlag("without-segment", "ignore the segment `KEY` of the change log; may be repeated")
}

// DecidedPoint is chooseHistory for the point that pointFlags name.
func DecidedPoint(ctx context.Context, s *Session, r *repo.Repo) (point.Point, error) {
	at, err := s.Point(s.String("id"), "to")
	if err != nil {
		return at, err
	}
	return ChooseHistory(ctx, s, r, at)
}

// ShellLine quotes lists of words as one command.
func ShellLine(words ...[]string) string {
	return restore.Command{Args: slices.Concat(words...)}.String()
}

func MkdirLine(dir string) string { return ShellLine([]string{"mkdir", "-p", "-m", "0700", dir}) }

// RepeatArgs returns the flags that are set, for a command that is printed.
func RepeatArgs(s *Session, flags ...string) (args []string) {
	for _, flag := range flags {
		if s.IsSet(flag) {
			args = append(args, "--"+flag, s.FlagOrEnv(flag, ""))
		}
	}
	return args
}

// RepeatFlags returns those of the flags that are set, for a command that a person will type.
func RepeatFlags(c *Call, flags ...string) (text string) {
	for _, flag := range flags {
		if v, ok := c.Generic(flag).(interface{ IsBoolFlag() bool }); ok && v.IsBoolFlag() {
			if c.Bool(flag) {
				text += " --" + flag
			}
			continue
		}
		values := c.Words(flag)
		if len(values) == 0 && c.IsSet(flag) {
			values = []string{c.String(flag)}
		}
		for _, value := range values {
			text += " --" + flag + " " + term.ShellWord(value)
		}
	}
	return text
}

// DataDirLine returns a command of `restore data-dir`, with --yes if it could not ask.
func DataDirLine(s *Session, args []string) string {
	if !s.Interactive() && !slices.Contains(args, "--yes") && !slices.Contains(args, "--dry-run") {
		args = append(args, "--yes")
	}
	return ShellLine([]string{"steward", "restore", "data-dir"}, args)
}

// NewDataDirLine returns the command that restores from this run's store into a new directory.
func NewDataDirLine(s *Session, more []string) string {
	return DataDirLine(s, slices.Concat(s.CommonArgs(), RepeatArgs(s, "signing-key-file"), more,
		[]string{"--data-dir", UnusedName(ExampleDataDir)}))
}
