package app

import (
	"slices"
	"strings"
	"testing"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
)

// TestFlagsStandAnywhere also checks that an argument after -- is no flag.
func TestFlagsStandAnywhere(t *testing.T) {
	for in, want := range map[string]string{
		"":                                         "",
		"--store s3://b/p backup list":             "backup list --store s3://b/p",
		"backup --cluster x show ID -o json":       "backup show ID --cluster x --output json",
		"backup show ID --store=file:///x -y":      "backup show ID --yes --store file:///x",
		"backup verify A --deep B --cluster x":     "backup verify A B --deep --cluster x",
		"backup show -- -ID --store x --cluster y": "backup show -ID --store x --cluster y",
		"backup export X --to -":                   "backup export X --to -",
		"restore --to-time -15m":                   "restore --to-time -15m",
		"backup export X --to -old.db":             "backup export X --to -old.db",
		"compact --force=--why":                    "compact --force=--why",
		"member add M HTTPS://H:1":                 "member add M https://H:1",
		"health --endpoints=Http://A,HTTP://B":     "health --endpoints http://A,http://B",
		"keys get HTTPS://H":                       "keys get HTTPS://H",
		"-v":                                       "--version",
	} {
		c, err := Tree(Options{}).Parse(strings.Fields(in)...)
		if err != nil {
			t.Errorf("%s: %v", in, err)
		} else if got := strings.Join(c.Again().Commands()[0].Words[1:], " "); got != want {
			t.Errorf("%s is read as %s, want %s", in, got, want)
		}
	}
	for in, want := range map[string]string{
		"bakup": "did you mean `steward backup`?", "backup list --unknown value": "steward backup list --help",
	} {
		_, err := Tree(Options{}).Parse(strings.Fields(in)...)
		if fail.ExitCode(err) != fail.Usage || fail.AdviceOf(err).String() != want {
			t.Errorf("%s: got %v, hint %q", in, err, fail.AdviceOf(err).String())
		}
	}
}

// TestFlagsMeanOneThing checks that a flag's name decides whether a value follows, and that each flag of a
// command has its own name and variable.
func TestFlagsMeanOneThing(t *testing.T) {
	tree, names := Tree(Options{}), map[string]bool{}
	for _, c := range tree.Root.All() {
		variables := command.Variables(c.Accepted())
		for i, f := range c.Accepted() {
			value := f.Placeholder() != ""
			if slices.Index(variables, variables[i]) != i {
				t.Errorf("%s: --%s fills the variable of another flag", c.Path(), f.Name())
			}
			for _, name := range f.Names() {
				if names[name] = true; tree.TakesValue(name) != value {
					t.Errorf("%s: --%s takes a value here and none elsewhere, or the other way round", c.Path(), name)
				}
				if c.Flag(name) != f {
					t.Errorf("%s: two flags are called --%s", c.Path(), name)
				}
				if value && (strings.Contains(name, "secret") || strings.HasSuffix(name, "password")) {
					t.Errorf("%s: --%s would show a secret to every user of the machine", c.Path(), name)
				}
			}
		}
	}
	if len(names) < 40 {
		t.Errorf("only %d flags were checked", len(names))
	}
}
