package release

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
)

var (
	// pastedBlock matches commands, and the output that the page shows for them.
	pastedBlock = regexp.MustCompile("(?s)```sh\n(.*?)```\n(?:\n```text\n(.*?)```)?")
	// varying matches what differs from run to run: IDs, hashes, times, sizes and the host's name.
	varying = regexp.MustCompile(`\b[0-9A-Z]{26}\b|\b[0-9a-f]{16}\b|HashKV \w+|\d{4}-\d\d-\d\d[T ][\d:.]+Z|` +
		`[\d.]+ (KiB|B)\b|\b[\dm.]+s\b|, by .*`)
	pause = regexp.MustCompile(`^sleep \d+\n`)
)

// shows returns an error unless the output has the page's lines, and others only where the page has dots.
func shows(output, page string) error {
	pattern := "^"
	for line := range strings.Lines(varying.ReplaceAllString(page, "X")) {
		if line == "...\n" {
			pattern += `(.*\n)*`
		} else {
			pattern += regexp.QuoteMeta(line)
		}
	}
	if page != "" && !regexp.MustCompile(pattern+"$").MatchString(varying.ReplaceAllString(output, "X")) {
		return fmt.Errorf("got\n%sbut the page shows\n%s", output, page)
	}
	return nil
}

// pasteInto starts a shell. The function pastes commands into it, and returns their output.
func pasteInto(t *testing.T, s *shell) func(commands string) string {
	t.Helper()
	const done = "end of the block"
	cmd := exec.Command("bash", "-e", "-s")
	cmd.Dir, cmd.Env = s.dir, append(os.Environ(), s.env...)
	screen, w, err := os.Pipe()
	keyboard, pipeErr := cmd.StdinPipe()
	if err != nil || pipeErr != nil {
		t.Fatal(err, pipeErr)
	}
	cmd.Stdout, cmd.Stderr = w, w
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	_ = w.Close()
	t.Cleanup(func() { _, _, _ = keyboard.Close(), cmd.Wait(), screen.Close() })
	_, _ = io.WriteString(keyboard, "trap 'kill -9 $(jobs -p) 2>/dev/null; wait' EXIT\n")
	lines := bufio.NewScanner(screen)
	return func(commands string) (output string) {
		t.Helper()
		fmt.Fprintf(keyboard, "{\n%s} </dev/null\necho %s\n", commands, done)
		for lines.Scan() {
			if lines.Text() == done {
				return output
			}
			output += lines.Text() + "\n"
		}
		t.Fatalf("%shas failed:\n%s", commands, output)
		return ""
	}
}

// TestTutorial pastes the tutorial, and compares the output with the page. Where the page pauses, it repeats
// the commands, which only read, until their output is there. Nothing may be left outside the directory.
func TestTutorial(t *testing.T) {
	t.Parallel()
	needPrograms(t)
	s := newShell(t, "STEWARD_CONFIG=", "STEWARD_LISTEN="+lab.FreeAddr(t), "ETCDCTL_COMMAND_TIMEOUT=1m",
		"ETCDCTL_DIAL_TIMEOUT=1m")
	// This also stands in for root's defaults below /var, so that a faulty page does not write to the host.
	outside := t.TempDir()
	for name := range strings.FieldsSeq("STATE_DIRECTORY CACHE_DIRECTORY STEWARD_STATE HOME TMPDIR " +
		"XDG_STATE_HOME XDG_CACHE_HOME XDG_CONFIG_HOME") {
		s.env = append(s.env, name+"="+outside)
	}
	s.run(`mkdir tools; ln -s "$1" tools/etcd; ln -s "$2" tools/etcdctl`, lab.Tool(t, "etcd-3.6"),
		lab.Tool(t, "etcdctl"))
	page := strings.NewReplacer("127.0.0.1:23790", lab.FreeAddr(t), "127.0.0.1:23800", lab.FreeAddr(t)).
		Replace(read(t, lab.Path("docs/start/first-backup.md")))
	paste, blocks := pasteInto(t, s), pastedBlock.FindAllStringSubmatch(page, -1)
	paste("PATH=$PWD/tools:$PATH\n")
	if !slices.ContainsFunc(blocks, func(b []string) bool { return strings.Contains(b[1], "steward restore") }) {
		t.Fatal("the page's commands were not found")
	}
	for _, b := range blocks {
		commands, shown := pause.ReplaceAllString(b[1], ""), b[2]
		if commands != b[1] {
			tolerant := "{\n" + commands + "} || :\n"
			lab.Eventually(t, time.Minute, commands, func() error { return shows(paste(tolerant), shown) })
		} else if err := shows(paste(commands), shown); err != nil {
			t.Fatalf("%s%v", commands, err)
		}
	}
	if left := s.run(`find "$1" -mindepth 1`, outside); left != "" {
		t.Errorf("the tutorial has left files outside its directory:\n%s", left)
	}
}
