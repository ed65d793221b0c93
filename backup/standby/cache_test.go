package standby_test

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"filippo.io/age"

	"etcd-steward/backup/envelope"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/standby"
)

func (r *rig) cacheOf(m *object.Manifest) string {
	return r.file(m.Object.SHA256.String() + ".snapshot")
}

// readCache reports whether the cache has the snapshot's content, and the note about it.
func (r *rig) readCache(m *object.Manifest) (used bool, note string) {
	r.t.Helper()
	f := must(os.Create(filepath.Join(r.t.TempDir(), "db")))
	defer f.Close()
	c := standby.Cache{Dir: r.Dir, Identities: r.Identities, Note: func(n string) { note = n }}
	used = must(c.Fetch(r.t.Context(), m, f))
	if used && sha256.Sum256(must(io.ReadAll(f))[:m.Database.Size]) != m.Database.SHA256 {
		r.t.Error("the cache has returned other content")
	}
	return used, note
}

// TestCacheForged checks what the daemon, which has the identity, can put in the cache.
func TestCacheForged(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.update()
	path := r.cacheOf(r.first)
	good := must(os.ReadFile(path))
	frames := must(io.ReadAll(must(age.Decrypt(bytes.NewReader(good), r.Identities...))))
	frames[len(frames)/2]++
	var forged bytes.Buffer
	w := must(age.Encrypt(&forged, r.create.Spool.Recipients...))
	w.Write(frames)
	w.Close()
	for want, plant := range map[string]func(){
		"not the one in the manifest": func() { os.WriteFile(path, forged.Bytes(), 0o600) },
		"it ends there":               func() { os.WriteFile(path, good[:len(good)-1], 0o600) },
		"it continues":                func() { os.WriteFile(path, append(slices.Clone(good), 0), 0o600) },
		"regular file":                func() { syscall.Mkfifo(path, 0o600) },
		"not a regular":               func() { os.Symlink(r.storeDir+"/main/"+r.first.Object.Key, path) },
	} {
		remove(path)
		plant()
		if used, note := r.readCache(r.first); used || !strings.Contains(note, want) ||
			strings.Contains(note, "/proc/") {
			t.Errorf("used %v, note %q, want %q", used, note, want)
		}
		remove(r.file("standby.db"))
		r.update()
		if used, note := r.readCache(r.first); !used {
			t.Errorf("%s: the update has not replaced it: %s", want, note)
		}
	}
}

// TestCacheLifetime checks a rebuild without a download, and what a new snapshot removes.
func TestCacheLifetime(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	head := r.write(20)
	r.update()
	stored := filepath.Join(r.storeDir, "main", r.first.Object.Key)
	good := must(os.ReadFile(stored))
	os.WriteFile(stored, make([]byte, len(good)), 0o600)
	if remove(r.file("standby.db")); r.update().Revision != head {
		t.Error("the database was not rebuilt from the cache")
	}

	remove(r.Dir)
	if _, err := standby.Update(t.Context(), r.Options); !errors.Is(err, envelope.ErrDamaged) ||
		len(must(os.ReadDir(r.Dir))) != 1 {
		t.Errorf("with a damaged object: %v, files %v", err, must(os.ReadDir(r.Dir)))
	}
	os.WriteFile(stored, good, 0o600)
	r.update()

	os.WriteFile(r.file("download.snapshot"), []byte("left by a crash"), 0o600)
	os.WriteFile(r.file("mine.snapshot"), []byte("a user's"), 0o600)
	second := r.snapshot()
	r.update()
	r.wantEqual(point.Point{})
	if left := must(filepath.Glob(r.file("*.snapshot"))); !slices.Equal(left,
		[]string{r.cacheOf(second), r.file("mine.snapshot")}) {
		t.Errorf("after a new snapshot: %q", left)
	}
	if used, note := r.readCache(r.first); used || note != "" {
		t.Errorf("an older snapshot: used %v, note %q", used, note)
	}
}
