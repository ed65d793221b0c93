package command

import (
	"errors"
	"fmt"
	"io/fs"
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
func (c *Call) Complete(t hint.Text) hint.Text {
	if host.NeedsAdapting(t) {
		t = c.Machine().Owner.Adapt(t)
	}
	return t.Map(func(next hint.Command) hint.Command {
		end := slices.Index(next.Words, "--")
		if end < 0 {
			end = len(next.Words)
		}
		if !next.Elsewhere && (!next.Is("recover") || !c.isBesidePods()) {
			next.Words = slices.Insert(next.Words, end, c.lacking(next.Words)...)
		}
		return next
	})
}

// isBesidePods reports whether `steward recover` is typed in a member's container, without this run's flags.
func (c *Call) isBesidePods() bool {
	if c.Configured == nil {
		return false
	}
	cl, _ := c.Configured.Cluster() // without one, nothing says so
	return checkup.PlaceOf(cl) != membership.Place{}
}

// lacking returns the given flags that a command uses and does not have.
func (c *Call) lacking(words []string) (more []string) {
	for len(words) > 0 && (words[0] == "sudo" || strings.Contains(words[0], "=")) {
		words = words[1:]
	}
	if len(words) == 0 || words[0] != program {
		return nil
	}
	l, err := c.tree.sort(words[1:])
	if err != nil || l.help != noHelp || l.command.Verbatim || l.command == c.tree.Root {
		return nil
	}
	for _, f := range l.command.accepted {
		if _, has := l.valueOf(f); has || !c.given[f] || f.carried&l.command.Uses == 0 ||
			c.leadsAway(l, f) || c.holdsSecret(f) || pipePath.MatchString(f.value.String()) {
			continue
		}
		if f.variable == &c.Flags.Endpoints {
			more = append(more, c.Repeat(f.variable)...)
		} else {
			more = append(more, c.RepeatEach(f.variable)...)
		}
	}
	_, hasEtcd := l.valueOf(c.flagOf(&c.Flags.Etcd))
	_, hasCluster := l.valueOf(c.flagOf(&c.Flags.Cluster))
	if !hasEtcd && !hasCluster && l.command.Uses&(Store|Etcd|WhichEtcd) != 0 {
		more = append(more, c.selector...)
	}
	return more
}

// leadsAway reports whether a line names another store, cluster or user than the one that a flag is for.
func (c *Call) leadsAway(l *sortedLine, f *Flag) bool {
	other := func(v *string, ours string) bool {
		value, has := l.valueOf(c.flagOf(v))
		return has && value != ours && !slices.Contains(c.Repeat(v), value)
	}
	switch s := c.Flags; {
	case f.groups == Store, f.groups == Azure:
		return s.Store != "" && other(&s.Store, s.Store)
	case f.variable == &s.PasswordFile && other(&s.User, s.User):
		return true
	case f.groups&Etcd != 0, f.variable == &s.Cluster:
		return c.ClusterName() != "" && other(&s.Cluster, c.ClusterName()) ||
			c.EtcdName() != "" && other(&s.Etcd, c.EtcdName())
	}
	return false
}

// pipePath matches a file that only this process can read, and only once.
var pipePath = regexp.MustCompile(`(^|,)/(dev/stdin|dev/fd/|proc/self/)`)

// misplacedSecret matches a password in a URL, and a key in the place of its file.
var misplacedSecret = regexp.MustCompile(`://[^/@]*:.*@|(?i:SECRET-KEY-)|AGE-PLUGIN-|PRIVATE KEY`)

func (c *Call) holdsSecret(f *Flag) bool {
	value := f.value.String()
	return misplacedSecret.MatchString(value) || store.HoldsAzureSecret(value) && f.carried&Store != 0 ||
		f.variable == &c.Flags.User && strings.Contains(value, ":")
}

// completeValues completes the hints among the arguments of a format.
func (c *Call) completeValues(values []any) []any {
	values = slices.Clone(values)
	for i, v := range values {
		if t, ok := v.(hint.Text); ok {
			values[i] = c.Complete(t)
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

func (c *Call) completeError(err error) error {
	if err == nil {
		return nil
	}
	err = c.adviseAnswers(c.adviseRecipients(err))
	if long, ok := errors.AsType[*longHintError](err); ok {
		for i, line := range long.lines {
			long.lines[i] = c.Complete(line)
		}
	}
	advice := c.adviseNearFiles(err).Or(AdviceFor(err))
	if c.readsMissingDirectory(err) {
		advice = hint.F("correct the store's path, or mount its disk; see which path applies: {steward config show}")
	}
	if len(advice.Commands()) == 0 {
		return err
	}
	return fail.Hint(err, c.Complete(advice))
}

// readsMissingDirectory reports whether the store is missing for a command that takes no backups. A new
// directory would not help it.
func (c *Call) readsMissingDirectory(err error) bool {
	if c.spec.Uses&Sealing != 0 || c.Configured == nil || !errors.Is(err, store.NoBucket) {
		return false
	}
	dir := store.Directory(c.Configured.Config.Store)
	_, err = os.Stat(dir)
	return dir != "" && errors.Is(err, fs.ErrNotExist)
}

// CompleteFindings returns findings with completed commands.
func (c *Call) CompleteFindings(findings []health.Finding) []health.Finding {
	findings = slices.Clone(findings)
	for i := range findings {
		f := &findings[i]
		// The strings have the flags also in the commands for other masters.
		here := hint.Behind(f.Remedy, f.Next).Parsed().Map(func(next hint.Command) hint.Command {
			return hint.Command{Words: next.Words}
		})
		next := c.Complete(here)
		f.Remedy = next
		f.Next = next.String()
		f.Commands = slices.Clone(f.Commands)
		for j, line := range f.Commands {
			f.Commands[j] = c.Complete(hint.Parse(line)).String()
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
func NoteCommands[C fail.Advice](c *Call, text string, commands ...C) {
	c.Note("%s:", text)
	for _, command := range commands {
		c.Note("  %s", command)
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

// locatePages replaces the names of pages in a text with their installed paths: a master has no source tree.
func locatePages(text string) string {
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
	return DataDirHint(s, slices.Concat(s.CommonArgs(), s.Repeat(&s.Flags.SigningKeyFile), more,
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
	NoteCommands(s.Call, "to restore into a new directory", NewDataDirHint(s, args))
}

// adviseRecipients gives the refusal of other recipients the command that uses the configured ones.
func (c *Call) adviseRecipients(err error) error {
	if !errors.Is(err, config.ErrRecipientsLeftOut) {
		return err
	}
	again := c.Again(&c.Flags.Recipients, &c.Flags.NoEncryption)
	if f := c.flagOf(&c.Flags.Recipients); f != nil && os.Getenv(f.env) != "" {
		again = hint.F("{env -u %s %s}", f.env, again)
	}
	return fail.Hint(err, hint.F("change the recipients only in the configuration; to use those: %s", again))
}
