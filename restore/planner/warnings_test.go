package planner

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/integration/fixture"
	"etcd-steward/integration/kubetest"
)

// planAt plans a restore without a trial.
func (r *rig) planAt(n *Node, at point.Point) *Restoration {
	r.t.Helper()
	planned, err := n.Plan(r.t.Context(), Options{
		SkipChecks: []string{trialCheck, clockCheck},
		Point: func(_ context.Context, listed *repo.Repo) (*repo.Repo, point.Point, error) {
			return listed, at, nil
		},
	})
	r.must(err)
	return planned
}

// TestSurvivorAdvice: a person who has chosen a history is not sent to a disk that may have another one.
func TestSurvivorAdvice(t *testing.T) {
	r := newRig(t)
	r.addEtcd(manifests, "etcd", 12379)
	for timeline, want := range map[object.Timeline]bool{{}: true, r.backup.Timeline: false} {
		planned := r.planAt(r.node(), point.Point{Timeline: timeline})
		planned.present.revision = 50
		planned.warnOfLosses()
		text := strings.Join(planned.warnings, "\n")
		if strings.Contains(text, "restore survivor") != want || !strings.Contains(text, "revision 50") {
			t.Errorf("timeline %v: %s", timeline, text)
		}
	}
}

type sourcesWithIdentity struct {
	fixedSources
	identity age.Identity
}

func (s sourcesWithIdentity) IdentitiesOrAsk(context.Context) ([]age.Identity, error) {
	return []age.Identity{s.identity}, nil
}

func apiServerOf(release string) string {
	return fmt.Sprintf("metadata: {name: kube-apiserver}\nspec:\n  containers:\n"+
		"  - {command: [kube-apiserver], image: 'mirror:5000/kube-apiserver:v%s'}\n", release)
}

// upgradedMaster has the manifests of 1.34.3. It returns its kit from before the backup, which is of 1.33.4.
func upgradedMaster(r *rig) (*Node, object.SnapshotID) {
	r.addEtcd(manifests, "etcd", 12379)
	fixture.Put(r.t, r.root, manifests+"api.yaml", apiServerOf("1.34.3"))
	identity, err := age.GenerateX25519Identity()
	r.must(err)
	store := func(release string, at time.Time) object.SnapshotID {
		archive, err := (&kit.Kit{Host: "m1", Manifests: "/etc/kubernetes/manifests", Entries: []kit.Entry{{
			Path: "/" + manifests + "api.yaml", Mode: 0o600, Owner: "root", Group: "root",
			Data: []byte(apiServerOf(release)),
		}}}).Archive()
		r.must(err)
		stored, _, err := kit.StoreOf(r.sources.repo.Documents()).Put(r.t.Context(), "m1", archive,
			[]age.Recipient{identity.Recipient()}, at)
		r.must(err)
		return stored.ID
	}
	before := store("1.33.4", time.Now().Add(-time.Hour))
	store("1.34.3", time.Now().Add(time.Minute))
	n := r.node()
	n.Sources, n.Kit.Host = sourcesWithIdentity{r.sources, identity}, "m1"
	return n, before
}

// TestAnotherRelease: without a trial, the kit of that time tells the release.
func TestAnotherRelease(t *testing.T) {
	r := newRig(t)
	n, id := upgradedMaster(r)
	text := strings.Join(r.planAt(n, point.Point{}).warnings, "\n")
	for _, want := range []string{
		"KUBERNETES 1.33.4", "manifests of 1.34.3", "steward restore kit --set-aside --host m1 --id " + string(id),
	} {
		if !strings.Contains(text, want) {
			t.Errorf("want %q in: %s", want, text)
		}
	}
	fixture.Put(t, r.root, manifests+"api.yaml", apiServerOf("1.33.4"))
	if text = strings.Join(r.planAt(n, point.Point{}).warnings, "\n"); strings.Contains(text, "KUBERNETES") {
		t.Errorf("with the manifests of that time: %s", text)
	}
}

// TestReleaseInDatabase: the mirror pods count before the kit, which may have been stored late.
func TestReleaseInDatabase(t *testing.T) {
	r := newRig(t)
	n, id := upgradedMaster(r)
	planned := r.planAt(n, point.Point{})
	for releases, want := range map[string]string{
		"1.33.4 1.33.4": "KUBERNETES 1.33.4, .* --id " + string(id),
		"1.32.0":        "KUBERNETES 1.32.0, .* No node kit of that release",
		"1.33.4 1.34.3": "^$",
	} {
		var values []revision.KeyValue
		for i, release := range strings.Fields(releases) {
			pod := kubetest.Parse("apiVersion: v1\nkind: Pod\n" + apiServerOf(release))[0]
			pod.SetName(fmt.Sprint("kube-apiserver-m", i))
			pod.SetNamespace("kube-system")
			key := "/prefix/pods/kube-system/" + pod.GetName()
			values = append(values, revision.KeyValue{Key: []byte(key), Value: kubetest.Value(pod)})
		}
		planned.pointFacts, planned.warnings = factsOf(values, nil), nil
		r.must(planned.compareKeys(t.Context()))
		if got := strings.Join(planned.warnings, "\n"); !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("%s: got %q, want %q", releases, got, want)
		}
	}
}
