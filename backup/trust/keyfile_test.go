package trust

import (
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"etcd-steward/internal/fail"
)

// TestLoadOrCreateSigner checks that programs that create the key at the same time get the same one, which
// others cannot read.
func TestLoadOrCreateSigner(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state", "signing-key")
	keys := make([]Key, 8)
	var wg sync.WaitGroup
	for i := range keys {
		wg.Go(func() {
			s, err := LoadOrCreateSigner(path)
			if err != nil {
				t.Error(err)
				return
			}
			keys[i] = s.Key()
		})
	}
	wg.Wait()
	for _, k := range keys {
		if k != keys[0] || k == (Key{}) {
			t.Fatalf("keys %v and %v: want one", k, keys[0])
		}
	}
	if names, err := os.ReadDir(filepath.Dir(path)); err != nil || len(names) != 1 {
		t.Errorf("files %v, %v, want only the key", names, err)
	}
	if st, err := os.Stat(path); err != nil || st.Mode().Perm() != 0o600 {
		t.Errorf("mode %v, %v: want 0600", st.Mode(), err)
	}
}

// TestLoadSignerRefuses checks that the owner of the directory can neither redirect nor block the program,
// and that a key that others can read is refused.
func TestLoadSignerRefuses(t *testing.T) {
	dir := t.TempDir()
	good := filepath.Join(dir, "good")
	if _, err := LoadOrCreateSigner(good); err != nil {
		t.Fatal(err)
	}
	link, fifo, open, text := filepath.Join(dir, "link"), filepath.Join(dir, "fifo"),
		filepath.Join(dir, "open"), filepath.Join(dir, "text")
	key, err := os.ReadFile(good)
	if err != nil {
		t.Fatal(err)
	}
	for _, err := range []error{
		os.Symlink(good, link), syscall.Mkfifo(fifo, 0o600), os.WriteFile(open, key, 0o600),
		os.Chmod(open, 0o640), os.WriteFile(text, []byte("key"), 0o600),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	for path, want := range map[string]fail.Code{
		link: fail.Failed, fifo: fail.Failed, open: fail.Unsafe,
		text: fail.Usage,
	} {
		if s, err := LoadSigner(path); err == nil || fail.ExitCode(err) != want {
			t.Errorf("%s: %v, %v (exit %d), want exit %d", filepath.Base(path), s, err, fail.ExitCode(err),
				want)
		}
	}
}
