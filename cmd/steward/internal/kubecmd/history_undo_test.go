package kubecmd

import (
	"testing"

	"etcd-steward/restore/kube/history"
)

// TestUndoneTogether: a pod is deleted, a ConfigMap is edited at revision 15, and then two namespaces go.
func TestUndoneTogether(t *testing.T) {
	b := new(history.Burst)
	run := []*history.Deletion{
		{Before: 30, Burst: b}, {Before: 20, Edited: 15, Burst: b}, {Before: 10, Burst: b},
	}
	b.Deletions = run
	if got := undoneTogether(run); len(got) != 2 {
		t.Errorf("one command undoes %d deletions, want those of the namespaces", len(got))
	}
	if run[1].Edited = 10; len(undoneTogether(run)) != 3 {
		t.Error("the restore point has the edit, but the burst was split")
	}
	if run[2].State = history.Back; len(undoneTogether(run)) != 2 {
		t.Error("the command goes back to a deletion that is undone")
	}
}
