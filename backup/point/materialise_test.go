package point

import (
	"testing"

	"etcd-steward/backup/repo/object"
)

// TestAppliedBytes: progress looked at every segment after each one, so a restore took quadratic time.
func TestAppliedBytes(t *testing.T) {
	applied := appliedBytes{rest: []object.Segment{
		{First: 11, Last: 20, Size: 100}, {First: 16, Last: 25, Size: 1000}, {First: 26, Last: 26, Size: 7},
	}}
	for _, c := range []struct {
		at    object.Revision
		bytes int64
		rest  int
	}{{10, 0, 3}, {11, 10, 3}, {19, 90, 3}, {20, 600, 2}, {25, 1100, 1}, {25, 1100, 1}, {99, 1107, 0}} {
		if got := applied.at(c.at); got != c.bytes || len(applied.rest) != c.rest {
			t.Errorf("at revision %d: %d bytes with %d segments left, want %d with %d", c.at, got,
				len(applied.rest), c.bytes, c.rest)
		}
	}
}
