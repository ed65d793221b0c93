package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"

	"etcd-steward/backup/repo/envelope"
	"etcd-steward/internal/fail"
	"etcd-steward/restore"
)

// Names in the working directory that printed commands propose, so that they work without editing.
const (
	exampleStore    = "./backups"
	exampleIdentity = "steward-identity.txt"
	exampleDataDir  = "restored"
)

// shellLine quotes lists of words as one command.
func shellLine(words ...[]string) string {
	return restore.Command{Args: slices.Concat(words...)}.String()
}

func mkdirLine(dir string) string { return shellLine([]string{"mkdir", "-p", "-m", "0700", dir}) }

// A longHintError has further lines for its hint. They are a list, so that a line break in a name from the
// store cannot begin what looks like a command.
type longHintError struct {
	error
	lines []string
}

func (e *longHintError) Unwrap() error { return e.error }

// hintWithExample wraps err with lines of advice, and the commands that follow it.
func hintWithExample(err error, advice []string, commands ...string) error {
	lines := slices.Concat(advice[1:], []string{"for example:"})
	for _, command := range commands {
		lines = append(lines, "  "+command)
	}
	return &longHintError{fail.Hint(err, advice[0]), lines}
}

// hintSameStore completes the advice to list the backups, which comes from packages that know no flags.
func hintSameStore(c *call, err error) error {
	const list = "steward backup list"
	if fail.HintOf(err) != list || !c.IsSet("store") && !c.IsSet("config") && !c.IsSet("cluster") {
		return err
	}
	return fail.Hint(err, shellLine(strings.Fields(list), c.storeArgs()))
}

// noteCommands prints commands to type next.
func noteCommands(c *call, text string, commands ...string) {
	c.note("%s:", text)
	for _, command := range commands {
		c.note("  %s", command)
	}
}

// passedArgs returns the arguments that repeat those of the flags that were passed.
func passedArgs(c *call, flags []cli.Flag) (args []string) {
	for _, f := range flags {
		name := f.Names()[0]
		_, isBool := f.(*cli.BoolFlag)
		switch value := c.value(name, ""); {
		case value == "":
		case isBool:
			args = append(args, strings.TrimSuffix("--"+name+"="+value, "=true"))
		case name == "store":
			args = append(args, "--store", absoluteStore(c, value))
		default:
			args = append(args, "--"+name, value)
		}
	}
	return args
}

// absoluteStore returns the value of --store for a command that may be typed in another directory.
func absoluteStore(c *call, text string) string {
	if c.configured != nil {
		if abs, err := c.configured.cfg.Stores().Absolute(text); err == nil {
			return abs
		}
	}
	return text
}

// unusedName returns name, with a number if it is taken.
func unusedName(name string) string {
	ext := filepath.Ext(name)
	for n, next := 2, name; ; n++ {
		if _, err := os.Lstat(next); err != nil {
			return next
		}
		next = fmt.Sprintf("%s-%d%s", strings.TrimSuffix(name, ext), n, ext)
	}
}

// ownRecipient returns the public key of an identity file; "" if it is none, or another user's, who could
// then read the backups.
func ownRecipient(file string) string {
	var st unix.Stat_t
	if unix.Lstat(file, &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFREG || int(st.Uid) != os.Geteuid() {
		return ""
	}
	ids, err := envelope.LoadIdentities(file)
	if err != nil || len(ids) == 0 {
		return ""
	}
	return publicKeyOf(ids[0])
}
