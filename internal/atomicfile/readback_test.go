package atomicfile

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// TestReadBack checks the comparison. TestPowerCuts has the disk that discards writes.
func TestReadBack(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	if err := WriteChecked(path, []byte("one two"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		path   string
		offset int64
		data   string
		want   error
	}{
		{path, 0, "one", nil},
		{path, 4, "two", nil},
		{path, 7, "", nil},
		{path, 0, "two", ErrLostWrites},
		{path, 4, "two\x00", ErrLostWrites},
		{"/proc/version", 0, "an unknown file system", nil},
	} {
		f, err := os.Open(c.path)
		if err != nil {
			t.Fatal(err)
		}
		if c.want != nil && !isLocal(f) {
			c.want = nil
		}
		if err := errors.Join(ReadBack(f, c.offset, []byte(c.data)), f.Close()); !errors.Is(err, c.want) {
			t.Errorf("%q at %d of %s: got %v, want %v", c.data, c.offset, c.path, err, c.want)
		}
	}
}
