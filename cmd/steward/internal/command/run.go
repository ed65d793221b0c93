package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
)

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
		err = s.adviseVersions(run(ctx, s))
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
