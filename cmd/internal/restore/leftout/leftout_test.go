package leftout

import (
	"os"
	"path/filepath"
	"testing"
)

func TestUnread(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "state")
	if got := Unread(dir); got != nil {
		t.Errorf("without a record: %v", got)
	}
	err := Save(dir, Record{Etcd: "etcd", Restored: 1, ClientURLs: []string{"https://m2:2379"}})
	if got := Unread(dir); got != nil || err != nil {
		t.Errorf("with a record: %v, %v", got, err)
	}
	path := filepath.Join(dir, file)
	err = os.WriteFile(path, []byte("[{"), 0o600)
	if got := Unread(dir); len(got) != 1 || got[0].Path != path || err != nil {
		t.Errorf("with half a record: %v, %v", got, err)
	}
}
