package probe

import (
	"testing"
	"time"
)

// surveyed returns a view of voters of this size, compacted at a revision.
func surveyed(voters int, size, compacted int64) *View {
	v := &View{}
	for i := range voters {
		v.Answers = append(v.Answers, Answer{
			ClusterID: 7, MemberID: uint64(i + 1), DBInUse: size, Metrics: &Metrics{Compacted: compacted},
		})
	}
	return v
}

// withSums gives the voters these hashes at a revision.
func (v *View) withSums(revision int64, sums ...uint32) *View {
	v.Hashed = true
	for i, sum := range sums {
		v.Answers[i].Hash = &Hash{Revision: revision, Sum: sum}
	}
	return v
}

// TestScheduleDay counts the comparisons of a day, with a survey every 30 s and a comparison due after five
// minutes.
func TestScheduleDay(t *testing.T) {
	for name, tc := range map[string]struct {
		voters, factor int
		size           int64
		compactEvery   time.Duration
		kept, computed int
	}{
		"Kubernetes":           {3, 1, 8e9, 5 * time.Minute, 287, 0},
		"small, not compacted": {3, 1, 1e6, 0, 0, 288},
		"2 GB, not compacted":  {3, 1, 2e9, 0, 0, 43},
		"8 GB, not compacted":  {3, 1, 8e9, 0, 0, 32},
		"beside a follower":    {3, 6, 4e8, 0, 0, 36},
		"one voter":            {1, 1, 1e6, 5 * time.Minute, 0, 0},
	} {
		var s HashSchedule
		start, due, kept, computed := time.Unix(1e9, 0), time.Duration(0), 0, 0
		for at := time.Duration(0); at < 24*time.Hour; at += 30 * time.Second {
			v := surveyed(tc.voters, tc.size, 0)
			if tc.compactEvery > 0 {
				v = surveyed(tc.voters, tc.size, int64(1+at/tc.compactEvery))
			}
			switch o := s.Next(start.Add(at), tc.factor); {
			case at < due:
			case o.Compaction > 0:
				kept, due = kept+1, at+5*time.Minute
				v.withSums(o.Compaction, 1, 1, 1)
			case o.Hash:
				computed, due = computed+1, at+5*time.Minute
				v.withSums(1e6, 1, 1, 1)
			}
			s.Observe(v, start.Add(at))
		}
		if kept != tc.kept || computed != tc.computed {
			t.Errorf("%s: %d kept, %d computed; want %d, %d", name, kept, computed, tc.kept, tc.computed)
		}
	}
}

// TestScheduleCompactions checks which compaction is compared after each survey.
func TestScheduleCompactions(t *testing.T) {
	lagging := surveyed(3, 0, 300)
	lagging.Answers[1].Metrics.Compacted = 200
	returned := surveyed(3, 0, 300)
	returned.Answers[1].Metrics.Compacted = 100
	var s HashSchedule
	for _, step := range []struct {
		name string
		view *View
		want int64
	}{
		{"the newest may be running", surveyed(3, 0, 100), 0},
		{"the last but one", surveyed(3, 0, 200), 100},
		{"only once", surveyed(3, 0, 200).withSums(100, 1, 1, 1), 0},
		{"it is still the newest of one member", lagging, 0},
		{"all have a newer one", surveyed(3, 0, 300), 200},
		{"newer hashes are equal", surveyed(3, 0, 300).withSums(350, 1, 1, 1), 200},
		{"newer hashes differ", surveyed(3, 0, 300).withSums(400, 1, 2, 1), 0},
		{"a voter returns, which is no restore", returned, 0},
		{"before the difference", surveyed(3, 0, 400), 0},
		{"at the difference", surveyed(3, 0, 500), 0},
		{"after the difference", surveyed(3, 0, 600), 500},
		{"restored", surveyed(3, 0, 50), 0},
		{"compacted after the restore", surveyed(3, 0, 60), 50},
	} {
		s.Observe(step.view, time.Now())
		if got := s.Next(time.Now(), 1).Compaction; got != step.want {
			t.Errorf("%s: compaction %d, want %d", step.name, got, step.want)
		}
	}
}
