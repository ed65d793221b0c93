package retention

import (
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/integration/repotest"
)

// A plan can name nothing but objects of snapshots that it does not keep, in the order of removal.
func TestPlanValidate(t *testing.T) {
	st, _ := repotest.FileStore(t)
	p := newPruneRig(t, st)
	for name, change := range map[string]func(p *PrunePlan){
		"ID":              func(p *PrunePlan) { p.ID = "../x" },
		"another cluster": func(p *PrunePlan) { p.Cluster = "other" },
		"identity":        func(p *PrunePlan) { p.Remove[0].Keys = []string{"repository.json"} },
		"another's data":  func(p *PrunePlan) { p.Remove[0].Keys[1] = p.Remove[1].Keys[1] },
		"data first":      func(p *PrunePlan) { slices.Reverse(p.Remove[0].Keys) },
		"manifest twice":  func(p *PrunePlan) { p.Remove[0].Keys[1] = p.Remove[0].Keys[0] },
		"no keys":         func(p *PrunePlan) { p.Remove[0].Keys = nil },
		"three keys":      func(p *PrunePlan) { p.Remove[0].Keys = append(p.Remove[0].Keys, p.Remove[0].Keys[1]) },
		"no timeline":     func(p *PrunePlan) { p.Remove[0].Timeline = object.Timeline{} },
		"kept as well":    func(p *PrunePlan) { p.Keep[0].ID = p.Remove[0].ID },
	} {
		plan := *p.plan
		plan.Remove, plan.Keep = nil, slices.Clone(p.plan.Keep)
		for _, rm := range p.plan.Remove {
			rm.Keys = slices.Clone(rm.Keys)
			plan.Remove = append(plan.Remove, rm)
		}
		if _, err := PrunePlansOf(p.r).encodePlan(&plan); err != nil {
			t.Fatal(err)
		}
		change(&plan)
		if err := PrunePlansOf(p.r).Put(t.Context(), &plan); err == nil {
			t.Errorf("%s: stored", name)
		}
	}
}

// A plan for a huge repository is bounded and says what it left out.
func TestPlanBounded(t *testing.T) {
	st, _ := repotest.FileStore(t)
	r := openRepo(t, st)
	var remove []Removal
	var keep []KeptBackup
	tl := object.Timeline{Cluster: repotest.ClusterA, Cut: 4294967295}
	for i := range planMax + 50 {
		id := object.NewSnapshotID(repotest.Day.Add(time.Duration(i) * time.Hour))
		e := repo.Entry{
			Timeline: tl, Revision: 1 << 62, ID: id,
			Data:     store.Info{Key: object.DataKey(tl, 1<<62, id, false)},
			Manifest: store.Info{Key: object.ManifestKey(tl, 1<<62, id)},
		}
		remove = append(remove, RemovalOf(e, strings.Repeat("why", 30)))
		keep = append(keep, KeptBackup{
			ID: object.NewSnapshotID(repotest.Day.Add(time.Duration(i) * time.Minute)), Timeline: tl,
			Revision: 1 << 62, Why: []string{
				"hourly 2026-11-20 12 +0000", "daily 2026-11-20",
				"monthly 2026-11",
			},
		})
	}
	p := PrunePlansOf(r).New(repotest.Day, "host", "policy", remove, keep)
	if p.RemoveLater != 50 || p.KeepMore != 50 || p.Remove[0].ID != remove[0].ID ||
		p.Keep[len(p.Keep)-1].ID != keep[len(keep)-1].ID {
		t.Errorf("%d to remove later, %d more kept", p.RemoveLater, p.KeepMore)
	}
	doc, err := PrunePlansOf(r).encodePlan(p)
	t.Logf("%d bytes", len(doc))
	if err != nil {
		t.Fatal(err)
	}
}
