package history

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
)

// TestRecordsGoAsOneRelease deletes all records of a release, whatever their statuses and their order.
func TestRecordsGoAsOneRelease(t *testing.T) {
	random := rand.New(rand.NewPCG(lab.Seed(t), 0))
	statuses := []string{"superseded", "failed", "deployed", "pending-upgrade"}
	for range 100 {
		var objects, changes []string
		n := 1 + random.IntN(4)
		for _, i := range random.Perm(n) {
			objects = append(objects, fmt.Sprintf("R%d=%s", i+1, statuses[random.IntN(len(statuses))]))
			changes = append(changes, fmt.Sprint("-R", i+1))
		}
		history := strings.Join(objects, " ") + " : " + strings.Join(changes, " ")
		l := play(t, history, Selection{})
		if rows(l) != fmt.Sprintf("app@10+%d gone", n-1) || len(l.Routine) > 0 || len(l.Deletions[0].Lost) != n {
			t.Fatalf("%s: got %s, and routine %v", history, rows(l), l.Routine)
		}
	}
}

func TestReleases(t *testing.T) {
	for history, want := range map[string]string{
		"R1 R2 : -R1 R3=pending-upgrade R2=superseded R3 -R2 -R3": "app@14+1 gone",
		"R1 R2 : -R1 ... -R2":                                         "app@11+0 gone",
		"R1 R2 : -R1 -R2 R2":                                          "app@10+1 partial",
		"R2 chart=a : R2=uninstalling chart=b R2":                     "app@10+0 replaced",
		"R2 chart=a : R2=uninstalling chart=a R2":                     "app@10+0 back",
		"R2 chart=a : R2=uninstalling chart=b R2 chart=a chart=c":     "app@10+0 back",
		"R2 chart=a : R2=uninstalling chart=b -chart -R2 R2 chart=a":  "app@10+1 back",
		"R2 chart=a : R2=uninstalling chart=b R2 R3=pending-rollback": "app@10+0 back",
	} {
		if got := rows(play(t, history, Selection{})); got != want {
			t.Errorf("%s\n got %s\nwant %s", history, got, want)
		}
	}
}

func TestUpgrades(t *testing.T) {
	const upgrade = "R3=pending-upgrade -chart R2=superseded R3"
	for history, want := range map[string]string{
		"R2 chart : " + upgrade:                                   "gone 2 []",
		"R2 chart : " + upgrade + " chart":                        "back 2 []",
		"R2 chart=a : " + upgrade + " chart=b":                    "replaced 2 [configmaps/chart -n shop]",
		"R2 chart : chart=edited " + upgrade:                      "gone 2 [configmaps/chart -n shop]",
		"R2 chart part : " + upgrade + " -part":                   "gone 2 [configmaps/chart -n shop]",
		"R2 chart : " + upgrade + " -R2":                          "gone 0 [configmaps/chart -n shop]",
		"R2 R3=failed chart : R4=pending-upgrade -chart R4":       "gone 2 []",
		"R2 R3=failed chart : R4=pending-rollback -chart R4":      "gone 3 []",
		"R2 chart : R3=pending-upgrade R3=pending-upgrade -chart": "gone 2 []",
	} {
		l := play(t, history, Selection{})
		if len(l.Deletions) != 1 || l.Deletions[0].Upgrade == nil {
			t.Errorf("%s: got %s", history, rows(l))
			continue
		}
		d := l.Deletions[0]
		if got := fmt.Sprintf("%s %d %s", d.State, d.Upgrade.Rollback, d.Upgrade.NeedBackup); got != want {
			t.Errorf("%s\n got %s\nwant %s", history, got, want)
		}
	}
}
