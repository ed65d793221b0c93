package planner

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/backup/kit"
	"etcd-steward/integration/fixture"
	"etcd-steward/internal/fail"
	"etcd-steward/restore/install"
)

// TestKitState follows a master from an interrupted kit to its first data, with a new Node for each question.
func TestKitState(t *testing.T) {
	const entries, reordered, other = "m1=n1@10.1.0.1,m2=n2@10.1.0.2", "m2=n2@10.1.0.2,m1=n1@10.1.0.1", "m2=n2@10.1.0.9"
	r := newRig(t)
	expect := func(when, entries string, needsKit bool, advice string) {
		t.Helper()
		if got := r.node().needsKit(); got != needsKit {
			t.Errorf("%s: needs a kit: %v", when, got)
		}
		if err := r.node().checkWrittenKit(entries); fail.AdviceOf(err).String() != advice {
			t.Errorf("%s: got %v (%s), want the hint %q", when, err, fail.AdviceOf(err).String(), advice)
		}
	}
	expect("empty", entries, true, "")

	m, err := install.ParseAddressMap(strings.Split(entries, ","))
	r.must(err)
	k := &RestoredKit{Manifest: new(kit.Manifest), Map: m}
	k.Host, k.ID = "m2", r.backup.ID
	r.must(r.node().recordKit(k))
	data := r.addEtcd(parked, "etcd", 12379)
	expect("interrupted", "", true,
		fmt.Sprintf("finish it: steward restore kit --host m2 --id %s --map %s", k.ID, entries))

	r.must(os.Remove(filepath.Join(r.state, unfinishedKit)))
	expect("same map", reordered, false, "")
	expect("other map", other, false, "restore it again: steward restore kit --map "+other)
	if saved, err := r.node().savedMap(); err != nil || saved.Entries() != entries {
		t.Errorf("saved map: %+v, %v", saved, err)
	}

	fixture.Put(t, r.root, data+"/member/snap/db", "data")
	expect("with data", other, false, "")
}
