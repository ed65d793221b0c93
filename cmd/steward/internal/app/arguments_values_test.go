package app

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
)

// spellings returns the flags as they are typed, and those of them that take a value.
func spellings(flags []*command.Flag) (every, valued []string) {
	for _, f := range flags {
		for _, name := range f.Names() {
			flag := "--"[:min(2, len(name))] + name
			if every = append(every, flag); f.Placeholder() != "" {
				valued = append(valued, flag)
			}
		}
	}
	return every, valued
}

// TestEveryFlagNeedsItsValue passes every flag of every command without a value, with a blank one, and
// before other flags. Each pair of flags is tried in one of the commands that have both.
func TestEveryFlagNeedsItsValue(t *testing.T) {
	t.Parallel()
	pairs, mayBeEmpty := map[[2]string]bool{}, map[string]bool{}
	tree := Tree(Options{})
	for _, c := range tree.Root.All()[1:] {
		path := c.Path()
		every, valued := spellings(c.Accepted())
		for _, flag := range valued {
			refused := func(words ...string) bool {
				_, err := tree.Parse(append(strings.Fields(path), words...)...)
				return fail.ExitCode(err) == fail.Usage && strings.HasPrefix(err.Error(), flag+" ")
			}
			lines := [][]string{{flag}, {flag, "--dry-run"}, {flag, " \t"}, {flag + "=,"}}
			if c.Commands == nil { // a group would take the argument for a command
				lines = append(lines, []string{"m3", flag})
			}
			for _, next := range append(every, "--", "--dryrun", "-dry-run", "—dry-run", "--yes=1", "-y -h") {
				if pair := [2]string{flag, next}; !pairs[pair] {
					pairs[pair], lines = true, append(lines, pair[:])
				}
			}
			for _, line := range lines {
				if !refused(line...) {
					t.Errorf("%s %q is accepted", path, line)
				}
			}
			if refused(flag, "-15m") {
				t.Errorf("%s %s accepts no value", path, flag)
			}
			if !refused(flag, "") || !refused(flag+"=") {
				mayBeEmpty[flag] = true
			}
		}
	}
	// No flag that names a restore point or a target belongs here.
	want := strings.Fields(`--cacert --cert --common-name --encryption-config --key --password-file
		--s3-ca-file --s3-profile --s3-region --selector --to-s3-ca-file --to-s3-profile --to-s3-region
		--user -l`)
	if got := slices.Sorted(maps.Keys(mayBeEmpty)); !slices.Equal(got, want) {
		t.Errorf("an empty value is accepted by %v, want %v", got, want)
	}
}

// TestEveryArgumentNeedsItsValue checks that no command takes a blank argument for an omitted one.
func TestEveryArgumentNeedsItsValue(t *testing.T) {
	tree := Tree(Options{})
	for _, c := range tree.Root.All()[1:] {
		path := c.Path()
		anyText := strings.HasPrefix(path, "keys ") || path == "complete"
		for _, args := range [][]string{{""}, {" "}, {"a", ""}, {"--", "\n"}} {
			_, err := tree.Parse(append(strings.Fields(path), args...)...)
			if refused := fail.ExitCode(err) == fail.Usage; refused == anyText {
				t.Errorf("%s %q: got %v", path, args, err)
			}
		}
	}
}
