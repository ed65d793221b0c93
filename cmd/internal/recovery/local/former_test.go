package local

import (
	"strings"
	"testing"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/integration/fixture"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
)

// TestUnsharedFormer: masters that cannot learn who is missing call the cluster whole too early.
func TestUnsharedFormer(t *testing.T) {
	root := t.TempDir()
	fixture.Put(t, root, "steward.yaml",
		"clusters: [{name: main, endpoints: ['http://"+lab.NoListener+"']}]")
	sources := config.Options{Root: root, Path: root + "/steward.yaml"}
	for _, voters := range [][]recovery.Member{{{Name: "m3"}}, nil} {
		var said strings.Builder
		s := forge.Must(session.New(session.Env{Sources: sources, Stderr: &said}).Afresh())
		s.Flags.StateDir = t.TempDir() + "/state"
		forge.Must(0, noteFormer(s, voters))
		shareFormer(t.Context(), s, true)
		if strings.Contains(said.String(), "steward recover") != (voters != nil) {
			t.Errorf("%v are missing, and it says %q", voters, &said)
		}
	}
}
