package local

import (
	"slices"
	"testing"

	"etcd-steward/backup/trust"
)

// TestLostKeys: a revocation is for good, so it must spare a successor with the same name.
func TestLostKeys(t *testing.T) {
	old, other, successor := trust.Pin{Host: "m1"}, trust.Pin{Host: "m2"}, trust.Pin{Host: "m1", Key: trust.Key{1}}
	for _, c := range []struct {
		roster, want []trust.Pin
		isNameInUse  bool
	}{
		{[]trust.Pin{old, other, successor}, []trust.Pin{old}, true},
		{[]trust.Pin{old, other, successor}, []trust.Pin{old, successor}, false},
		{[]trust.Pin{other, successor}, nil, true},
		{[]trust.Pin{other}, nil, true},
	} {
		if got := lostKeys(c.roster, "m1", c.isNameInUse); !slices.Equal(got, c.want) {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
