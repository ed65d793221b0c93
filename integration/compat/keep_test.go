package compat

import (
	"os"
	"regexp"
	"testing"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
)

// TestKeepBesidePrevious: the previous release shows, honours and copies a keep, and finds no damage.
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
	remark := regexp.MustCompile(`(?i)coordination|not written by|ignored|damaged`)
	copied := t.TempDir()
	for _, try := range []struct {
		by    site
		words string
	}{
		{s, "backup list"},
		{previous, "backup create"},
		{previous, "backup list"},
		{previous, "backup verify --all"},
		{previous, "backup prune --yes --keep-last 1"},
		{previous, "backup copy --to " + copied},
		{previous, "backup verify --all --store " + copied},
	} {
		if out := try.by.expectExit(t, fail.OK, "", try.words); remark.MatchString(out) {
			t.Errorf("%s %s:\n%s", try.by.steward, try.words, out)
		}
	}
	for _, by := range []site{previous, s} {
		for _, words := range []string{"backup list", "backup list --store " + copied} {
			by.expectExit(t, fail.OK, "before 1.35", words)
		}
	}
}
