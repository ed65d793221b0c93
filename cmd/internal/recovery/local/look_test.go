package local

import (
	"os"
	"slices"
	"testing"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/session"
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
