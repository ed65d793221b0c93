package compat

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
)

// TestKeepBesidePrevious: the previous release shows and copies a keep, and its prune causes no warning.
// The prune of a release up to 0.5.0 does.
func TestKeepBesidePrevious(t *testing.T) {
	lab.Soak(t)
	s, etcd := newReader(t), lab.StartEtcd(t, lab.EtcdOptions{Version: etcdVersion})
	previous := site{lab.Tool(t, "previous/steward"), s.dir}
	s.runSteward(t, "identity new", s.dir+"/identity.txt")
	s.writeConfig(t, etcd.Endpoint(0), "encryption: {none: true}")
	check(t, os.Mkdir(s.dir+"/store", 0o700))
	s.runSteward(t, "backup create --keep 90d --note", "before 1.35")
	s.runSteward(t, "backup verify --all")
	s.runSteward(t, "backup prune --yes")
	remark := regexp.MustCompile(`(?i)coordination|not written by|ignored|damaged|older steward`)
	copied := t.TempDir()
	for _, try := range []struct {
		by    site
		words string
	}{
		{s, "backup list"},
		{previous, "backup create"},
		{previous, "backup list"},
		{previous, "backup verify --all"},
		{previous, "backup prune --yes"},
		{previous, "backup copy --to " + copied},
		{previous, "backup verify --all --store " + copied},
	} {
		if out := try.by.expectExit(t, fail.OK, "", try.words); remark.MatchString(out) {
			t.Errorf("%s %s:\n%s", try.by.steward, try.words, out)
		}
	}
	for _, by := range []site{previous, s} {
		for _, words := range []string{"backup list", "backup list --store " + copied} {
			if out := by.expectExit(t, fail.OK, "before 1.35", words); strings.Contains(out, "older steward") {
				t.Errorf("%s %s:\n%s", by.steward, words, out)
			}
		}
	}
	// Those releases note their prune, but not that they honour keeps.
	check(t, os.Remove(s.dir+"/store/main/coordination/retention/keeps.json"))
	s.expectExit(t, fail.OK, "(?s)was that of an older steward.*before 1.35", "backup list")
}
