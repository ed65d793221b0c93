package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
)

// An Operation says what a command, and every other caller of the same function, needs of its session.
type Operation struct {
	// Command is what a person types for it, as in "member replace".
	Command string
	// Args names the arguments. Those in brackets may be missing, and dots let the last one be repeated.
	Args string

	// Changes decides what the audit log gets. It never gets a dry run, or one that OnlyShows reports.
	Changes   Effect
	OnlyShows func() bool
	Trust     TrustMode
	// HasPlan is set if it can ask before it acts, or only show what it would do. Its answer then has the
	// warnings.
	HasPlan bool

	// IsBare is for an operation that must work without a valid configuration, and reads it by itself.
	IsBare bool
	// NoEtcd keeps the configuration from detecting an etcd.
	NoEtcd bool
	// Infer calls [InferEtcd] first.
	Infer bool
	// ChecksCluster is for plans that refuse the etcd of another cluster. Only they may infer an etcd for a
	// cluster that the user has named.
	ChecksCluster bool
	// Configure adjusts the sources of the configuration. A file that the user names still wins.
	Configure func(*Session, *config.Options)
}

func (o Operation) words() []string { return strings.Fields(o.Command) }

// Unless returns the operation with a switch that keeps it out of the audit log.
func (o Operation) Unless(onlyShows *bool) Operation {
	o.OnlyShows = func() bool { return *onlyShows }
	return o
}

// AllowMissingEtcd is the Configure that accepts --etcd on an empty master, where that etcd comes with the
// node kit.
func AllowMissingEtcd(s *Session, o *config.Options) {
	o.EmptyMachine = o.Etcd != "" && !s.Machine().HasMember()
}

// Effect is what a command may change.
type Effect int

const (
	// ChangesNothing keeps a command out of the audit log.
	ChangesNothing Effect = iota
	// ChangesSystem is for a command that changes a cluster, a machine or a plan.
	ChangesSystem
	// ChangesBackups is audited too, but a refusal to touch a repository is not written into it.
	ChangesBackups
)

// TrustMode says whose backups a command accepts.
type TrustMode int

const (
	// Consumer uses the content of backups, and accepts only trusted signers.
	Consumer TrustMode = iota
	// Caretaker keeps backups without using their content. Until keys are pinned, it treats all alike, as
	// stewardd does: the masters of a cluster verify, copy and prune each other's.
	Caretaker
)

var errTimeout = errors.New("--timeout has expired")

// Run calls an operation within --timeout, delivers its warnings, and records it in the audit log.
func (s *Session) Run(ctx context.Context, operation func(context.Context) error) (err error) {
	if !s.JSON() {
		s.Bars = term.NewBars(s.Stderr)
	}
	err = errors.New("crashed") // what the audit log gets after a panic
	defer func(started time.Time) { recordRun(ctx, s, started, err) }(time.Now())
	outer := s.warnings
	s.warnings = newLedger()
	failure := s.CompleteError(s.adviseRecipients(s.runInTime(ctx, operation)))
	err = cmp.Or(failure, s.deliverWarnings())
	outer.keep(s.Warnings())
	return err
}

func (s *Session) runInTime(ctx context.Context, operation func(context.Context) error) (err error) {
	if s.Flags.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, s.Flags.Timeout, errTimeout)
		defer cancel()
	}
	if s.Operation.IsBare {
		err = operation(ctx)
	} else {
		err = s.runConfigured(ctx, operation)
	}
	if err != nil && errors.Is(context.Cause(ctx), errTimeout) && !IsAnswer(err) {
		return fail.New(fail.Failed, fmt.Errorf("not finished within --timeout %v: %w", s.Flags.Timeout, err),
			"allow more time with --timeout")
	}
	return err
}

func (s *Session) runConfigured(ctx context.Context, operation func(context.Context) error) error {
	err, usesEtcd := s.Reconfigure(), !s.Operation.NoEtcd
	if err == nil && (s.Operation.Infer || usesEtcd && s.hasEndpoints()) {
		err = InferEtcd(s)
	}
	if err == nil && usesEtcd {
		err = AskStoreForEtcd(ctx, s)
	}
	if err == nil {
		err = refuseNewer(s.adviseVersions(operation(ctx)))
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

// Shared is what a step or another master inherits: the shared flags, but for those that concern only one
// run.
type Shared struct {
	Flags Flags
	Line  Line
}

// Shared returns what was typed. Another machine has an environment of its own.
func (s *Session) Shared() Shared {
	f := *s.Flags
	f.Output, f.Timeout, f.NoTimeout, f.DryRun, f.Identities = "", 0, false, false, nil
	l := Line{Flags: s.Line.Flags}.Typed().Without("output", "timeout", "dry-run", "identity")
	return Shared{f, l.Only(func(f Flag) bool { return f.IsShared })}
}

// Step returns the session of an operation that is a part of this one, with the inherited flags. It has an
// entry of its own in the audit log, and its warnings count as this session's too.
func (s *Session) Step(op Operation, inherited Shared) *Session {
	op.HasPlan = true
	variables := Line{Flags: s.Line.Flags}.Only(func(f Flag) bool { return f.Variable != "" })
	return &Session{
		Env: s.Env, Operation: op, Flags: &inherited.Flags, Line: variables.With(inherited.Line.Flags...),
		Person: s.Person, Manner: s.Manner, isStep: true, warnings: s.warnings,
	}
}

// Unattended keeps a session from asking, and from printing more than notes: its caller takes the result.
func (s *Session) Unattended() {
	s.Stdin, s.Stdout, s.Flags.Output = strings.NewReader(""), io.Discard, "json"
}

// IsStep reports whether the person has typed another command, which says what is left for them.
func (s *Session) IsStep() bool { return s.isStep }
