package cluster

import (
	"maps"
	"testing"

	"etcd-steward/integration/crash"
	"etcd-steward/integration/lab"
)

// TestCrashBack kills a restore after every step that can be undone, and rolls it back, killed everywhere:
// the old data and configuration return byte for byte, and nothing runs.
func TestCrashBack(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	m := newMasters(t)
	before := map[string]map[string]string{}
	for _, name := range m.names {
		before[name] = m.files(name)
	}
	for _, point := range m.pointsWithWayBack() {
		j := m.begin()
		if j.Point = point; !j.run(t) {
			t.Fatalf("it was not killed at %q", point)
		}
		j.At, j.Back = crash.Fresh(t), true
		for range 100 {
			if !j.run(t) {
				break
			}
		}
		for _, name := range m.names {
			if got := m.files(name); !maps.Equal(got, before[name]) {
				t.Errorf("after a rollback from %q, %s has %v, want %v", point, name, got, before[name])
			}
			if m.hosts[name].PID() != 0 {
				t.Errorf("after a rollback from %q, etcd runs on %s", point, name)
			}
		}
	}
}

func (m *masters) pointsWithWayBack() []string {
	p, err := Draft(m.basis(), Origin{})
	m.check(err)
	points := []string{"m3 before do replace-m3"} // begun, with nothing done
	for _, s := range p.Steps {
		if s.Final {
			break
		}
		points = append(points, s.Party+" after do "+s.Name)
	}
	return points
}
