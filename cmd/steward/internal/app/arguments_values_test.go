package app

import (
	"slices"
	"strings"
	"testing"

	"etcd-steward/cmd/internal/session"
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
	pairs := map[[2]string]bool{}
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
		}
	}
}

// TestEmptyValues passes an empty value to every flag of every command. No flag that selects a point, member,
// store, endpoint, target, namespace, prefix, pin or retention belongs in these lists, and no reason.
func TestEmptyValues(t *testing.T) {
	t.Parallel()
	none := strings.Fields(`--cacert --cert --common-name --encryption-config --key --password-file
		--s3-ca-file --s3-profile --s3-region --to-s3-ca-file --to-s3-profile --to-s3-region --user`)
	unset := strings.Fields(`--dial-timeout --initial-cluster-token --s3-endpoint --s3-kms-key --s3-sse
		--spool-dir --to-s3-endpoint --wal-dir --azure-account --azure-client-id --azure-endpoint
		--azure-identity --azure-key-file --azure-sas-token-file`)
	preserving := []string{
		"alarm disarm", "backup compact", "backup create", "backup kit", "backup trust add", "pause", "restore",
		"backup trust adopt", "defrag", "member add", "member move-leader", "member promote", "restore data-dir",
	}
	tree := Tree(Options{})
	for _, c := range tree.Root.All()[1:] {
		harmless := c.Changes == session.ChangesNothing || slices.Contains(preserving, c.Path())
		_, valued := spellings(c.Accepted())
		for _, flag := range valued {
			want := "refused"
			switch {
			case slices.Contains(none, flag), harmless && (flag == "--selector" || flag == "-l"):
				want = "none"
			case slices.Contains(unset, flag), harmless && (flag == "--cluster" || flag == "--config"):
				want = "unset"
			}
			for _, words := range [][]string{{flag, "", "--yes"}, {"--s3-sse", "", "--yes", flag + "="}} {
				call, err := tree.Parse(append(words, strings.Fields(c.Path())...)...)
				got := "none"
				switch {
				case fail.ExitCode(err) == fail.Usage:
					got = "refused"
				case slices.Equal(call.RepeatAll(), []string{"--yes"}):
					got = "unset"
				}
				if got != want {
					t.Errorf("%s %q: %s (%v), want %s", c.Path(), words, got, err, want)
				}
			}
		}
	}
}

// TestEveryArgumentNeedsItsValue checks that no command takes a blank argument for an omitted one.
func TestEveryArgumentNeedsItsValue(t *testing.T) {
	tree := Tree(Options{})
	for _, c := range tree.Root.All()[1:] {
		path := c.Path()
		anyText := strings.HasPrefix(path, "keys ") || path == "complete" || path == "member start"
		for _, args := range [][]string{{""}, {" "}, {"a", ""}, {"--", "\n"}} {
			_, err := tree.Parse(append(strings.Fields(path), args...)...)
			if refused := fail.ExitCode(err) == fail.Usage; refused == anyText {
				t.Errorf("%s %q: got %v", path, args, err)
			}
		}
	}
}
