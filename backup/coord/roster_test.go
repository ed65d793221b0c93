package coord

import (
	"context"
	"crypto/ed25519"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newSigner() *trust.Signer {
	_, private, _ := ed25519.GenerateKey(nil)
	return trust.NewSigner(private)
}

func newHost(name string) trust.Pin { return trust.Pin{Host: name, Key: newSigner().Key()} }

// newRoster returns a repository whose roster lists m1, the roster's file, and the key of the code.
func newRoster(t *testing.T) (d *object.Documents, file string, code *trust.Signer) {
	dir, code := t.TempDir(), newSigner()
	st, err := store.Open(t.Context(), store.Config{URL: dir})
	must(t, err)
	d = &object.Documents{
		Store: st, Cluster: "main", Trust: &trust.Policy{RosterKey: code.Key(), StateDir: t.TempDir()},
	}
	must(t, ReplaceRoster(t.Context(), d, code, &Roster{Hosts: []trust.Pin{newHost("m1")}}))
	return d, filepath.Join(dir, rosterKey), code
}

func wantHosts(t *testing.T, d *object.Documents, want string) {
	t.Helper()
	hosts, err := RosterHosts(t.Context(), d)
	must(t, err)
	var names []string
	for _, p := range hosts {
		names = append(names, p.Host)
	}
	slices.Sort(names)
	if got := strings.Join(names, " "); got != want {
		t.Errorf("hosts are %q, want %q", got, want)
	}
}

// TestCopyRoster checks that a copy follows the roster, and that an older or a forged one replaces nothing.
func TestCopyRoster(t *testing.T) {
	from, file, code := newRoster(t)
	st, err := store.Open(t.Context(), store.Config{URL: t.TempDir()})
	must(t, err)
	to := &object.Documents{Store: st, Cluster: "main", Trust: &trust.Policy{RosterKey: code.Key()}}
	copyAs := func(stored time.Duration, want string) {
		t.Helper()
		must(t, os.Chtimes(file, time.Time{}, time.Now().Add(stored)))
		must(t, CopyRoster(t.Context(), from, to))
		wantHosts(t, to, want)
	}
	copyAs(0, "m1")
	must(t, JoinRoster(t.Context(), from, code, newHost("m2")))
	copyAs(-time.Hour, "m1")
	copyAs(time.Hour, "m1 m2")
	must(t, ReplaceRoster(t.Context(), from, code, &Roster{Hosts: []trust.Pin{newHost("m1")}}))
	copyAs(time.Hour, "m1 m2")
	forged := &Roster{Hosts: []trust.Pin{newHost("a"), newHost("b"), newHost("c")}}
	must(t, ReplaceRoster(t.Context(), from, newSigner(), forged))
	copyAs(time.Hour, "m1 m2")
}

// denying refuses to describe an object, like S3 for one that belongs to another account.
type denying struct {
	store.Store
	etag string // of that object; "": all
}

func (s denying) Head(ctx context.Context, key string) (store.Info, error) {
	if info, err := s.Store.Head(ctx, key); s.etag != "" && info.ETag != s.etag {
		return info, err
	}
	return store.Info{}, &store.Error{Op: "head", Key: key, Kind: store.Denied, Err: os.ErrPermission}
}

// TestUnusableRoster checks that the remembered hosts apply if the store refuses to return the roster.
func TestUnusableRoster(t *testing.T) {
	d, _, _ := newRoster(t)
	wantHosts(t, d, "m1")
	d.Store = denying{Store: d.Store}
	wantHosts(t, d, "m1")
}

// TestReplaceRosterDenied checks that an object that cannot be read is replaced, unless that does not help.
func TestReplaceRosterDenied(t *testing.T) {
	d, _, code := newRoster(t)
	info, err := d.Store.Head(t.Context(), rosterKey)
	must(t, err)
	d.Store = denying{d.Store, info.ETag}
	if _, err := ReadRoster(t.Context(), d, code.Key()); !errors.Is(err, ErrUnusableRoster) {
		t.Errorf("read: %v", err)
	}
	must(t, ReplaceRoster(t.Context(), d, code, &Roster{Hosts: []trust.Pin{newHost("m2")}}))
	wantHosts(t, d, "m2")
	d.Store = denying{Store: d.Store}
	if err := ReplaceRoster(t.Context(), d, code, &Roster{}); !errors.Is(err, store.Denied) {
		t.Errorf("a roster that nobody can read: %v", err)
	}
}

func TestJoinAtOnce(t *testing.T) {
	d, _, code := newRoster(t)
	var wg sync.WaitGroup
	m2 := newHost("m2")
	for _, p := range []trust.Pin{m2, newHost("m3"), m2} {
		wg.Go(func() {
			if err := JoinRoster(t.Context(), d, code, p); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	wantHosts(t, d, "m1 m2 m3")
}

// TestRosterInHostileStore checks that nothing without the code's signature is read, joined or pinned.
func TestRosterInHostileStore(t *testing.T) {
	evil := &Roster{Hosts: []trust.Pin{newHost("evil")}}
	for name, attack := range map[string]func(*testing.T, *object.Documents, string, *trust.Signer){
		"another key": func(t *testing.T, d *object.Documents, _ string, _ *trust.Signer) {
			must(t, ReplaceRoster(t.Context(), d, newSigner(), evil))
		},
		"another cluster": func(t *testing.T, d *object.Documents, _ string, code *trust.Signer) {
			must(t, ReplaceRoster(t.Context(), &object.Documents{Store: d.Store, Cluster: "test"}, code, evil))
		},
		"unsigned": func(t *testing.T, _ *object.Documents, file string, _ *trust.Signer) {
			doc, err := object.Seal(rosterKind, rosterFormat, evil)
			must(t, errors.Join(err, os.WriteFile(file, doc, 0o600)))
		},
		"copied signature": func(t *testing.T, _ *object.Documents, file string, _ *trust.Signer) {
			text, err := os.ReadFile(file)
			must(t, err)
			_, rest, _ := strings.Cut(string(text), `"signature": "`)
			rest, _, _ = strings.Cut(rest, `"`)
			signature, err := trust.ParseSignature(rest)
			must(t, err)
			doc, err := object.Seal(rosterKind, rosterFormat, evil)
			must(t, err)
			doc, err = object.WithSignature(doc, signature)
			must(t, errors.Join(err, os.WriteFile(file, doc, 0o600)))
		},
		"empty": func(t *testing.T, _ *object.Documents, file string, _ *trust.Signer) {
			must(t, os.WriteFile(file, nil, 0o600))
		},
	} {
		t.Run(name, func(t *testing.T) {
			d, file, code := newRoster(t)
			attack(t, d, file, code)
			want := ErrUnusableRoster
			if name == "another key" {
				want = ErrForeignRoster
			}
			if _, err := ReadRoster(t.Context(), d, code.Key()); !errors.Is(err, want) {
				t.Errorf("read: %v", err)
			}
			if err := JoinRoster(t.Context(), d, code, newHost("m2")); !errors.Is(err, want) {
				t.Errorf("join: %v", err)
			}
			wantHosts(t, d, "")
		})
	}
}

// TestRosterRemembered checks that neither an older roster nor a deleted one removes a host.
func TestRosterRemembered(t *testing.T) {
	d, file, code := newRoster(t)
	old, err := os.ReadFile(file)
	must(t, err)
	must(t, JoinRoster(t.Context(), d, code, newHost("m2")))
	wantHosts(t, d, "m1 m2")
	must(t, os.WriteFile(file, old, 0o600))
	wantHosts(t, d, "m1 m2")
	must(t, os.Remove(file))
	wantHosts(t, d, "m1 m2")
	d.Trust.RosterKey = newSigner().Key()
	wantHosts(t, d, "")
}
