package verify

import (
	"strings"
	"testing"

	"etcd-steward/backup/changes"
	"etcd-steward/backup/changes/cover"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/manifest"
	"etcd-steward/backup/repo/object"
)

// The only good backup is at revision 10, and no segment leads anywhere from it.
func TestUncomparedHashes(t *testing.T) {
	m := &manifest.Manifest{ID: "good"}
	m.Database.Revision, m.Database.HashKV = 10, 7
	for name, c := range map[string]struct {
		proof  changes.Proof
		oldest object.Revision
		noted  bool
	}{
		"idle since the backup":    {changes.Proof{Revision: 10, Hash: 7}, 10, false},
		"idle, and compacted":      {changes.Proof{Revision: 10, CompactRevision: 9, Hash: 8}, 10, false},
		"before the oldest backup": {changes.Proof{Revision: 9, Hash: 8}, 10, false},
		"after a damaged backup":   {changes.Proof{Revision: 9, Hash: 8}, 5, true},
		"unlike the backup":        {changes.Proof{Revision: 10, Hash: 8}, 10, true},
		"after a gap":              {changes.Proof{Revision: 12, Hash: 8}, 10, true},
	} {
		l := &logCheck{
			snaps:     []cover.Snapshot{{Entry: repo.Entry{ID: m.ID, Revision: 10}}},
			manifests: map[object.SnapshotID]*manifest.Manifest{m.ID: m},
			oldest:    c.oldest, want: []span{{1, endless}}, proofs: []changes.Proof{c.proof},
		}
		err := l.proveHashes(t.Context())
		notes := strings.Join(l.verdict.Notes, "; ")
		if err != nil || strings.Contains(notes, "1 recorded hash could not be compared") != c.noted {
			t.Errorf("%s: %v, notes %q", name, err, notes)
		}
	}
}
