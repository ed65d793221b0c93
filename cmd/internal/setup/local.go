package setup

import (
	"bytes"
	"os"
	"path/filepath"

	"etcd-steward/backup/store"
)

// localBackups is the directory for backups on the machine's own disk.
const localBackups = "/var/backups"

// CreateLocal creates the directory of a store directly below /var/backups, and reports whether it did. Any
// other missing directory may be on a disk that is not mounted, and so may one that /etc/fstab mentions.
func CreateLocal(url string) bool {
	dir := filepath.Clean(store.Directory(url))
	fstab, _ := os.ReadFile("/etc/fstab")
	if filepath.Dir(dir) != localBackups || bytes.Contains(fstab, []byte(localBackups)) {
		return false
	}
	return os.MkdirAll(localBackups, 0o755) == nil && os.Mkdir(dir, 0o700) == nil
}
