package store_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"etcd-steward/backup/store"
	"etcd-steward/integration/lab"
)

// TestRenewedSecret needs a server that checks signatures: only they show which secret was used.
func TestRenewedSecret(t *testing.T) {
	server := lab.StartS3(t, lab.S3Options{})
	config := server.StoreConfigFor(server.Access, "the-former-secret")
	config.S3.KeyFiles.SecretAccessKey = filepath.Join(t.TempDir(), "secret")
	st, err := store.Open(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		secret string
		want   error
	}{{"the-former-secret", store.BadCredentials}, {server.Secret, store.NotFound}} {
		err = os.WriteFile(config.S3.KeyFiles.SecretAccessKey, []byte(step.secret), 0o600)
		if err != nil {
			t.Fatal(err)
		}
		_, err = st.Get(t.Context(), "absent", 0, -1)
		if !errors.Is(err, step.want) {
			t.Errorf("got %v, want %v", err, step.want)
		}
	}
}
