package backup

import (
	"testing"

	"etcd-steward/backup/revision"
)

// TestKeyGroup: every key is counted under some type.
func TestKeyGroup(t *testing.T) {
	for key, want := range map[string]string{
		"/":                  "/",
		"a//b":               "/",
		"/other/app/setting": "app",
		"plain":              "plain",
		"app/setting":        "app",
	} {
		if got := KeyGroup(revision.KeyValue{Key: []byte(key)}); got != want {
			t.Errorf("%s: %q, want %q", key, got, want)
		}
	}
}
