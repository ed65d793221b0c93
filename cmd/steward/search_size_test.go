package main

import (
	"bytes"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/cli"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/synthetic"
)

// TestSearchCosts asks about four hours of history. No command downloads a segment twice, a question about
// one object reads little more than the hour without an index, and a command without a cache still answers.
func TestSearchCosts(t *testing.T) {
	lab.SkipShort(t)
	t.Parallel()
	const hour, key = 360, "/registry/configmaps/team-1/settings"
	r := forge.Must(synthetic.Generate(t.Context(), t.TempDir(), synthetic.Options{
		Nodes: 3, History: 4 * time.Hour, SnapshotAge: 3 * time.Hour, Seed: lab.Seed(t),
	}))
	s := r.Serve(t, 0)
	for _, c := range []struct {
		args, want string
		segments   int
	}{
		{"keys history " + key, key, hour + 5},
		{"kube history configmap/settings -n team-1", "data.owner", hour + 5},
		{"kube get configmap/settings -n team-1 -o yaml", "edited:", hour + 5},
		{"kube history --deleted", "namespaces/shop", 4 * hour},
	} {
		dir := t.TempDir()
		out, err := s.Command("steward", dir, strings.Fields(c.args)...).Output()
		got := s.TakeTraffic()
		if err != nil || !bytes.Contains(out, []byte(c.want)) || len(got.Segments) > c.segments ||
			slices.Max(slices.Collect(maps.Values(got.Segments))) > 1 || got.Requests-got.Downloads > 50 {
			t.Errorf("%s: %d requests, with %d downloads of %d segments: %v\n%s", c.args, got.Requests,
				got.Downloads, len(got.Segments), err, out)
		}
		cmd := s.Command("steward", dir, strings.Fields(c.args)...)
		cmd.Env = append(cmd.Env, "TMPDIR="+filepath.Join(dir, "missing"))
		if again, err := cmd.Output(); err != nil || !bytes.Equal(again, out) {
			t.Errorf("%s, without room: %v\n%s", c.args, err, again)
		}
		s.TakeTraffic()
	}
}

// TestSearchOnATerminal holds the store up near the end of a search. The screen must by then have the first
// row, and a bar below it.
func TestSearchOnATerminal(t *testing.T) {
	lab.SkipShort(t)
	t.Parallel()
	r := forge.Must(synthetic.Generate(t.Context(), t.TempDir(), synthetic.Options{
		Nodes: 3, History: 20 * time.Minute, Seed: lab.Seed(t),
	}))
	names := forge.Must(filepath.Glob(filepath.Join(r.Store(), "main/*/changes/2*/*")))
	s := r.Serve(t, 0)
	release := s.Hold(filepath.Base(names[len(names)/2]))
	defer release()
	cmd := s.Command("steward", t.TempDir(), "keys", "history", "/registry/configmaps/team-1/settings")
	_, seen, tty := cli.Attended(t)
	cmd.Stdout, cmd.Stderr, cmd.Env = tty, tty, append(cmd.Env, "TERM=xterm")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	lab.Eventually(t, time.Minute, "a row, and then a bar", func() error {
		if _, below, _ := strings.Cut(seen(), "team-1/settings"); !strings.Contains(below, "search") {
			return os.ErrNotExist
		}
		return nil
	})
	release()
	if err := cmd.Wait(); err != nil {
		t.Errorf("%v: %s", err, seen())
	}
}
