// Package manual keeps the screens in the documentation true. A page shows one as a block that begins with
// "```console screen=NAME", and the test that plays its journey passes the real output to [Shows].
//
// Every line of the block must occur in the output, wherever that breaks its lines. Commands, which begin
// with "$ ", and lines of dots are not compared. Words with a digit, absolute paths, units and a member's
// role stand for any word, since they differ from run to run.
//
// [Table] does the same for the tables that tests generate from the code.
package manual

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"etcd-steward/integration/lab"
)

// A Screen is one block of a page.
type Screen struct{ Page, Name, Text string }

var block = regexp.MustCompile("(?ms)^ *```console screen=(\\S+)\n(.*?)^ *```$")

// Screens returns those of the README and the manual.
func Screens() (all []Screen, _ error) {
	docs := os.DirFS(lab.Path("docs"))
	top, topErr := fs.Glob(docs, "*.md")
	pages, err := fs.Glob(docs, "*/*.md")
	err = errors.Join(topErr, err)
	for _, name := range append(append(pages, top...), "../README.md") {
		page := filepath.Join("docs", name)
		text, readErr := os.ReadFile(lab.Path(page))
		err = errors.Join(err, readErr)
		for _, b := range block.FindAllStringSubmatch(string(text), -1) {
			all = append(all, Screen{page, b[1], b[2]})
		}
	}
	return all, err
}

// Reporter is the part of a test that Shows needs.
type Reporter interface {
	Helper()
	Errorf(format string, args ...any)
}

// Shows fails the test if a screen of that name is stale, and returns the output.
func Shows(t Reporter, name, output string) string {
	t.Helper()
	if err := Check(name, output); err != nil {
		t.Errorf("%v", err)
	}
	return output
}

// Check is Shows with an error. If STEWARD_SCREENS names a directory, it only saves the output there.
func Check(name, output string) error {
	output = Plain(output)
	if dir := os.Getenv("STEWARD_SCREENS"); dir != "" {
		return os.WriteFile(filepath.Join(dir, name+".txt"), []byte(output), 0o600)
	}
	all, err := Screens()
	found := false
	for _, s := range all {
		if s.Name == name {
			found, err = true, errors.Join(err, s.compare(output))
		}
	}
	if !found {
		err = errors.Join(err, fmt.Errorf("no page has the screen %s", name))
	}
	if err != nil {
		return fmt.Errorf("%w\nthe output was:\n%s", err, output)
	}
	return nil
}

// drawing matches what a terminal does not keep: the alternate screen, progress bars and control sequences.
var drawing = regexp.MustCompile(`(?s:\x1b\[\?1049h.*?\x1b\[\?1049l)|(?m:^.*║.*\n)|\x1b\[[\d;?]*[A-Za-z]|\r`)

// Plain returns the text that stays on a terminal.
func Plain(output string) string { return drawing.ReplaceAllString(output, "") }

var (
	command = regexp.MustCompile(`(?m)^ *\$ (.*\\\n)*.*\n|^ *\.\.\.\n`)
	varying = regexp.MustCompile(`\d|^(/|file://|s3://)|^([KMG]i)?B\W*$|^(leader|voter)$`)
)

func (s Screen) compare(output string) (err error) {
	flat := " " + strings.Join(words(output), " ") + " "
	for line := range strings.Lines(command.ReplaceAllString(s.Text, "")) {
		if !pattern(line).MatchString(flat) {
			err = errors.Join(err, fmt.Errorf("%s is stale: screen %s no longer has %q", s.Page, s.Name, line))
		}
	}
	return err
}

// words leaves out the backslashes of continued lines.
func words(text string) []string { return strings.Fields(strings.ReplaceAll(text, " \\\n", " ")) }

// plural matches the ending that a number may change.
var plural = regexp.MustCompile(`s?([,:;.)]*)$`)

func pattern(line string) *regexp.Regexp {
	text, counted := " ", false
	for _, word := range words(line) {
		switch at := plural.FindStringSubmatchIndex(word); {
		case varying.MatchString(word):
			text += `\S+ `
		case counted:
			text += regexp.QuoteMeta(word[:at[0]]) + "s?" + regexp.QuoteMeta(word[at[2]:]) + " "
		default:
			text += regexp.QuoteMeta(word) + " "
		}
		counted = strings.Trim(word, "(0123456789,") == ""
	}
	return regexp.MustCompile(text)
}
