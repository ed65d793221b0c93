package restore

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"etcd-steward/backup/repo/object"
	"etcd-steward/restore/datadir"
)

// Boot proves that a snapshot file can be restored without this program: stock etcdutl restores it into a
// directory beside it, and a stock etcd there must serve what the manifest says. It returns how long that
// took. etcd runs in this process: see [datadir.Boot].
func Boot(ctx context.Context, file string, m *object.Manifest) (seconds float64, err error) {
	s, err := datadir.Boot(ctx, file, filepath.Dir(file), m.Database.Revision)
	if err != nil {
		return 0, err
	}
	return s.Seconds, CompareServed(s, m.Database)
}

// CompareServed returns an error that lists where a booted etcd and the manifest differ.
func CompareServed(s datadir.Served, want object.Database) error {
	if want.Leases > 0 { // they expire while etcd runs and take their keys with them, which adds revisions
		want.Revision, want.Leases = max(want.Revision, s.Revision), min(want.Leases, s.Leases)
	}
	var wrong []string
	for _, f := range []struct {
		what      string
		got, want any
	}{
		{"revision", s.Revision, want.Revision},
		{"compacted at", s.CompactRevision, want.CompactRevision},
		{"HashKV", fmt.Sprintf("%08x", s.HashKV), fmt.Sprintf("%08x", want.HashKV)},
		{"keys", s.Keys, want.Keys},
		{"leases", s.Leases, want.Leases},
		{"alarms", fmt.Sprint(s.Alarms), fmt.Sprint(slices.Sorted(slices.Values(want.Alarms)))},
		{"authentication", s.AuthEnabled, want.AuthEnabled},
		{"auth revision", s.AuthRevision, cmp.Or(want.AuthRevision, s.AuthRevision)},
	} {
		if f.got != f.want {
			wrong = append(wrong, fmt.Sprintf("%s %v, want %v", f.what, f.got, f.want))
		}
	}
	if len(wrong) > 0 {
		return fmt.Errorf("a booted etcd does not serve what was backed up: %s", strings.Join(wrong, "; "))
	}
	return nil
}
