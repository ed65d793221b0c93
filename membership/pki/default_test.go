package pki

import (
	"errors"
	"path/filepath"
	"testing"

	"etcd-steward/internal/certs"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
)

// TestNoCA: `tls recover` must recognize each error that advises a new CA, which would not help it.
func TestNoCA(t *testing.T) {
	empty := t.TempDir()
	_, onMachine := CAOnMachine(host.Detect(empty), "", true)
	_, inDirectory := LocateCA(empty)
	_, missing := LocateCA(filepath.Join(empty, "missing"))
	for _, err := range []error{onMachine, inDirectory, missing} {
		if !errors.Is(err, certs.ErrNoCA) || fail.ExitCode(err) != fail.Usage || fail.AdviceOf(err).IsZero() {
			t.Errorf("got %v, with the hint %q", err, fail.HintOf(err))
		}
	}
}
