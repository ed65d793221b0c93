package restore

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/rootdir"
	"etcd-steward/restore/datadir"
)

// refuseOccupied refuses a directory that is not empty. flag is the one that named it. If etcd runs on the
// directory, the error says so.
func refuseOccupied(dir, flag string) error {
	names, err := entryNames(dir)
	if err != nil || len(names) == 0 {
		return err
	}
	what, dataDir, walDir := "data", dir, ""
	if flag == "--wal-dir" {
		what, dataDir, walDir = "WAL", "", dir
	}
	if err := refuseHeld(dataDir, walDir); err != nil {
		return err
	}
	return fail.Refused(fmt.Errorf("%s directory %s is not empty (%s)", what, dir,
		strings.Join(names[:min(3, len(names))], ", ")),
		hint.F("nothing is ever deleted here: move it away (%s), or pass another %s", hint.MoveAside(dir), flag))
}

// entryNames returns the names in a directory, without the file system's own, those that interrupted
// restores left, and data that was set aside inside a mount point. A directory that does not exist is empty.
func entryNames(dir string) ([]string, error) {
	all, err := rootdir.Names(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fail.Refused(fmt.Errorf("read %s: %w", dir, err),
			"choose a directory that this user can read and write")
	}
	var names []string
	for _, name := range all {
		if name != "lost+found" && !disk.IsAside(name) &&
			!isScratch(strings.TrimSuffix(name, refusedEnding), "") {
			names = append(names, name)
		}
	}
	return names, nil
}

// refuseHeld refuses if a running etcd has locked a data directory or a write-ahead log. It takes no lock
// that could stop etcd.
func refuseHeld(dataDir, walDir string) error {
	held := ""
	if dataDir != "" {
		if pid, _ := disk.Holder(dataDir); pid != 0 {
			held = datadir.DBPath(dataDir)
		}
		if walDir == "" {
			walDir = datadir.WALPath(dataDir)
		}
	}
	if log := lockedLog(walDir); held == "" && log != "" {
		held = log
	}
	if held == "" {
		return nil
	}
	return fail.Refused(fmt.Errorf("a running etcd has locked %s", held),
		hint.F("stop etcd on every member ({systemctl stop etcd}, or move its manifest out of the kubelet's directory); then move its data directory away"))
}

// lockedLog returns a locked file of a write-ahead log, or "".
func lockedLog(dir string) string {
	names, err := rootdir.Names(dir)
	if err != nil {
		return ""
	}
	for _, name := range names {
		if !strings.HasSuffix(name, ".wal") {
			continue
		}
		path := filepath.Join(dir, name)
		f, err := rootdir.Open(path)
		if err != nil {
			continue
		}
		held := rangeLocked(f)
		_ = f.Close()
		if held {
			return path
		}
	}
	return ""
}
