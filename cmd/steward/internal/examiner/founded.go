package examiner

import (
	"cmp"
	"os"
	"path/filepath"
	"time"

	"etcd-steward/internal/host"
	"etcd-steward/restore/datadir"
	"etcd-steward/restore/survivor"
)

// Founded returns when a cluster began empty in an etcd's directory, if it has accepted only expected keys.
// Otherwise it returns the zero time.
func Founded(m *host.Machine, e *host.Workload, isExpected func(key string) bool) time.Time {
	dir, err := e.DataDir()
	if err != nil {
		return time.Time{}
	}
	usual := datadir.WALPath(m.Path(dir))
	wal, _ := e.WALDir() // if it is unclear, no log is found
	if wal != "" {
		wal = m.Path(wal)
	}
	// etcd changes the directory "member" only at its first start.
	member, err := os.Stat(filepath.Dir(usual))
	if err != nil || !survivor.BeganAlone(cmp.Or(wal, usual), isExpected) {
		return time.Time{}
	}
	return member.ModTime().UTC()
}
