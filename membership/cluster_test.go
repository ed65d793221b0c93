package membership

import (
	"testing"

	"etcd-steward/internal/fail"
)

// TestCheckCaughtUp is a regression test: a voter was removed as soon as another, back from a partition,
// followed the leader. m0 leads, and the last member leaves.
func TestCheckCaughtUp(t *testing.T) {
	for name, tc := range map[string]struct {
		shape
		behind, late []int // late members have the entries by their second answer
		waitsFor     string
	}{
		"all caught up":         {shape: shape{members: 3, up: 0b111}},
		"needed":                {shape: shape{members: 3, up: 0b111}, behind: []int{1}, waitsFor: "on m1,"},
		"a busy cluster":        {shape: shape{members: 3, up: 0b111}, behind: []int{1}, late: []int{1}},
		"the one that leaves":   {shape: shape{members: 3, up: 0b111}, behind: []int{2}},
		"a dead voter leaves":   {shape: shape{members: 3, up: 0b011}, behind: []int{1}},
		"a learner leaves":      {shape: shape{members: 3, up: 0b111, learner: true}, behind: []int{1}},
		"not needed":            {shape: shape{members: 4, up: 0b1111}, behind: []int{1}},
		"needed beside a death": {shape: shape{members: 4, up: 0b1011}, behind: []int{1}, waitsFor: "on m1,"},
		"two of five": {
			shape: shape{members: 5, up: 0b11111}, behind: []int{1, 3}, waitsFor: "on m1 and m3,",
		},
	} {
		tc.version = "3.6.16"
		v := tc.view()
		for _, i := range tc.behind {
			v.Answers[i].Index--
		}
		for _, i := range tc.late {
			v.Answers[i].After.Index = v.Answers[0].Index
		}
		c, err := Read(v)
		if err != nil {
			t.Fatal(err)
		}
		err = c.CheckCaughtUp(c.Members[tc.members-1].ID)
		if tc.waitsFor != "" {
			wantRefused(t, name, err, fail.Unsafe, tc.waitsFor, "steward health")
		} else if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
