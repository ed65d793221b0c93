package recovercmd

import (
	"context"
	"os"
	"testing"

	"filippo.io/age"

	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/recovery/local"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/integration/forge"
)

// TestCheckIdentities has a recipient that was changed after the last backup.
func TestCheckIdentities(t *testing.T) {
	old, configured := forge.Must(age.GenerateX25519Identity()), forge.Must(age.GenerateX25519Identity())
	rotated := recovery.Store{
		NeedsIdentity: true, Recipients: []string{old.Recipient().String()},
		NewRecipients: []string{configured.Recipient().String()},
	}
	empty := rotated
	empty.Recipients = nil
	for i, c := range []struct {
		store recovery.Store
		use   string
		ids   []age.Identity
		fits  bool
	}{
		{rotated, "", []age.Identity{configured}, false},
		{rotated, "", []age.Identity{old}, false},
		{rotated, "", []age.Identity{old, configured}, true},
		{rotated, recovery.UseStore, []age.Identity{configured}, false},
		{rotated, recovery.UseStore, []age.Identity{old}, true},
		{rotated, recovery.UseSurvivor, []age.Identity{configured}, true},
		{rotated, "m1", []age.Identity{old}, false},
		{empty, "", []age.Identity{configured}, true},
		{empty, "", nil, false},
		{recovery.Store{}, "", nil, true},
	} {
		err := checkIdentities(c.store, c.use, c.ids)
		if (err == nil) != c.fits {
			t.Errorf("case %d: got %v", i, err)
		}
	}
}

func runOverSSH() *run {
	return &run{Call: &command.Call{Session: session.New(session.Env{})}, options: &options{hosts: []string{"m1"}}}
}

// TestAzureSecretIsReadHere also has a path that exists only on the masters.
func TestAzureSecretIsReadHere(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/here", []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, setting := range []session.Setting{session.AzureKeyFile, session.AzureTokenFile} {
		for file, want := range map[string]string{"/here": "secret\n", "/there": ""} {
			r := runOverSSH()
			r.Set(setting, dir+file)
			if err := r.readAzureSecret(); err != nil || r.Sources.AzureSecret != want {
				t.Errorf("--%s %s: got %q, %v; want %q", setting.Flag, file, r.Sources.AzureSecret, err, want)
			}
		}
	}
}

type lookingWorker struct {
	recordingWorker
	looked local.Secrets
}

func (w *lookingWorker) Look(_ context.Context, secrets local.Secrets) (recovery.Master, error) {
	w.looked = secrets
	return recovery.Master{}, nil
}

func TestAzureSecretIsPassedOn(t *testing.T) {
	w := &lookingWorker{}
	m := &master{call: silent, Worker: w, card: "card"}
	r := runOverSSH()
	r.Sources.AzureSecret, r.masters = "secret", []*master{m}
	forge.Must(r.look(t.Context()))
	forge.Must(m.Do(t.Context(), local.Step{}, local.Secrets{}, ignorePlan))
	if w.looked.AzureSecret != "secret" || w.secrets.AzureSecret != "secret" {
		t.Errorf("the look got %q, and the step %q", w.looked.AzureSecret, w.secrets.AzureSecret)
	}
}
