package command

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/plaintext"
	"etcd-steward/internal/term"
)

const program = "steward"

// Tree is the program's commands with the flags that they share. Like a Spec, it serves one run.
type Tree struct {
	Root *Spec
	// base has the surroundings, and the variables of the shared flags.
	base *session.Session
	// takesValue has the names of all flags, since a flag can stand before its command. A test ensures that a
	// name means the same everywhere.
	takesValue map[string]bool
}

// NewTree returns the tree below root.
func NewTree(root *Spec, env session.Env) *Tree {
	t := &Tree{Root: root, takesValue: map[string]bool{}}
	env.Commands = t
	t.base = session.New(env)
	t.base.Flags.Output = "table"
	t.attach(root, nil, sharedFlags(t.base.Flags))
	return t
}

func (t *Tree) attach(s *Spec, path []string, shared []*Flag) {
	if s.Command == "" { // else the operation has other callers too, and says what it needs
		s.Command, s.IsBare, s.NoEtcd = strings.Join(path, " "), s.RunBare != nil, s.Uses&Etcd == 0
	}
	s.path, s.HasPlan = path, s.Uses&(Asking|DryRun) != 0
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
	c := &Call{Session: t.base.With(nil), Arguments: l.rest, tree: t, spec: l.command, help: l.help}
	c.Operation, c.Line.Arguments = l.command.Operation, l.rest
	err = c.parseFlags(l.flags)
	c.Flags.NoTimeout = c.Given(&c.Flags.Timeout) && c.Flags.Timeout == 0
	if c.Flags.Output == "simple" { // etcdctl's default
		c.Give(&c.Flags.Output, "table")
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
	return explain(t.base.Stderr, err, ctx.Err() != nil)
}

// Check returns an error for a group without a command, a wrong -o, or a wrong number of arguments.
func (c *Call) Check() error {
	if c.help != noHelp {
		return nil
	}
	if len(c.spec.Commands) > 0 && c.spec != c.tree.Root &&
		(len(c.Line.Typed().Flags) == 0 || len(c.Arguments) > 0) {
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
		c.Stdout, c.ConvertsJSON = converted, true
		defer func() { err = cmp.Or(err, converted.Close()) }()
	}
	if err := c.spec.checkPlatform(); err != nil {
		return err
	}
	return c.advise(c.Run(ctx, func(ctx context.Context) error {
		if c.spec.IsBare {
			return c.spec.RunBare(ctx, c)
		}
		c.noteEtcdctlHabits()
		return c.spec.Run(ctx, c)
	}))
}
