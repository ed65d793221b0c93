package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plaintext"
	"etcd-steward/internal/term"
	"etcd-steward/membership/change"
)

const program = "steward"

// Env is what commands get from their surroundings. The zero value reads no file and prints nothing.
type Env struct {
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	// Sources of the configuration apply unless the user names others.
	Sources config.Options
	// Machine detects what this machine runs now. The default looks below Sources.Root.
	Machine func() *host.Machine
	// AuditLimit bounds the wait for a store that has answered the command. Any other store gets half of it.
	AuditLimit time.Duration
	// PlanHook is the Hook of the runners of plans.
	PlanHook func(point string)
	// Pace is zero in the real program. No flag or variable sets it.
	Pace Pace
	// Parent is set if the command is a step of another one.
	Parent *Parent
}

// Pace lets the test program shorten the waits that keep a cluster safe. A zero field means the normal wait.
type Pace struct {
	Members  change.Pace
	Recently time.Duration // in the place of recovery.Recently
	Grace    time.Duration // in the place of timeline.LiveGrace, where setup asks if another cluster runs
}

const defaultAuditLimit = 2 * time.Second

// Tree is the program's commands with the flags that they share. Like a Spec, it serves one run.
type Tree struct {
	Root   *Spec
	env    Env
	shared *Shared
	// takesValue has the names of all flags, since a flag can stand before its command. A test ensures that a
	// name means the same everywhere.
	takesValue map[string]bool
}

// NewTree returns the tree below root.
func NewTree(root *Spec, env Env) *Tree {
	env.Stdin = cmp.Or[io.Reader](env.Stdin, strings.NewReader(""))
	env.Stdout, env.Stderr = cmp.Or(env.Stdout, io.Discard), cmp.Or(env.Stderr, io.Discard)
	env.AuditLimit = cmp.Or(env.AuditLimit, defaultAuditLimit)
	env.Sources.CheckEtcdLater = true // etcdctl's variables must not stop a command that needs no etcd
	if env.Machine == nil {
		env.Machine = func() *host.Machine { return host.Detect(cmp.Or(env.Sources.Root, "/")) }
	}
	t := &Tree{Root: root, env: env, shared: &Shared{Output: "table"}, takesValue: map[string]bool{}}
	t.attach(root, nil, t.shared.flags())
	return t
}

func (t *Tree) attach(s *Spec, path []string, shared []*Flag) {
	s.path = path
	s.accepted = slices.Clone(s.Flags)
	if len(s.Commands) == 0 || s.Run != nil || s.RunBare != nil {
		for _, f := range shared {
			if f.IsShared() || f.groups&s.Uses != 0 {
				s.accepted = append(s.accepted, f)
			}
		}
	}
	for _, f := range s.accepted {
		for _, name := range f.names {
			t.takesValue[name] = f.Placeholder() != ""
		}
	}
	for _, c := range s.Commands {
		t.attach(c, append(slices.Clone(path), c.Name), shared)
	}
}

// TakesValue reports whether the flags of a name take a value.
func (t *Tree) TakesValue(name string) bool { return t.takesValue[name] }

// Parse reads a command line, without the program's name. It runs nothing.
func (t *Tree) Parse(args ...string) (*Call, error) {
	l, err := t.sort(args)
	if err == nil {
		l.dropUnset()
		err = cmp.Or(l.checkFlagValues(), l.checkArguments())
	}
	if err == nil {
		err = l.adoptHabits()
	}
	if err != nil {
		return nil, err
	}
	l.lowerSchemes()
	c := &Call{
		Env: t.env, Flags: t.shared, Arguments: l.rest,
		tree: t, spec: l.command, help: l.help, given: map[*Flag]bool{},
	}
	err = c.parseFlags(l.flags)
	if c.Flags.Output == "simple" { // etcdctl's default
		c.Flags.Output = "table"
	}
	return c, err
}

// Run executes a command line, without the program's name. It prints any error, and returns the exit code.
func (t *Tree) Run(ctx context.Context, args ...string) fail.Code {
	c, err := t.Parse(args...)
	if err == nil {
		err = c.Execute(ctx)
	}
	if err == nil {
		return fail.OK
	}
	if plaintext.LostReader(ctx, err) {
		return fail.OutputClosed // which deserves no message
	}
	return explain(t.env.Stderr, err, ctx.Err() != nil)
}

var errTimeout = errors.New("--timeout has expired")

// Check returns an error for a group without a command, a wrong -o, or a wrong number of arguments.
func (c *Call) Check() error {
	if c.help != noHelp {
		return nil
	}
	if len(c.spec.Commands) > 0 && c.spec != c.tree.Root && (len(c.given) == 0 || len(c.Arguments) > 0) {
		return fail.New(fail.Usage, fmt.Errorf("`%s` needs a command", c.spec.fullName()),
			c.tree.adviceWithin(c.spec, c.spec.path))
	}
	if err := c.checkFormat(); err != nil {
		return err
	}
	want, have := strings.Fields(c.spec.Args), c.Arguments
	for _, name := range want[min(len(have), len(want)):] {
		if name[0] != '[' {
			return c.Usage("missing argument: %s", name)
		}
	}
	if len(have) > len(want) && !strings.Contains(c.spec.Args, "...") {
		return c.Usage("unexpected argument %q", have[len(want)])
	}
	return nil
}

func (c *Call) checkFormat() error {
	all := c.spec.Formats()
	if slices.Contains(all, c.Flags.Output) {
		return nil
	}
	if c.spec.Uses&ObjectFormats != 0 {
		switch name, _, _ := strings.Cut(c.Flags.Output, "="); name {
		case "jsonpath":
			return nil
		case "custom-columns", "go-template", "template":
			return fail.New(fail.Usage, fmt.Errorf("-o %s is not supported", name),
				`print fields with -o jsonpath='{range .items[*]}{.metadata.name} {.kind}{"\n"}{end}'`)
		}
		all = append(all, "jsonpath=TEMPLATE")
	}
	last := len(all) - 1
	return c.Usage("-o %s: want %s or %s", c.Flags.Output, strings.Join(all[:last], ", "), all[last])
}

// Execute runs the command within --timeout and records it, or prints the help that was asked for.
func (c *Call) Execute(ctx context.Context) (err error) {
	if c.help != noHelp {
		return c.Print(c.spec.help(c.help))
	}
	if err := c.Check(); err != nil {
		return err
	}
	if c.Flags.Output == "yaml" && c.spec.Uses&ObjectFormats == 0 {
		converted := term.NewYAMLWriter(c.Stdout)
		c.Stdout, c.convertsJSON = converted, true
		defer func() { err = cmp.Or(err, converted.Close()) }()
	}
	if !c.JSON() {
		c.Bars = term.NewBars(c.Stderr)
	}
	err = errors.New("crashed") // what the audit log gets after a panic
	defer func(started time.Time) { recordRun(ctx, c, started, err) }(time.Now())
	c.warnings = &ledger{shown: map[string]bool{}}
	failure := c.completeError(c.runInTime(ctx))
	return cmp.Or(failure, c.deliverWarnings())
}

func (c *Call) runInTime(ctx context.Context) (err error) {
	if err := c.spec.checkPlatform(); err != nil {
		return err
	}
	if c.Flags.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, c.Flags.Timeout, errTimeout)
		defer cancel()
	}
	if c.spec.RunBare != nil {
		err = c.spec.RunBare(ctx, c)
	} else {
		err = c.inSession(ctx, c.spec.Run)
	}
	if err != nil && errors.Is(context.Cause(ctx), errTimeout) && !errors.Is(err, errAnswered) {
		return fail.New(fail.Failed, fmt.Errorf("not finished within --timeout %v: %w", c.Flags.Timeout, err),
			"allow more time with --timeout")
	}
	return err
}

// inSession reads the configuration, and calls run with it.
func (c *Call) inSession(ctx context.Context, run func(context.Context, *Session) error) error {
	cfg, err := c.ResolveConfig()
	if err != nil {
		return err
	}
	s := &Session{Call: c, Config: cfg}
	if c.Parent != nil {
		s.Links = c.Parent.Links
	}
	c.Configured = s
	if c.spec.Infer || c.spec.Uses&Etcd != 0 && c.hasEndpoints() {
		err = InferEtcd(s)
	}
	if err == nil && c.spec.Uses&Etcd != 0 {
		err = AskStoreForEtcd(ctx, s)
	}
	if err == nil {
		s.noteEtcdctlHabits()
		err = refuseNewer(s.adviseVersions(run(ctx, s)))
	}
	s.Bars.Close(err == nil)
	if err == nil || fail.ExitCode(err) == fail.Wanting { // else the command has given no answer
		s.noteFootnotes()
	}
	s.noteIgnored()
	if err == nil {
		s.noteNewer()
	}
	return err
}
