package verify

import (
	"slices"
	"testing"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
)

// TestReaches checks that a level reaches as far as all revisions in segments were verified; revisions that
// only snapshots have do not interrupt it.
func TestReaches(t *testing.T) {
	mark := func(first, last object.Revision, level string) coord.VerifiedRange {
		return coord.VerifiedRange{First: first, Last: last, Level: level, OK: true}
	}
	runs := Runs{{11, 50}, {61, 90}}
	for name, c := range map[string]struct {
		marked []coord.VerifiedRange
		w      span
		want   []Reach
	}{
		"nothing": {nil, span{5, 90}, nil},
		"all of one": {
			[]coord.VerifiedRange{mark(11, 50, coord.LevelContent), mark(61, 90, coord.LevelContent)},
			span{5, 90},
			[]Reach{{coord.LevelContent, 90}},
		},
		"a tail": {
			[]coord.VerifiedRange{mark(11, 50, coord.LevelProven), mark(61, 80, coord.LevelContent)},
			span{5, 90},
			[]Reach{{coord.LevelProven, 50}, {coord.LevelContent, 80}},
		},
		"weaker in between": {
			[]coord.VerifiedRange{
				mark(11, 20, coord.LevelProven), mark(21, 30, coord.LevelRebuilt),
				mark(31, 50, coord.LevelProven),
			},
			span{5, 50},
			[]Reach{{coord.LevelProven, 20}, {coord.LevelRebuilt, 50}},
		},
		"not the beginning": {[]coord.VerifiedRange{mark(12, 90, coord.LevelProven)}, span{5, 90}, nil},
		"from the middle": {
			[]coord.VerifiedRange{mark(12, 50, coord.LevelProven)},
			span{12, 50},
			[]Reach{{coord.LevelProven, 50}},
		},
		"a finding": {
			[]coord.VerifiedRange{
				mark(11, 20, coord.LevelProven),
				{First: 21, Last: 50, Level: coord.LevelRebuilt, Problem: "x"},
			},
			span{5, 90},
			[]Reach{{coord.LevelProven, 20}},
		},
	} {
		if _, got := runs.Verified(c.marked, c.w.first, c.w.last); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
