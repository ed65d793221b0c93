package planner

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"etcd-steward/integration/fixture"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/fail"
)

func TestPlan(t *testing.T) {
	r := newRig(t)
	r.addEtcd(manifests, "etcd", 12379)
	before := repotest.KeysOf(t, r.sources.repo.Store())
	p, b, err := draft(t.Context(), r.node(), Options{StoreWarning: "a copy"})
	r.must(err)
	if parties := p.Parties(); len(parties) != 3 || parties[0] != "m2" {
		t.Errorf("parties %q, want three with this master first", parties)
	}
	if b.Snapshot != r.backup.ID || b.NewRevision <= 42 || b.ClusterID == b.OldClusterID {
		t.Errorf("want a new cluster above revision 42 from %s, got %+v", r.backup.ID, b)
	}
	if !slices.Contains(p.Warnings, "a copy") {
		t.Errorf("warnings: %q", p.Warnings)
	}
	if after := repotest.KeysOf(t, r.sources.repo.Store()); !slices.Equal(before, after) {
		t.Errorf("planning has changed the store: %q", after)
	}
}

func TestPlanNeedsMember(t *testing.T) {
	_, _, err := draft(t.Context(), newRig(t).node(), Options{})
	if empty, ok := errors.AsType[*NoMemberError](err); !ok || empty.MayHaveKit {
		t.Errorf("got %#v", err)
	}
}

// TestSplitBrain restores one of three members. The other two would be a quorum of the old cluster.
func TestSplitBrain(t *testing.T) {
	for name, c := range map[string]struct {
		gone                 []string
		present, agrees, yes bool
		asked                bool
		want                 fail.Code
	}{
		"script":           {want: fail.Unsafe},
		"yes is no answer": {present: true, agrees: true, yes: true, want: fail.Unsafe},
		"denied":           {present: true, asked: true, want: fail.Unsafe},
		"confirmed":        {present: true, agrees: true, asked: true},
		"minority left":    {gone: []string{"m3"}},
		"wrong name":       {gone: []string{"m4"}, want: fail.Unsafe},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.addEtcd(manifests, "etcd", 12379)
			n := r.node()
			r.person.present, r.person.agrees, n.Yes = c.present, c.agrees, c.yes
			_, _, err := draft(t.Context(), n, Options{Single: true, Gone: c.gone})
			if fail.ExitCode(err) != c.want || err != nil && !strings.HasSuffix(fail.AdviceOf(err).String(), "--gone m1,m3") {
				t.Errorf("got %v (%s), want exit code %d", err, fail.AdviceOf(err).String(), c.want)
			}
			if asked := strings.Contains(r.person.String(), "Are they lost"); asked != c.asked {
				t.Errorf("asked: %v, want %v", asked, c.asked)
			}
		})
	}
}

// TestSecondEtcd checks that an etcd without backups starts empty only if it has nothing but events.
func TestSecondEtcd(t *testing.T) {
	for name, c := range map[string]struct {
		dir, resource    string
		oneEtcd          bool
		secondaries      int
		warning, refusal string
	}{
		"events":         {manifests, "/events", false, 1, "etcd-b starts EMPTY", ""},
		"pods":           {manifests, "/pods", false, 0, "", "etcd-b, which has /pods: no backups of it are configured"},
		"left alone":     {manifests, "/pods", true, 0, "keeps its data", ""},
		"waits for data": {parked, "/events", true, 1, "etcd-b starts EMPTY", ""},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.addEtcd(manifests, "etcd", 12379)
			r.addEtcd(c.dir, "etcd-b", 12381)
			fixture.Put(t, r.root, manifests+"kube-apiserver.yaml", `metadata: {name: kube-apiserver}
spec:
  containers:
  - command:
    - kube-apiserver
    - --etcd-servers=http://127.0.0.2:12379
    - --etcd-servers-overrides=`+c.resource+"#http://127.0.0.2:12381\n")
			p, b, err := draft(t.Context(), r.node(), Options{OneEtcd: c.oneEtcd})
			if err != nil || c.refusal != "" {
				if fmt.Sprint(err) != c.refusal {
					t.Errorf("got %v, want %q", err, c.refusal)
				}
				return
			}
			if len(b.Secondaries) != c.secondaries || !strings.Contains(strings.Join(p.Warnings, "\n"), c.warning) {
				t.Errorf("further etcds: %+v; warnings: %q", b.Secondaries, p.Warnings)
			}
		})
	}
}
