package survivor

import (
	"testing"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/repo/object"
)

// TestNamesakes: a package's fresh etcd has the IDs of the archived one, but is not its quorum.
func TestNamesakes(t *testing.T) {
	for _, c := range []struct {
		archived  bool
		revisions []object.Revision
		counted   int
	}{
		{true, []object.Revision{1}, 0},
		{true, []object.Revision{40}, 1},
		{true, []object.Revision{0}, 1},
		{true, []object.Revision{39, 41}, 2},
		{false, []object.Revision{1}, 1},
		{false, []object.Revision{6, 6}, 0},
		{false, []object.Revision{6, 40}, 2},
	} {
		d := &Directory{Archived: c.archived, Members: make([]dbfile.Member, 3)}
		d.Info.Revision = 40
		var running []Running
		for _, r := range c.revisions {
			running = append(running, Running{Revision: r})
		}
		if got, _ := withoutOutrun(running, d); len(got) != c.counted {
			t.Errorf("%+v: %d members count", c, len(got))
		}
	}
}
