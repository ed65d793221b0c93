package timeline

import (
	"testing"
	"time"

	"etcd-steward/backup/repo/object"
)

func TestMembersOfPoint(t *testing.T) {
	began := time.Date(2026, 11, 1, 0, 0, 0, 0, time.UTC)
	hour := func(n time.Duration) time.Time { return began.Add(n * time.Hour) }
	list := func(at time.Time, rev object.Revision, name string) memberList {
		return memberList{at, rev, []Member{{ClusterMember: object.ClusterMember{Name: name}}}}
	}
	note := membersNote{[]memberList{list(hour(0), 10, "older"), list(hour(2), 10, "idle"), list(hour(3), 20, "last")}}
	m := &object.Manifest{ID: object.NewSnapshotID(hour(1))}
	m.Database.Revision = 10
	m.Source.MemberID = "a0"
	m.Source.Quorum = true
	m.Source.Members = []object.ClusterMember{{Name: "snapshot"}}
	for _, c := range []struct {
		revision object.Revision
		at       time.Time
		want     string
	}{{5, time.Time{}, "snapshot"}, {10, hour(1), "snapshot"}, {19, time.Time{}, "idle"}, {20, hour(4), "last"}} {
		got := namesOf(note.after(m, c.revision, c.at))
		if got != c.want {
			t.Errorf("revision %d at %v has the list %q, want %q", c.revision, c.at, got, c.want)
		}
	}
	m.Source.Quorum = false
	got := namesOf(note.after(m, 10, hour(1)))
	if got != "older" {
		t.Errorf("a snapshot without a quorum has the list %q, want the recorder's", got)
	}
}

// TestStrayEndsWithItsMember has a master whose etcd began anew, and which has then joined again.
func TestStrayEndsWithItsMember(t *testing.T) {
	seen := time.Now().Add(-time.Minute)
	list := func(after time.Duration, first, second string) memberList {
		return memberList{At: seen.Add(after), Members: []Member{
			{first, object.ClusterMember{Name: "m1"}}, {second, object.ClusterMember{Name: "m2"}},
		}}
	}
	for name, c := range map[string]struct {
		lists []memberList
		open  int
	}{
		"it still runs":        {[]memberList{list(-time.Hour, "a", "b")}, 1},
		"the first list":       {[]memberList{list(time.Second, "a", "b")}, 1},
		"another was replaced": {[]memberList{list(-time.Hour, "a", "b"), list(time.Second, "a", "c")}, 1},
		"it was replaced":      {[]memberList{list(-time.Hour, "a", "b"), list(time.Second, "c", "b")}, 0},
	} {
		h := &History{now: time.Now(), main: &line{members: membersNote{c.lists}}}
		h.stray = &strayNote{Host: "m1", At: seen}
		if len(h.Open()) != c.open {
			t.Errorf("%s: got the breaks %+v, want %d", name, h.Open(), c.open)
		}
	}
}
