package app

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/term"
)

const referenceHead = `# Commands

This page is generated from ` + "`steward COMMAND --help-all`" + `, and ` + "`man steward`" + ` has the same text. The flags
that several commands share are explained [at the end](#shared-flags). For the daemon, read ` + "`man stewardd`" + `.
`

// TestCommandReference keeps the manual's page equal to the help. STEWARD_UPDATE=1 writes the page.
func TestCommandReference(t *testing.T) {
	var want, index string
	var shared []string
	for _, c := range Tree(Options{}).Root.All() {
		if c.Hidden {
			continue
		}
		text, rows := referenceOf(t, c)
		want += "\n## " + strings.TrimSpace("steward "+c.Path()) + "\n\n```text\n" + text + "```\n"
		shared = append(shared, rows...)
		if c.Path() != "" && !strings.Contains(c.Path(), " ") {
			index += fmt.Sprintf("- [%s](#steward-%[1]s): %s\n", c.Path(), c.Summary)
		}
	}
	want = referenceHead + "\n" + index + want
	slices.Sort(shared)
	want += "\n## Shared flags\n\n```text\n" + strings.Join(slices.Compact(shared), "") + "```\n"
	const page = "../../../../docs/reference/commands.md"
	if os.Getenv("STEWARD_UPDATE") != "" {
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil { //nolint:gosec // a public page
			t.Fatal(err)
		}
	}
	if have, err := os.ReadFile(page); string(have) != want {
		t.Errorf("docs/reference/commands.md is stale, and STEWARD_UPDATE=1 writes it: %v", err)
	}
}

// referenceOf returns a command's help, which only names the shared flags, and the rows of those flags.
func referenceOf(t *testing.T, c *command.Spec) (text string, shared []string) {
	text, options, _ := strings.Cut(outputOf(t, c.Path()+" --help-all"), "\nOPTIONS:\n")
	var own, names []string
	for line := range strings.Lines(strings.TrimSpace(options)) {
		label, usage, _ := strings.Cut(strings.TrimSpace(line), "  ")
		name := strings.TrimSuffix(strings.Fields(label)[0], ",")
		row := "   " + label + "\n      " + strings.Join(term.Wrap(strings.TrimSpace(usage), 74), "\n      ") + "\n"
		switch {
		case slices.ContainsFunc(c.Flags, func(f *command.Flag) bool { return "--"+f.Name() == name }):
			own = append(own, row)
		case !strings.HasPrefix(name, "--help"):
			shared, names = append(shared, row), append(names, name)
		}
	}
	if len(own) > 0 {
		text += "\nOPTIONS:\n" + strings.Join(own, "")
	}
	if len(names) > 0 {
		text += "\nSHARED FLAGS:\n   " + strings.Join(term.Wrap(strings.Join(names, " "), 77), "\n   ") + "\n"
	}
	return text, shared
}
