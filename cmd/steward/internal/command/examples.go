package command

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"etcd-steward/backup/envelope"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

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
