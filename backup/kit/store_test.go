package kit_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/fail"
)

// open returns the kits of a repository as a host with a policy sees them.
func open(t *testing.T, st store.Store, p *trust.Policy) kit.Store {
	t.Helper()
	r, err := repo.Open(t.Context(), st, "main")
	if err != nil {
		t.Fatal(err)
	}
	return kit.StoreOf(r.Trusting(p).Documents())
}

func identity(t *testing.T) *age.X25519Identity {
	t.Helper()
	id, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// put stores a kit and reports whether it was new.
func put(t *testing.T, ks kit.Store, host, content string, at time.Time, to ...age.Recipient) (*kit.Manifest,
	bool,
) {
	t.Helper()
	k, stored, err := ks.Put(t.Context(), host, []byte(content), to, at)
	if err != nil {
		t.Fatal(err)
	}
	return k, stored
}

// TestStoredVersions: a kit is stored when its content or its recipients have changed, and the newest version
// is found also if the clock went backwards.
func TestStoredVersions(t *testing.T) {
	m1, id, other := repotest.NewHost(t, "m1"), identity(t), identity(t)
	ks, day := open(t, repotest.StoreOf(t), m1.Policy()), repotest.Day
	first, stored := put(t, ks, "m1", "one", day, id.Recipient())
	if !stored {
		t.Error("the first kit was not stored")
	}
	same, stored := put(t, ks, "m1", "one", day.Add(time.Hour), id.Recipient())
	if stored || same.ID != first.ID {
		t.Error("an unchanged kit was stored again")
	}
	if _, stored := put(t, ks, "m1", "one", day.Add(time.Hour), id.Recipient(),
		other.Recipient()); !stored {
		t.Error("a new recipient cannot read the kit")
	}
	last, _ := put(t, ks, "m1", "two", day.Add(-time.Hour), id.Recipient())
	found, err := ks.Find(t.Context(), "m1", "")
	if err != nil || found.ID != last.ID {
		t.Fatalf("found %v, want %s: %v", found, last.ID, err)
	}
	for _, k := range []*kit.Manifest{found, first} {
		found, err := ks.Find(t.Context(), "m1", k.ID)
		if err != nil {
			t.Fatal(err)
		}
		content, err := ks.Open(t.Context(), found, []age.Identity{id})
		if want := map[object.SnapshotID]string{first.ID: "one", last.ID: "two"}[k.ID]; err != nil ||
			string(content) != want {
			t.Errorf("%s has %q, want %q: %v", k.ID, content, want, err)
		}
	}
	if _, err := ks.Find(t.Context(), "m2", ""); !errors.Is(err, kit.ErrNoKit) {
		t.Errorf("a host without kit: %v", err)
	}
}

// TestUnencrypted: without recipients nothing is stored.
func TestUnencrypted(t *testing.T) {
	st := repotest.StoreOf(t)
	ks := open(t, st, repotest.NewHost(t, "m1").Policy())
	if _, _, err := ks.Put(t.Context(), "m1", []byte("x"), nil, time.Now()); !errors.Is(err,
		kit.ErrUnencrypted) {
		t.Errorf("got %v", err)
	}
	if keys := repotest.KeysOf(t, st); len(keys) > 0 {
		t.Errorf("stored %v", keys)
	}
}

// TestForgedKit: only a host itself can store its kit. Kits that an attacker or another master has put on top
// are passed over, and neither hide the good one nor keep the host from storing the next.
func TestForgedKit(t *testing.T) {
	m1, m2, mallory := repotest.NewHost(t, "m1"), repotest.NewHost(t, "m2"), repotest.NewHost(t, "m1")
	st, id, day := repotest.StoreOf(t), identity(t), repotest.Day
	good, _ := put(t, open(t, st, m1.Policy(m2)), "m1", "good", day, id.Recipient())
	byOther, _ := put(t, open(t, st, m2.Policy(m2)), "m1", "of another master", day.Add(time.Hour),
		id.Recipient())
	byNobody, _ := put(t, open(t, st, mallory.Policy(mallory)), "m1", "of an attacker", day.Add(2*time.Hour),
		id.Recipient())
	unsigned, _ := put(t, open(t, st, nil), "m1", "unsigned", day.Add(3*time.Hour), id.Recipient())

	operator := open(t, st, repotest.NewHost(t, "laptop").Policy(m1, m2))
	found, err := operator.Find(t.Context(), "m1", "")
	if err != nil || found.ID != good.ID {
		t.Fatalf("found %v, want %s: %v", found, good.ID, err)
	}
	for _, k := range []*kit.Manifest{byOther, byNobody, unsigned} {
		if _, err := operator.Find(t.Context(), "m1", k.ID); !errors.Is(err, trust.ErrUntrusted) {
			t.Errorf("kit %s was accepted: %v", k.ID, err)
		}
	}
	if _, stored := put(t, open(t, st, m1.Policy(m2)), "m1", "good", day.Add(4*time.Hour),
		id.Recipient()); stored {
		t.Error("forged kits made the host store its own again")
	}
	// before a key is pinned, the newest one is refused, not used
	if k, err := open(t, st, repotest.NewHost(t, "laptop").Policy()).Find(t.Context(), "m1",
		""); !errors.Is(err, trust.ErrUntrusted) {
		t.Errorf("without pins: %v, %v", k, err)
	}
}

// TestDamagedKit: every changed byte of either object is found, and data under another host's manifest, too.
func TestDamagedKit(t *testing.T) {
	st, dir := repotest.FileStore(t)
	m1, id := repotest.NewHost(t, "m1"), identity(t)
	ks := open(t, st, m1.Policy(m1))
	k, _ := put(t, ks, "m1", strings.Repeat("content ", 50), repotest.Day, id.Recipient())
	files, err := filepath.Glob(filepath.Join(dir, "main/kits/m1/*"))
	if err != nil || len(files) != 2 {
		t.Fatalf("stored %v: %v", files, err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for at := 0; at < len(text); at += 7 {
			bad := bytes.Clone(text)
			bad[at] ^= 1
			if err := os.WriteFile(file, bad, 0o600); err != nil {
				t.Fatal(err)
			}
			found, err := ks.Find(t.Context(), "m1", k.ID)
			if err == nil {
				_, err = ks.Open(t.Context(), found, []age.Identity{id})
			}
			if err == nil {
				t.Errorf("%s: byte %d was changed unnoticed", filepath.Base(file), at)
			}
		}
		if err := os.WriteFile(file, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// TestCopyTo: a copy in another store keeps its signature. Forged kits are not copied, and a second copy has
// nothing to do.
func TestCopyTo(t *testing.T) {
	m1, mallory, id := repotest.NewHost(t, "m1"), repotest.NewHost(t, "m1"), identity(t)
	from, to := repotest.StoreOf(t), repotest.StoreOf(t)
	k, _ := put(t, open(t, from, m1.Policy(m1)), "m1", "good", repotest.Day, id.Recipient())
	put(t, open(t, from, mallory.Policy(mallory)), "m1", "forged", repotest.Day.Add(time.Hour),
		id.Recipient())
	for _, want := range []int{1, 0} {
		n, err := open(t, from, m1.Policy(m1)).CopyTo(t.Context(), open(t, to, m1.Policy(m1)),
			func(key string, damage error) { t.Errorf("%s: %v", key, damage) })
		if err != nil || n != want {
			t.Fatalf("copied %d kits, want %d: %v", n, want, err)
		}
	}
	there := open(t, to, repotest.NewHost(t, "laptop").Policy(m1))
	found, err := there.Find(t.Context(), "m1", "")
	if err != nil || found.ID != k.ID {
		t.Fatalf("found %v: %v", found, err)
	}
	content, err := there.Open(t.Context(), found, []age.Identity{id})
	if err != nil || string(content) != "good" {
		t.Errorf("got %q, %v", content, err)
	}
}

// TestCopyDamaged: a damaged kit is reported, and those of other hosts are copied.
func TestCopyDamaged(t *testing.T) {
	m1, id := repotest.NewHost(t, "m1"), identity(t)
	from, dir := repotest.FileStore(t)
	bad, _ := put(t, open(t, from, nil), "m1", "bad", repotest.Day, id.Recipient())
	put(t, open(t, from, nil), "m2", "good", repotest.Day, id.Recipient())
	file := filepath.Join(dir, "main", bad.Object.Key)
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	text[len(text)-1] ^= 1
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	var reported []string
	n, err := open(t, from, m1.Policy()).CopyTo(t.Context(), open(t, repotest.StoreOf(t), m1.Policy()),
		func(key string, _ error) { reported = append(reported, key) })
	if err != nil || n != 1 || len(reported) != 1 || !strings.Contains(reported[0], "/m1/") {
		t.Errorf("copied %d kits, reported %v: %v", n, reported, err)
	}
}

// TestJunkInStore: no number of unusable manifests hides a good kit.
func TestJunkInStore(t *testing.T) {
	m1, id := repotest.NewHost(t, "m1"), identity(t)
	st, dir := repotest.FileStore(t)
	ks := open(t, st, m1.Policy(m1))
	good, _ := put(t, ks, "m1", "good", repotest.Day, id.Recipient())
	for i := range 100 {
		name := object.KitName{
			Host: "m1", Manifest: true,
			ID: object.NewSnapshotID(repotest.Day.Add(time.Duration(i+1) * time.Hour)),
		}
		if err := os.WriteFile(filepath.Join(dir, "main", name.Key()), []byte("junk"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, id := range []object.SnapshotID{"", good.ID} {
		if found, err := ks.Find(t.Context(), "m1", id); err != nil || found.ID != good.ID {
			t.Errorf("with ID %q, found %v: %v", id, found, err)
		}
	}
	if all, err := ks.All(t.Context()); err != nil || len(all) != 1 {
		t.Errorf("listed %d kits: %v", len(all), err)
	}
	if _, stored := put(t, ks, "m1", "good", repotest.Day.Add(time.Hour), id.Recipient()); stored {
		t.Error("an unchanged kit was stored again")
	}
}

// TestChoose: a restore gets neither an older kit nor a disputed one unasked.
func TestChoose(t *testing.T) {
	st, dir := repotest.FileStore(t)
	m1, to, since := repotest.NewHost(t, "m1"), identity(t).Recipient(), time.Now().Add(-time.Hour)
	good, _ := put(t, open(t, st, m1.Policy()), "m1", "good", repotest.Day, to)
	file := filepath.Join(dir, "main", object.KitName{Host: "m1", ID: good.ID, Manifest: true}.Key())
	if err := os.Chtimes(file, since, since.Add(-time.Hour)); err != nil {
		t.Fatal(err)
	}
	put(t, open(t, st, m1.Policy()), "m1", "later", repotest.Day, to)
	for name, revoke := range map[string]func(*trust.Ring){
		"verified":   func(r *trust.Ring) { r.Revoke(m1.Signer.Key(), since) },
		"unverified": func(r *trust.Ring) { r.SetUnverified("", []trust.Unverified{{Pin: m1.Pin(), Since: since}}) },
	} {
		p := repotest.NewHost(t, "here").Policy(m1)
		revoke(p.Ring)
		_, err := open(t, st, p).Choose(t.Context(), "m1", "")
		if fail.ExitCode(err) != fail.Unsafe || !strings.Contains(fail.AdviceOf(err).String(), "--id "+string(good.ID)) {
			t.Errorf("%s: %v; %s", name, err, fail.AdviceOf(err).String())
		}
		if _, err := open(t, st, p).Choose(t.Context(), "m1", good.ID); err != nil {
			t.Errorf("%s: the answer: %v", name, err)
		}
	}
}
