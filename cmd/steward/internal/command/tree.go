package command

import (
	"cmp"
	"context"
	"io"
	"slices"
	"strings"
	"time"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plaintext"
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
	Grace    time.Duration // in the place of timeline.LiveGrace, where setup asks whether another cluster runs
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
