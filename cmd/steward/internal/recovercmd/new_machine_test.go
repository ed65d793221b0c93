package recovercmd

import "testing"

// A store without a lock restores one member, whatever further addresses its map has.
func TestMembersIn(t *testing.T) {
	t.Parallel()
	if n := membersIn([]string{"m1=n1@10.1.0.11", "10.0.0.100=10.1.0.100"}); n != 1 {
		t.Errorf("got %d members, want 1", n)
	}
}
