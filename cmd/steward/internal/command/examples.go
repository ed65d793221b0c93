package command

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
	"etcd-steward/internal/term"
	"etcd-steward/restore"
)

// Names in the working directory that printed commands propose, so that they work without editing.
const (
	ExampleStore    = "./backups"
	ExampleIdentity = "steward-identity.txt"
	ExampleDataDir  = "restored"
)

// ShellLine quotes lists of words as one command.
func ShellLine(words ...[]string) string {
	return restore.Command{Args: slices.Concat(words...)}.String()
}

func MkdirLine(dir string) string { return ShellLine([]string{"mkdir", "-p", "-m", "0700", dir}) }

// A longHintError has further lines for its hint. They are a list, so that a line break in a name from the
// store cannot begin what looks like a command.
type longHintError struct {
	error
	lines []string
}

func (e *longHintError) Unwrap() error { return e.error }

// HintWithExample wraps err with lines of advice, and the commands that follow it.
func HintWithExample(err error, advice []string, commands ...string) error {
	lines := slices.Concat(advice[1:], []string{"for example:"})
	for _, command := range commands {
		lines = append(lines, "  "+command)
	}
	return &longHintError{fail.Hint(err, advice[0]), lines}
}

// hintSameStore completes the advice to list the backups, which comes from packages that know no flags.
func hintSameStore(c *Call, err error) error {
	const list = "steward backup list"
	if fail.HintOf(err) != list || !c.IsSet("store") && !c.IsSet("config") && !c.IsSet("cluster") {
		return err
	}
	return fail.Hint(err, ShellLine(strings.Fields(list), c.StoreArgs()))
}

// NoteCommands prints commands to type next.
func NoteCommands(c *Call, text string, commands ...string) {
	c.Note("%s:", text)
	for _, command := range commands {
		c.Note("  %s", command)
	}
}

// PassedArgs returns the arguments that repeat those of the flags that were passed.
func PassedArgs(c *Call, flags []cli.Flag) (args []string) {
	for _, f := range flags {
		name := f.Names()[0]
		_, isBool := f.(*cli.BoolFlag)
		switch value := c.FlagOrEnv(name, ""); {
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
func absoluteStore(c *Call, text string) string {
	if c.Configured != nil {
		if abs, err := c.Configured.Config.Stores().Absolute(text); err == nil {
			return abs
		}
	}
	return text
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

// CommonArgs returns the flags and variables of this run that name store, cluster, identity and trusted
// hosts, for the commands that are printed for the other hosts. None of them is a secret.
func (c *Call) CommonArgs() []string {
	args := c.StoreArgs()
	for _, f := range c.IdentityFiles() {
		args = append(args, "--identity", f)
	}
	for _, pin := range c.Words("trust") {
		args = append(args, "--trust", pin)
	}
	if why := c.String("allow-unsigned"); why != "" {
		args = append(args, "--allow-unsigned", why)
	}
	return args
}

// StoreArgs returns those that name store and cluster.
func (c *Call) StoreArgs() []string {
	var args []string
	add := func(flag, env string) {
		if v := c.FlagOrEnv(flag, env); v != "" {
			if flag == "store" {
				v = absoluteStore(c, v)
			}
			args = append(args, "--"+flag, v)
		}
	}
	add("config", "STEWARD_CONFIG")
	add("cluster", "STEWARD_CLUSTER")
	for _, s := range Settings {
		switch {
		case s.Groups != Everywhere && s.Groups != AnyStore:
		case s.env != "":
			add(s.Flag, s.env)
		case c.Bool(s.Flag):
			args = append(args, "--"+s.Flag)
		}
	}
	return args
}

// RepeatArgs returns the flags that are set, for a command that is printed.
func RepeatArgs(s *Session, flags ...string) (args []string) {
	for _, flag := range flags {
		if s.IsSet(flag) {
			args = append(args, "--"+flag, s.FlagOrEnv(flag, ""))
		}
	}
	return args
}

// RepeatFlags returns those of the flags that are set, for a command that a person will type.
func RepeatFlags(c *Call, flags ...string) (text string) {
	for _, flag := range flags {
		if v, ok := c.Generic(flag).(interface{ IsBoolFlag() bool }); ok && v.IsBoolFlag() {
			if c.Bool(flag) {
				text += " --" + flag
			}
			continue
		}
		values := c.Words(flag)
		if len(values) == 0 && c.IsSet(flag) {
			values = []string{c.String(flag)}
		}
		for _, value := range values {
			text += " --" + flag + " " + term.ShellWord(value)
		}
	}
	return text
}
