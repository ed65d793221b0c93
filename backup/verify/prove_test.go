package verify

import (
	"strings"
	"testing"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
)

// The only good backup is at revision 10, and no segment leads anywhere from it.
func TestUncomparedHashes(t *testing.T) {
	m := &object.Manifest{ID: "good"}
	m.Database.Revision, m.Database.HashKV = 10, 7
	for name, c := range map[string]struct {
		proof  changelog.Proof
		oldest object.Revision
		noted  bool
	}{
		"idle since the backup":    {changelog.Proof{Revision: 10, Hash: 7}, 10, false},
		"idle, and compacted":      {changelog.Proof{Revision: 10, CompactRevision: 9, Hash: 8}, 10, false},
		"before the oldest backup": {changelog.Proof{Revision: 9, Hash: 8}, 10, false},
		"after a damaged backup":   {changelog.Proof{Revision: 9, Hash: 8}, 5, true},
		"unlike the backup":        {changelog.Proof{Revision: 10, Hash: 8}, 10, true},
		"after a gap":              {changelog.Proof{Revision: 12, Hash: 8}, 10, true},
	} {
		l := &logCheck{
			snaps:     []changelog.Snapshot{{Entry: repo.Entry{ID: m.ID, Revision: 10}}},
			manifests: map[object.SnapshotID]*object.Manifest{m.ID: m},
			oldest:    c.oldest, want: []span{{1, endless}}, proofs: []changelog.Proof{c.proof},
		}
		err := l.proveHashes(t.Context())
		notes := strings.Join(l.verdict.Notes, "; ")
		if err != nil || strings.Contains(notes, "1 recorded hash could not be compared") != c.noted {
			t.Errorf("%s: %v, notes %q", name, err, notes)
		}
	}
}
