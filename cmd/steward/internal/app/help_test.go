package app

import (
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"mvdan.cc/sh/v3/expand"
	"mvdan.cc/sh/v3/syntax"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/input"
)

func outputOf(t *testing.T, line string) string {
	t.Helper()
	var out strings.Builder
	tree := Tree(Options{Env: session.Env{Stdout: &out, Stderr: &out}})
	if code := tree.Run(t.Context(), strings.Fields(line)...); code != fail.OK {
		t.Fatalf("%s: exit %d: %s", line, code, &out)
	}
	return out.String()
}

func TestHelpFitsScreen(t *testing.T) {
	heights := map[string]int{"": 24}
	for _, c := range Tree(Options{}).Root.All() {
		heights[c.Path()+" --help"] = 40
	}
	for typed, height := range heights {
		lines := strings.Split(strings.TrimSpace(outputOf(t, typed)), "\n")
		if len(lines) > height {
			t.Errorf("steward %s has %d lines, want at most %d", typed, len(lines), height)
		}
		for _, line := range lines {
			if n := utf8.RuneCountInString(line); n > 80 {
				t.Errorf("steward %s has a line of %d columns: %s", typed, n, line)
			}
		}
	}
}

// TestHelpIsComplete checks that both levels name every flag, and that nothing is missing from the full one.
func TestHelpIsComplete(t *testing.T) {
	unwrapped := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	for _, c := range Tree(Options{}).Root.All() {
		short, full := outputOf(t, "help "+c.Path()), outputOf(t, c.Path()+" --help-all")
		for _, f := range c.Shown() {
			if len(c.Commands) == 0 && !strings.Contains(short, "--"+f.Name()) ||
				!strings.Contains(full, "\n   --"+f.Name()) {
				t.Errorf("the help of %q lacks --%s", c.Path(), f.Name())
			}
		}
		if !strings.Contains(unwrapped(full), unwrapped(c.Help+" "+c.Details)) {
			t.Errorf("%s --help-all lacks the details", c.Path())
		}
	}
}

// TestExamples checks that every command has an example, which steward accepts as a shell passes it.
func TestExamples(t *testing.T) {
	for _, c := range Tree(Options{}).Root.All() {
		own := len(c.Commands) > 0 || c.Hidden || c.Name == "version"
		for _, args := range stewardCalls(t, strings.Join(c.Examples, "\n")) {
			if err := checkLine(args); err != nil {
				t.Errorf("%s: example %q: %v", c.Path(), args, err)
			}
			if !strings.HasPrefix(strings.Join(args, " "), c.Path()) {
				continue
			}
			own = true
			for _, word := range args {
				f := c.Flag(input.FlagName(word))
				if strings.HasPrefix(word, "--") && f != nil && !slices.Contains(c.Shown(), f) {
					t.Errorf("%s: an example uses %s, which the help does not list", c.Path(), word)
				}
			}
		}
		if !own {
			t.Errorf("%s has no example", c.Path())
		}
	}
}

func checkLine(args []string) error {
	c, err := Tree(Options{}).Parse(args...)
	if err != nil {
		return err
	}
	return c.Check()
}

// stewardCalls returns the arguments of each steward command in a shell script. It executes nothing.
func stewardCalls(t *testing.T, script string) (calls [][]string) {
	t.Helper()
	file, err := syntax.NewParser().Parse(strings.NewReader(script), "")
	if err != nil {
		t.Errorf("%s: %v", script, err)
		return nil
	}
	syntax.Walk(file, func(n syntax.Node) bool {
		call, ok := n.(*syntax.CallExpr)
		if !ok {
			return true
		}
		var words []string
		for _, arg := range call.Args {
			word, err := expand.Literal(&expand.Config{Env: expand.FuncEnviron(strings.ToUpper)}, arg)
			if err != nil { // the output of another command
				word = "0"
			}
			words = append(words, word)
		}
		if i := slices.Index(words, "steward"); i == 0 || i == 1 && words[0] == "sudo" {
			calls = append(calls, words[i+1:])
		}
		return true
	})
	return calls
}

// TestHelpIsGrouped also checks what a person sees of it on the first screen.
func TestHelpIsGrouped(t *testing.T) {
	lines := strings.Split(outputOf(t, "--help"), "\n")
	first := strings.Join(lines[:24], "\n")
	for _, want := range []string{"steward recover", "setup", "health", "backup", "recover", "restore", "kube"} {
		if !strings.Contains(first, "\n   "+want+" ") {
			t.Errorf("the first screen lacks %s:\n%s", want, first)
		}
	}
	for _, c := range Tree(Options{}).Root.Commands {
		if !c.Hidden && c.Task == "" {
			t.Errorf("%s is in no group of the help", c.Name)
		}
	}
}
