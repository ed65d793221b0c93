package health

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
)

func keeping(in *Input, sort host.KeptSort, age time.Duration) {
	in.Examined.Kept = []host.Kept{{Sort: sort, Path: "/kept", Since: now.Add(-age)}}
}

// TestWhenSetAsideCanGo wants a command to remove only what nothing is known or suspected to need.
func TestWhenSetAsideCanGo(t *testing.T) {
	doubts := map[string]func(*Input){
		"":                  func(*Input) {},
		"a plan":            func(in *Input) { in.Backup.Upkeep.Plan = &plan.Status{Phase: plan.Open} },
		"an unread plan":    func(in *Input) { in.Backup.Upkeep.Plan = &plan.Status{} },
		"a local plan":      func(in *Input) { in.Examined.MayHavePlan = true },
		"an unread store":   func(in *Input) { in.Backup.Err = errors.New("away") },
		"no quorum":         func(in *Input) { in.View = leaderless(lost(in.View, 2, 3)) },
		"no member answers": func(in *Input) { in.View = lost(in.View, 1, 2, 3) },
	}
	for sort := range host.HeldManifest + 1 {
		for _, age := range []time.Duration{time.Hour, 6 * day, 8 * day} {
			for name, doubt := range doubts {
				in := Input{Now: now, View: well(3), Backup: backedUp()}
				keeping(&in, sort, age)
				doubt(&in)
				got := slices.DeleteFunc(Judge(in), func(f Finding) bool { return f.Kind != SetAside })
				if mayBeInUse := sort == host.Leftover && age < day; mayBeInUse != (len(got) == 0) {
					t.Errorf("sort %d, %v old, %s: %s", sort, age, name, list(got))
				}
				isDue := sort != host.HeldManifest && age > week || sort == host.Leftover && age > day
				if strings.Contains(list(got), "rm -r /kept") != (isDue && name == "") {
					t.Errorf("sort %d, %v old, %s: %s", sort, age, name, list(got))
				}
			}
		}
	}
}
