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

// Founded is the narrow test on which healing gives data up without a person. It returns when a cluster began
// empty in an etcd's directory, if it has accepted only expected writes. Otherwise it returns the zero time.
func Founded(m *host.Machine, e *host.Workload, isExpected func(key string, value []byte) bool) time.Time {
	member, wal := LogOf(m, e)
	// etcd changes the directory "member" only at its first start.
	info, err := os.Stat(member)
	if err != nil || !survivor.BeganAloneWith(wal, isExpected) {
		return time.Time{}
	}
	return info.ModTime().UTC()
}

// IsNewborn reports whether a cluster began empty, and has accepted only Kubernetes' start-up objects.
func IsNewborn(m *host.Machine, e *host.Workload) bool {
	return !Founded(m, e, startupRule(m, e)).IsZero()
}

// AnyWrite makes [Founded] expect everything.
func AnyWrite(string, []byte) bool { return true }

// LogOf returns an etcd's directory "member", and that of its log. Both are "" if the first is unclear.
func LogOf(m *host.Machine, e *host.Workload) (member, wal string) {
	dir, err := e.DataDir()
	if err != nil {
		return "", ""
	}
	usual := datadir.WALPath(m.Path(dir))
	wal, _ = e.WALDir() // if it is unclear, no log is found
	if wal != "" {
		wal = m.Path(wal)
	}
	return filepath.Dir(usual), cmp.Or(wal, usual)
}
