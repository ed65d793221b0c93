package machines

import (
	"testing"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/host"
)

// TestUntrimmedUnits reads Debian's own services and their scripts once. Machines and integration/isolate
// spare the other tests that work.
func TestUntrimmedUnits(t *testing.T) {
	lab.System(t)
	m := host.Detect(require(t))
	if !m.Tree().Exists("/usr/lib/systemd/system/apt-daily.service") {
		t.Fatal("the root file system lacks Debian's services")
	}
	if len(m.Etcds)+len(m.Parts)+len(m.Problems) > 0 {
		t.Errorf("found the etcds %v, the parts %v and the problems %v", m.Etcds, m.Parts, m.Problems)
	}
}
