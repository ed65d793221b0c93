package local

import (
	"context"
	"errors"
	"os"
	"slices"
	"testing"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/integration/fixture"
	"etcd-steward/integration/forge"
)

// TestSecretsLastOneRequest: they reach the configuration of its steps, and no child process or later
// request.
func TestSecretsLastOneRequest(t *testing.T) {
	before := os.Environ()
	m := &Machine{Base: session.New(session.Env{Sources: config.Options{Root: t.TempDir()}})}
	keys := config.S3Keys{ID: "id", Secret: "secret"}
	lent := m.using(Secrets{Login: "root:a:b", Keys: keys})
	step := forge.Must(lent.Base.Step(session.Operation{}, m.Base.Shared()).Afresh())
	if access := forge.Must(step.Access()); access.Username != "root" || step.Sources.Keys != keys {
		t.Errorf("the step has the user %q and the keys %+v", access.Username, step.Sources.Keys)
	}
	if !slices.Equal(before, os.Environ()) {
		t.Error("the environment has changed")
	}
	if later := forge.Must(m.Session()); forge.Must(later.Access()).Username != "" || later.Sources.Keys.ID != "" {
		t.Error("a later request has the secrets")
	}
}

// TestInterruptedLookReadsNoDisk: after Ctrl-C, systemd's answer is missing, and a running etcd would pass
// for one that is down.
func TestInterruptedLookReadsNoDisk(t *testing.T) {
	root, state := t.TempDir(), t.TempDir()
	fixture.Put(t, root, "/etc/systemd/system/etcd.service",
		"[Service]\nExecStart=/usr/bin/etcd --data-dir /data\n")
	fixture.Put(t, root, "/data/member/snap/db", "in use")
	s := forge.Must(session.New(session.Env{Sources: config.Options{Root: root}}).Afresh())
	s.Flags.StateDir = state
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	err := (&look{Session: s, quiet: s.Silent(), machine: s.Machine()}).gather(ctx)
	if left, _ := os.ReadDir(state); !errors.Is(err, context.Canceled) || len(left) > 0 {
		t.Errorf("got %v, and the files %v", err, left)
	}
}
