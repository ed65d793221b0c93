package session

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"etcd-steward/backup/envelope"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/membership"
)

// Complete adds to steward's commands in a hint those flags of this run that lead to the same store and
// cluster. Errors, Note and the lines of pages do so themselves. A second time adds nothing.
// Where a distribution manages etcd, its commands replace those that would be refused.
func (s *Session) Complete(t hint.Text) hint.Text {
	if host.NeedsAdapting(t) {
		t = s.Machine().Owner.Adapt(t)
	}
	return t.Map(func(next hint.Command) hint.Command {
		end := slices.Index(next.Words, "--")
		if end < 0 {
			end = len(next.Words)
		}
		if s.Commands != nil && !next.Elsewhere && (!next.Is("recover") || !s.isBesidePods()) {
			next.Words = slices.Insert(next.Words, end, s.Commands.Lacking(s, next.Words)...)
		}
		return next
	})
}

// isBesidePods reports whether `steward recover` is typed in a member's container, without this run's flags.
func (s *Session) isBesidePods() bool {
	if s.Config == nil {
		return false
	}
	cl, _ := s.Cluster() // without one, nothing says so
	return checkup.PlaceOf(cl) != membership.Place{}
}

// completeValues completes the hints among the arguments of a format.
func (s *Session) completeValues(values []any) []any {
	values = slices.Clone(values)
	for i, v := range values {
		if t, ok := v.(hint.Text); ok {
			values[i] = s.Complete(t)
		}
	}
	return values
}

// commandsIn returns what must stay whole in a line: the commands of the hints among its values, and those
// that have reached it in a string.
func commandsIn(line string, values []any) []string {
	all := hint.Plain(line).Whole()
	for _, v := range values {
		switch v := v.(type) {
		case hint.Text:
			all = append(all, v.Lines()...)
		case hint.Command:
			all = append(all, v.String())
		}
	}
	return all
}

// CompleteError is Complete for the advice of an error.
func (s *Session) CompleteError(err error) error {
	if long, ok := errors.AsType[*longHintError](err); ok {
		for i, line := range long.lines {
			long.lines[i] = s.Complete(line)
		}
	}
	advice := AdviceFor(err)
	if len(advice.Commands()) == 0 {
		return err
	}
	return fail.Hint(err, s.Complete(advice))
}

// CompleteFindings returns findings with completed commands.
func (s *Session) CompleteFindings(findings []health.Finding) []health.Finding {
	findings = slices.Clone(findings)
	for i, f := range findings {
		findings[i].Next = s.Complete(f.Next.Here()) // the commands for other masters get the flags too
		findings[i].Commands = nil
		for _, line := range f.Commands {
			findings[i].Commands = append(findings[i].Commands, s.Complete(line))
		}
	}
	return findings
}

// Names in the working directory that printed commands propose, so that they work without editing.
const (
	ExampleStore    = "./backups"
	ExampleIdentity = "steward-identity.txt"
	ExampleDataDir  = "restored"
)

// A longHintError has further lines for its hint. They are a list, so that a line break in a name from the
// store cannot begin what looks like a command.
type longHintError struct {
	error
	lines []hint.Text
}

func (e *longHintError) Unwrap() error { return e.error }

// HintWithExample wraps err with lines of advice, and the commands that follow it.
func HintWithExample[A, C fail.Advice](err error, advice []A, commands ...C) error {
	var lines []hint.Text
	for _, line := range advice[1:] {
		lines = append(lines, hint.F("%s", line))
	}
	lines = append(lines, hint.Plain("for example:"))
	for _, command := range commands {
		lines = append(lines, hint.F("  %s", command))
	}
	return &longHintError{fail.Hint(err, advice[0]), lines}
}

// MkdirHint returns the command that makes a private directory.
func MkdirHint(dir string) hint.Text { return hint.F("{mkdir -p -m 0700 %s}", dir) }

// NoteCommands prints commands to type next.
func NoteCommands[C fail.Advice](s *Session, text string, commands ...C) {
	s.Note("%s:", text)
	for _, command := range commands {
		s.Note("  %s", command)
	}
}

// UnusedName returns name, with a number if it is taken.
func UnusedName(name string) string {
	ext := filepath.Ext(name)
	for n, next := 2, name; ; n++ {
		if _, err := os.Lstat(next); err != nil {
			return next
		}
		next = fmt.Sprintf("%s-%d%s", strings.TrimSuffix(name, ext), n, ext)
	}
}

// OwnRecipient returns the public key of an identity file; "" if it is none, or another user's, who could
// then read the backups.
func OwnRecipient(file string) string {
	var st unix.Stat_t
	if unix.Lstat(file, &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFREG || int(st.Uid) != os.Geteuid() {
		return ""
	}
	ids, err := envelope.LoadIdentities(file)
	if err != nil || len(ids) == 0 {
		return ""
	}
	return PublicKeyOf(ids[0])
}

// pageInSources matches a page of the documentation, as the source tree names it.
var pageInSources = regexp.MustCompile(`(^|[ (])docs/([A-Za-z0-9/-]+\.md)`)

// LocatePages replaces the names of pages in a text with their installed paths: a master has no source tree.
func LocatePages(text string) string {
	return pageInSources.ReplaceAllStringFunc(text, func(match string) string {
		program, _ := os.Executable()
		parts := pageInSources.FindStringSubmatch(match)
		page := filepath.Join(filepath.Dir(program), "../share/doc/etcd-steward", parts[2])
		if _, err := os.Stat(page); err != nil {
			return match
		}
		return parts[1] + page
	})
}

// HasIdentity reports whether an identity was passed or is configured.
func HasIdentity(s *Session) bool {
	return len(s.IdentityFiles()) > 0 || s.Config.Encryption.IdentityFile != ""
}

// DataDirHint returns a command of `restore data-dir`, with --yes if it could not ask.
func DataDirHint(s *Session, args []string) hint.Text {
	if !s.Interactive() && !slices.Contains(args, "--yes") && !slices.Contains(args, "--dry-run") {
		args = append(args, "--yes")
	}
	return hint.F("{steward restore data-dir %s}", args)
}

// NewDataDirHint returns the command that restores from this run's store into a new directory. People keep
// it for another day, so it repeats the environment too.
func NewDataDirHint(s *Session, more []string) hint.Text {
	return DataDirHint(s, slices.Concat(s.CommonArgs(), s.Retype(SigningKeyFile.Flag), more,
		[]string{"--data-dir", UnusedName(ExampleDataDir)}))
}

// NoteHowToRestore follows a backup of one member without a configuration, whose flags nothing remembers.
func NoteHowToRestore(s *Session, m *object.Manifest) {
	if s.JSON() || s.Config.Path() != "" || len(m.Source.Members) != 1 {
		return
	}
	var args []string
	switch {
	case !m.Object.Encrypted(), HasIdentity(s):
	case slices.Contains(m.Object.Recipients, OwnRecipient(ExampleIdentity)):
		args = []string{"--identity", ExampleIdentity}
	default:
		args = []string{"--identity", "FILE"}
	}
	NoteCommands(s, "to restore into a new directory", NewDataDirHint(s, args))
}

// RecipientsVariable stands in for --recipient.
const RecipientsVariable = "STEWARD_RECIPIENTS"

// adviseRecipients gives the refusal of other recipients the command that uses the configured ones.
func (s *Session) adviseRecipients(err error) error {
	if !errors.Is(err, config.ErrRecipientsLeftOut) {
		return err
	}
	again := s.Rerun(Recipients.Flag, NoEncryption.Flag)
	if os.Getenv(RecipientsVariable) != "" {
		again = hint.F("{env -u %s %s}", RecipientsVariable, again)
	}
	return fail.Hint(err, hint.F("change the recipients only in the configuration; to use those: %s", again))
}

// errAnswered marks an error that is the result of a check, not a failure to check.
var errAnswered = errors.New("answered")

type answer struct{ error }

func (a *answer) Unwrap() []error { return []error{a.error, errAnswered} }

// IsAnswer reports whether an error is the result of a check.
func IsAnswer(err error) bool { return errors.Is(err, errAnswered) }

// Answered marks an error as the result of a check.
func Answered(err error) error { return &answer{err} }

// Wanting is the result of a check that has found something: exit code 3.
func Wanting[A fail.Advice](advice A, format string, a ...any) error {
	return fail.New(fail.Wanting, Answered(fmt.Errorf(format, a...)), advice)
}

// WithLines returns an error whose hint is followed by further lines.
func WithLines(err error, lines []hint.Text) error { return &longHintError{err, lines} }

// LinesOf returns the lines that follow an error's hint.
func LinesOf(err error) []hint.Text {
	if long, ok := errors.AsType[*longHintError](err); ok {
		return long.lines
	}
	return nil
}

// AdviceFor returns the hint that an error carries, or one for its kind.
func AdviceFor(err error) hint.Text {
	if advice := fail.AdviceOf(err); !advice.IsZero() {
		return advice
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return hint.Plain("allow more time with --timeout; --timeout 0 never gives up")
	}
	if ps := config.Problems(nil); errors.As(err, &ps) {
		return hint.Plain("correct it; docs/reference/configuration.md describes every setting")
	}
	if errors.Is(err, object.ErrNewerFormat) {
		return hint.F("install the newest version that any master has: {steward version}")
	}
	return store.HintFor(err)
}
