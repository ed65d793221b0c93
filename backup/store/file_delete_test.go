package store_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/backup/store"
	"etcd-steward/integration/forge"
)

func TestPrunedDayLeavesNoDirectory(t *testing.T) {
	dir := t.TempDir()
	st := forge.Must(store.Open(t.Context(), store.Config{URL: "file://" + dir}))
	const key = "main/timeline/changes/2026-11-21/segment"
	for range 2 {
		forge.Must(st.Put(t.Context(), key, store.Source{Reader: strings.NewReader("x"), Size: 1}, store.PutOptions{}))
		err := st.Delete(t.Context(), key)
		left := forge.Must(os.ReadDir(filepath.Join(dir, "main/timeline/changes")))
		if err != nil || len(left) > 0 {
			t.Fatalf("left %v: %v", left, err)
		}
	}
}
