package probe

import "testing"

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

// TestScheduleOverlaps checks that a compaction is avoided if it may have been requested during another.
func TestScheduleOverlaps(t *testing.T) {
	var s HashSchedule
	for _, step := range []struct {
		name                string
		compacted           int64
		requested, finished uint64
		found, want         int64
	}{
		{"the first survey", 100, 5, 5, 0, 0},
		{"one more", 200, 6, 6, 0, 0},
		{"two more", 400, 8, 8, 0, 400},
		{"one is running", 500, 9, 8, 0, 400},
		{"one after a running one", 600, 10, 10, 0, 600},
		{"a member had no hash", 700, 11, 11, 700, 700},
	} {
		v := surveyed(3, 8e9, step.compacted)
		v.Unkept = step.found
		v.Answers[1].Metrics.Compactions = Compactions{
			Requested: step.requested, Begun: step.requested, Finished: step.finished,
		}
		s.Observe(v)
		if o := s.Next(); !o.Harmless || o.Unkept != step.want {
			t.Errorf("%s: got %+v, want to avoid %d", step.name, o, step.want)
		}
	}
	if s.Observe(surveyed(1, 1e6, 800)); s.Next() != (Options{}) {
		t.Errorf("one voter: got %+v", s.Next())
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
		s.Observe(step.view)
		if got := s.Next().Compaction; got != step.want {
			t.Errorf("%s: compaction %d, want %d", step.name, got, step.want)
		}
	}
}
