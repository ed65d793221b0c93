package store

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// TestListLargeDirectory lists a directory of several parts, with subdirectories.
func TestListLargeDirectory(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	var want []string
	for i := range 3*partKeysMin + 10 {
		key := fmt.Sprintf("day/%05d", i)
		if i%partKeysMin == partKeysMin-1 {
			key += "/inner"
		}
		path := filepath.Join(dir, key)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		want = append(want, key)
	}
	st, err := Open(t.Context(), Config{URL: "file://" + dir})
	if err != nil {
		t.Fatal(err)
	}
	for _, skipped := range []int{0, partKeysMin + 9, partKeysMin + 10} {
		var got []string
		for info, err := range st.List(t.Context(), "", want[skipped]) {
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, info.Key)
		}
		if !slices.Equal(got, want[skipped+1:]) {
			t.Errorf("after %s: %d keys, want %d in order", want[skipped], len(got), len(want)-skipped-1)
		}
	}
}
