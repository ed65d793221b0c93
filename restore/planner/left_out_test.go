package planner

import (
	"os"
	"path/filepath"
	"testing"
)

func TestUnreadLeftOut(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "state")
	if got := UnreadLeftOut(dir); got != nil {
		t.Errorf("without a record: %v", got)
	}
	err := SaveLeftOut(dir, LeftOutRecord{Etcd: "etcd", Restored: 1, ClientURLs: []string{"https://m2:2379"}})
	if got := UnreadLeftOut(dir); got != nil || err != nil {
		t.Errorf("with a record: %v, %v", got, err)
	}
	path := filepath.Join(dir, leftOutFile)
	err = os.WriteFile(path, []byte("[{"), 0o600)
	if got := UnreadLeftOut(dir); len(got) != 1 || got[0].Path != path || err != nil {
		t.Errorf("with half a record: %v, %v", got, err)
	}
}
