package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/input"
	"etcd-steward/internal/term"
)

// explain prints an error and the next command to type, and returns the exit code.
func explain(w io.Writer, err error, interrupted bool) fail.Code {
	say := func(line string, commands ...string) {
		commands = append(commands, hint.Plain(line).Whole()...)
		_, _ = fmt.Fprintln(w, term.Fit(w, line, commands...))
	}
	if interrupted && !session.IsAnswer(err) {
		if fail.ExitCode(err) == fail.Unsafe { // checks that were cut short find faults that do not exist
			err = context.Canceled
		}
		say("steward: interrupted" + interruption.ReplaceAllString(": "+sentence(err), ""))
		return fail.Interrupted
	}
	say("steward: " + sentence(err))
	advice := session.AdviceFor(err)
	if !advice.IsZero() {
		say("hint: "+term.Clean(session.LocatePages(advice.String())), advice.Lines()...)
	}
	for _, line := range session.LinesOf(err) {
		say("  "+term.Clean(line.String()), line.Lines()...)
	}
	return fail.ExitCode(err)
}

// interruption matches the clauses of an error that only repeat that the command was interrupted: the store's
// word, Go's, and the name of the signal.
var interruption = regexp.MustCompile(`: (interrupted|context canceled|\w+ signal received)\b`)

// sentence returns an error's text, safe for a terminal. Problems of a configuration have a line each.
func sentence(err error) string {
	lines := strings.Split(input.HideKeys(err.Error()), "\n")
	for i, line := range lines {
		lines[i] = term.Clean(line)
	}
	return strings.Join(lines, "\n  ")
}

// Lacking implements [session.Commands].
func (t *Tree) Lacking(s *session.Session, words []string) (more []string) {
	for len(words) > 0 && (words[0] == "sudo" || strings.Contains(words[0], "=")) {
		words = words[1:]
	}
	if len(words) == 0 || words[0] != program {
		return nil
	}
	l, err := t.sort(words[1:])
	if err != nil || l.help != noHelp || l.command.Verbatim || l.command == t.Root {
		return nil
	}
	for _, f := range l.command.accepted {
		typed := s.Line.Typed().Find(f.Name())
		isSame := typed.IsShared && f.groups != 0 || typed.Name != "" && l.command.Command == s.Operation.Command
		value := strings.Join(typed.Values, ",")
		if _, has := l.valueOf(f.names...); has || !isSame || f.carried&l.command.Uses == 0 ||
			leadsAway(s, l, f) || holdsSecret(f, value) || pipePath.MatchString(value) {
			continue
		}
		if f.Name() == session.Endpoints.Flag || f.Name() == "ssh" {
			more = append(more, s.Retype(f.Name())...)
		} else {
			more = append(more, s.RetypeEach(f.Name())...)
		}
	}
	_, hasSelector := l.valueOf(session.Etcd.Flag, session.Cluster.Flag)
	if !hasSelector && l.command.Uses&(Store|Etcd|WhichEtcd) != 0 {
		more = append(more, s.Selector()...)
	}
	return more
}

// Accepts implements [session.Commands].
func (t *Tree) Accepts(command, flag string) bool {
	hasFlag := func(s *Spec) bool { return s.Command == command && s.Flag(flag) != nil }
	return slices.ContainsFunc(t.Root.All(), hasFlag)
}

// leadsAway reports whether a line names another store, cluster or user than the one that a flag is for.
func leadsAway(s *session.Session, l *sortedLine, f *Flag) bool {
	other := func(of session.Setting, ours string) bool {
		value, has := l.valueOf(of.Flag)
		return has && value != ours && !slices.Contains(s.Retype(of.Flag), value)
	}
	switch {
	case f.groups == Store, f.groups == Azure:
		return s.IsSet(session.Store) && other(session.Store, s.Value(session.Store))
	case f.Name() == session.PasswordFile.Flag && other(session.User, s.Value(session.User)):
		return true
	case f.groups&Etcd != 0, f.Name() == session.Cluster.Flag:
		return s.ClusterName() != "" && other(session.Cluster, s.ClusterName()) ||
			s.EtcdName() != "" && other(session.Etcd, s.EtcdName())
	}
	return false
}

// pipePath matches a file that only this process can read, and only once.
var pipePath = regexp.MustCompile(`(^|,)/(dev/stdin|dev/fd/|proc/self/)`)

// misplacedSecret matches a password in a URL, and a key in the place of its file.
var misplacedSecret = regexp.MustCompile(`://[^/@]*:.*@|(?i:SECRET-KEY-)|AGE-PLUGIN-|PRIVATE KEY`)

func holdsSecret(f *Flag, value string) bool {
	return misplacedSecret.MatchString(value) || store.HoldsAzureSecret(value) && f.carried&Store != 0 ||
		f.Name() == session.User.Flag && strings.Contains(value, ":")
}

// advise gives an error the advice that only the typed command can.
func (c *Call) advise(err error) error {
	err = c.adviseAnswers(err)
	advice := c.adviseNearFiles(err)
	if c.readsMissingDirectory(err) {
		advice = hint.F("correct the store's path, or mount its disk; see which path applies: {steward config show}")
	}
	if !advice.IsZero() {
		err = fail.Hint(err, advice)
	}
	return c.CompleteError(err)
}

// readsMissingDirectory reports whether the store is missing for a command that takes no backups. A new
// directory would not help it.
func (c *Call) readsMissingDirectory(err error) bool {
	if c.spec.Uses&Sealing != 0 || c.Config == nil || c.spec.IsBare || !errors.Is(err, store.NoBucket) {
		return false
	}
	dir := store.Directory(c.Config.Store)
	_, err = os.Stat(dir)
	return dir != "" && errors.Is(err, fs.ErrNotExist)
}

// commandFor returns this command with an answer.
func (c *Call) commandFor(a session.Answer) hint.Text {
	if a.Revision == 0 {
		return hint.F("{%s %s}", c.Again(), a.Flags())
	}
	named := func(names ...string) (all []Variable) {
		for _, f := range c.spec.accepted {
			if slices.Contains(names, f.Name()) {
				all = append(all, f.variable)
			}
		}
		return all
	}
	again, flags := *c, a.Flags()
	again.Session = c.With(c.Config)
	switch {
	case named("to-revision") == nil: // a survivor has no other point, but the plan that follows it has
		return hint.F("{steward restore plan %s %s}", c.Repeat(named("single", "gone", "initial-cluster", "then-grow",
			"map", "ca-key", "skip-check", "server-version", "yes")...), flags)
	case named("id") == nil: // the backup is the argument
		again.Line.Arguments, flags = []string{string(a.Snapshot)}, flags[:2]
	}
	return hint.F("{%s %s}", again.Again(named("id", "to-revision", "to-time", "timeline", "use")...), flags)
}

// adviseAnswers returns a refusal of a restore point with this command for each answer, or else err.
func (c *Call) adviseAnswers(err error) error {
	if _, isOlder := errors.AsType[*point.OlderUsersError](err); isOlder && c.spec.Uses&Restoring != 0 {
		return fail.Hint(err, hint.F("to restore all the same, and repeat the change in etcd afterwards: {%s %s}",
			c.Again(), session.AcceptUsersFlag))
	}
	if choice, isChoice := errors.AsType[*session.ChoiceError](err); isChoice {
		var lines []hint.Text
		for _, a := range choice.Answers {
			lines = append(lines, hint.F("%s:", a.Label), hint.F("  %s", c.commandFor(a)))
		}
		return session.WithLines(fail.Hint(err, "type one of these"), lines)
	}
	if open, isOpen := errors.AsType[*point.RevokedError](err); isOpen && len(c.points) > 0 {
		return session.WithLines(fail.Hint(err, "type one of these"), c.answersTo(open))
	}
	undated, isUndated := errors.AsType[*changelog.UndatedError](err)
	i := slices.IndexFunc(c.points, func(p typedPoint) bool { return isUndated && p.time.Equal(undated.At) })
	if i < 0 || c.FlagName(&c.points[i].flags.Revision) == "" {
		return err
	}
	o, timeFlag := c.points[i].flags, c.points[i].timeFlag
	again := func(label string, rev object.Revision) []hint.Text {
		flags := []string{c.FlagName(&o.Revision), fmt.Sprint(rev)}
		if name := c.FlagName(&o.Timeline); name != "" { // another timeline may have that revision too
			flags = append(flags, name, undated.Timeline.String())
		}
		return []hint.Text{hint.Plain(label), hint.F("  {%s %s}", c.Again(timeFlag, &o.Timeline), flags)}
	}
	return session.WithLines(fail.Hint(err, "type one of these"), slices.Concat(
		[]hint.Text{hint.Plain("to see the changes between them:"), hint.F("  %s", undated.Changes())},
		again("before those changes:", undated.Before), again("after them:", undated.After)))
}

// answersTo returns this command for each point that a revocation leaves to choose.
func (c *Call) answersTo(open *point.RevokedError) (lines []hint.Text) {
	named := func(at point.Point, more ...string) hint.Text {
		return hint.F("  {%s %s}", c.commandFor(session.Answer{Snapshot: at.ID, Revision: at.Revision}), more)
	}
	if a := open.Without; a != nil {
		lines = append(lines, hint.F("%s:", a.Label), named(a.Point))
	}
	switch a := open.With; {
	case !open.IsVerified:
		return append(lines, hint.F("%s:", a.Label), hint.F("  {%s --ignore-unverified}", c.Again()),
			hint.Plain("to decide for all machines:"), hint.F("  {steward backup trust list}"))
	case a != nil:
		return append(lines, hint.F("%s:", a.Label), named(a.Point, "--allow-unsigned", trust.OnlyRevoked))
	}
	return lines
}

// adviseNearFiles returns this command with an imported file in place of a refused point. It returns nothing
// for any other error. It drops --yes, since nobody has agreed to the file yet.
func (c *Call) adviseNearFiles(err error) hint.Text {
	near, isNear := errors.AsType[*object.NearFilesError](err)
	if !isNear || len(c.points) == 0 {
		return hint.Text{}
	}
	// Another master does not report the time that was asked for.
	i := slices.IndexFunc(c.points, func(p typedPoint) bool { return p.time.Equal(near.Asked) })
	o := c.points[max(i, 0)].flags
	return near.Advice(func(id object.SnapshotID) hint.Text {
		selection := []string{string(id)} // without a flag for it, the backup is the argument
		if flag := c.FlagName(&o.ID); flag != "" {
			selection = []string{flag, string(id)}
		}
		return hint.F("{%s %s %s %s %s}", program, c.spec.path, c.Arguments, selection,
			c.RepeatAll(&o.ID, &o.Time, &o.Timeline, &c.Flags.Yes))
	})
}
