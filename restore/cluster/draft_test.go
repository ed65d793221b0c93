package cluster

import (
	"bytes"
	"math"
	"slices"
	"testing"
)

// TestLeasesInSteps checks that the leases survive in a plan, and add no field to its released basis.
func TestLeasesInSteps(t *testing.T) {
	b := Basis{Members: []Member{{Name: "m1"}, {Name: "m2"}}}
	b.EndLeases.IDs = []int64{7, math.MaxInt64}
	p, err := Draft(b, Origin{})
	if err != nil || bytes.Contains(p.Basis, []byte("leases")) {
		t.Fatalf("%s, %v", p.Basis, err)
	}
	got, err := BasisOf(&p)
	if err != nil || !slices.Equal(got.EndLeases.IDs, b.EndLeases.IDs) {
		t.Errorf("got %v, %v", got.EndLeases, err)
	}
	for _, s := range p.Steps {
		if etcd, err := got.EtcdOf(s); etcd != 0 || err != nil {
			t.Errorf("step %s is about etcd %d: %v", s.Name, etcd, err)
		}
	}
}
