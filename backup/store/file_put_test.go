package store

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/term"
)

// overwriter is an empty reader that changes the first byte of a store's temporary files.
type overwriter string

func (root overwriter) Read([]byte) (int, error) {
	names, _ := filepath.Glob(filepath.Join(string(root), tempDir, "*"))
	for _, name := range names {
		f, err := os.OpenFile(name, os.O_WRONLY, 0)
		if err != nil {
			return 0, err
		}
		_, err = f.WriteString("!")
		if err = errors.Join(err, f.Close()); err != nil {
			return 0, err
		}
	}
	return 0, io.EOF
}

// TestPutReadsBack checks that a file that differs from its source does not become an object. TestPowerCuts
// has the disk that discards writes.
func TestPutReadsBack(t *testing.T) {
	root, err := os.MkdirTemp("/dev/shm", "store-") // t.TempDir may be on a file system that is not checked
	if err != nil {
		t.Skip(err)
	}
	defer func() { _ = os.RemoveAll(root) }()
	s, err := openFile(root, RateLimits{})
	if err != nil {
		t.Fatal(err)
	}
	for _, size := range []int{1, smallMax, 3 * smallMax} {
		src := io.MultiReader(bytes.NewReader(make([]byte, size)), overwriter(root))
		_, err := s.Put(t.Context(), "a", Source{Reader: src, Size: Unknown}, PutOptions{})
		if !errors.Is(err, atomicfile.ErrLostWrites) || KindOf(err) != Unavailable ||
			!strings.HasSuffix(HintFor(err).String(), "findmnt -T "+term.ShellWord(root)) {
			t.Errorf("%d bytes: got %v with the hint %q, want lost writes", size, err, HintFor(err))
		}
		if _, err := s.Head(t.Context(), "a"); !errors.Is(err, NotFound) {
			t.Errorf("%d bytes: got %v, want no object", size, err)
		}
	}
}
