package disk

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"testing"
)

func TestFreeSpace(t *testing.T) {
	if n, err := FreeSpace(filepath.Join(t.TempDir(), "not/yet")); err != nil || n <= 0 {
		t.Errorf("got %d, %v", n, err)
	}
}

func TestCheckSpace(t *testing.T) {
	for _, c := range []struct {
		dir  string
		need int64
		want error
	}{
		{t.TempDir(), 1, nil},
		{t.TempDir(), math.MaxInt64, ErrReserve},
		{"/proc", 0, ErrReserve}, // has no free blocks, so only the reserve is missing
	} {
		f, err := os.Open(c.dir)
		if err != nil {
			t.Fatal(err)
		}
		if err := CheckSpace(f, c.dir, c.need); !errors.Is(err, c.want) {
			t.Errorf("%d bytes in %s: got %v, want %v", c.need, c.dir, err, c.want)
		}
		f.Close()
	}
}
