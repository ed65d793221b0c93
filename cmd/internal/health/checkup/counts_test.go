package checkup

import (
	"math/rand/v2"
	"testing"

	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lab"
)

// TestKeyDropSearchProperty fills an etcd, updates keys, deletes some at once or one by one, and updates the rest.
func TestKeyDropSearchProperty(t *testing.T) {
	random := rand.New(rand.NewPCG(lab.Seed(t), 0))
	for range 2000 {
		keys := []int64{0, 0} // by revision
		write := func(revisions, each int64) {
			for range revisions {
				keys = append(keys, keys[len(keys)-1]+each)
			}
		}
		most := 10 + random.Int64N(500)
		write(most, 1)
		snapshot := KeyCount{object.Revision(len(keys) - 1), most}
		write(random.Int64N(500), 0)
		want := KeyDrop{Before: KeyCount{object.Revision(len(keys) - 1), most}, Left: random.Int64N(most)}
		if random.IntN(2) == 0 {
			write(1, want.Left-most)
		} else {
			write(most-want.Left, -1)
		}
		write(random.Int64N(500), 0)
		asked, compacted := 0, random.IntN(4) == 0
		m := KeyCounter{Revision: object.Revision(len(keys) - 1)}
		m.Count = func(rev object.Revision) (int64, bool) {
			asked++
			return keys[rev], !compacted || rev == m.Revision
		}
		if compacted {
			m.Compacted, want.Before = m.Revision, snapshot
		}
		switch got := m.Search([]KeyCount{snapshot}); {
		case 2*want.Left >= most:
			if got != nil || asked > 12 {
				t.Fatalf("%+v after %d counts, although %d of %d keys are left", got, asked, want.Left, most)
			}
		case got == nil || *got != want || asked > 40:
			t.Fatalf("%+v after %d counts, want %+v", got, asked, want)
		}
	}
}
