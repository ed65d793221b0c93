package repo

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/backup/trust"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/fail"
)

// TestAllowedSigners checks that the newest list of a pinned operator applies. An attacker can neither write
// one, nor restore an older one on a machine that has seen a newer one, nor block the next one.
func TestAllowedSigners(t *testing.T) {
	st, dir := repotest.FileStore(t)
	alice, mallory, m1, m2 := repotest.NewHost(t, "alice"), repotest.NewHost(t, "mallory"),
		repotest.NewHost(t, "m1"), repotest.NewHost(t, "m2")
	state := t.TempDir()
	machine := func(state string) *Repo {
		p := repotest.NewHost(t, "here").Policy()
		p.Ring.Add(alice.Pin(), trust.Operator)
		p.StateDir = state
		return openAs(t, st, "main", p)
	}
	allow := func(r *Repo, by repotest.Host, h repotest.Host) error {
		return r.Signers().Change(t.Context(), by.Signer, false,
			func(l *trust.AllowedSigners) (bool, error) { return l.Allow(h.Pin(), trust.Host, repotest.Day) })
	}
	trusted := func(r *Repo, wantWarning string) (hosts []string) {
		t.Helper()
		warning, err := r.Signers().Apply(t.Context())
		if err != nil || !strings.Contains(warning, wantWarning) || (warning == "") != (wantWarning == "") {
			t.Errorf("warning %q, %v, want %q", warning, err, wantWarning)
		}
		for _, p := range r.Trust().Pins() {
			if p.Roles == trust.Host && p.Revoked.IsZero() {
				hosts = append(hosts, p.Host)
			}
		}
		return hosts
	}
	if err := allow(machine(""), alice, m1); err != nil {
		t.Fatal(err)
	}
	if err := allow(machine(""), alice, m2); err != nil {
		t.Fatal(err)
	}
	if got := trusted(machine(state), ""); !cmp.Equal(got, []string{"m1", "m2"}) {
		t.Errorf("trusted: %v", got)
	}

	// A later list of an attacker, and garbage after it.
	other := repotest.NewHost(t, "elsewhere").Policy()
	other.Ring.Add(mallory.Pin(), trust.Operator)
	if err := allow(openAs(t, st, "main", other), mallory, mallory); err == nil ||
		fail.ExitCode(err) != fail.Unsafe {
		t.Errorf("a list after one of an unknown operator: %v, want a refusal", err)
	}
	err := openAs(t, st, "main", other).Signers().Change(t.Context(), mallory.Signer, true,
		func(l *trust.AllowedSigners) (bool, error) {
			return l.Allow(mallory.Pin(), trust.Host, repotest.Day)
		})
	if err != nil {
		t.Fatal(err)
	}
	repotest.PutRaw(t, st, "main/signers/00000009.json", []byte("garbage"))
	if got := trusted(machine(""), "ignored: 2"); !cmp.Equal(got, []string{"m1", "m2"}) {
		t.Errorf("with foreign lists: %v", got)
	}
	for serial := range 600 { // more than signersTries
		repotest.PutRaw(t, st, fmt.Sprintf("main/signers/%08d.json", 10+serial), []byte("garbage"))
	}
	if got := trusted(machine(""), "ignored: 510"); !cmp.Equal(got, []string{"m1", "m2"}) {
		t.Errorf("below 600 foreign lists: %v", got)
	}
	for serial := range 600 {
		if err := os.Remove(filepath.Join(dir, "main", "signers",
			fmt.Sprintf("%08d.json", 10+serial))); err != nil {
			t.Fatal(err)
		}
	}

	// A machine remembers the newest list after it was deleted from the store.
	for _, name := range []string{"00000002", "00000003", "00000009"} {
		if err := os.Remove(filepath.Join(dir, "main", "signers", name+".json")); err != nil {
			t.Fatal(err)
		}
	}
	if got := trusted(machine(state), "list 2 of allowed signers"); !cmp.Equal(got, []string{"m1", "m2"}) {
		t.Errorf("after an older list was brought back: %v", got)
	}
	r := machine(state)
	err = r.Signers().Change(t.Context(), alice.Signer, false, func(l *trust.AllowedSigners) (bool, error) {
		l.Revoke(m2.Pin(), repotest.Day)
		return true, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if got := trusted(machine(""), ""); !cmp.Equal(got, []string{"m1"}) {
		t.Errorf("after m2 was revoked: %v", got)
	}
	if err := allow(machine(""), alice, m2); !errors.Is(err, trust.ErrRevoked) {
		t.Errorf("a revoked key again: %v", err)
	}
}
