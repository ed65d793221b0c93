package main

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"etcd-steward/internal/term"
)

const columns = 80

// bold is decided at the start, before the demo clears its environment.
var bold = term.IsTerminal(os.Stdout) && os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb"

func say(format string, a ...any) { fmt.Printf(format+"\n", a...) }

func heading(format string, a ...any) {
	if bold {
		format = "\x1b[1m" + format + "\x1b[0m"
	}
	say(format, a...)
}

// showCommand prints a command as it would be typed. Lines break only before a flag.
func showCommand(program string, args []string) {
	parts := strings.Split(strings.Join(args, " "), " --")
	line := "$ " + program + " " + parts[0]
	for _, flag := range parts[1:] {
		if len(line+" --"+flag+` \`) > columns {
			say(`%s \`, line)
			line = "   "
		}
		line += " --" + flag
	}
	say("%s", line)
}

// margin matches a field's label, or the indentation of any other line.
var margin = regexp.MustCompile(`^([A-Z][a-z ]{1,20}: )? *`)

// showOutput prints a program's output, and folds long lines between words.
func showOutput(text string) {
	for line := range strings.SplitSeq(strings.TrimSuffix(text, "\n"), "\n") {
		if len(line) <= columns {
			say("%s", line)
			continue
		}
		left := margin.FindString(line)
		for _, part := range term.Wrap(line[len(left):], columns-len(left)) {
			say("%s%s", left, part)
			left = strings.Repeat(" ", len(left))
		}
	}
}

// showFields prints some fields of a long report, and says how much is left out.
func showFields(report string, labels ...string) {
	omitted := 0
	for line := range strings.Lines(report) {
		if label, _, _ := strings.Cut(line, ":"); slices.Contains(labels, label) {
			showOutput(line)
		} else {
			omitted++
		}
	}
	say("[%s]", term.Counted(omitted, "more line", "more lines"))
}
