package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/internal/fail"
)

// TestDoctorReadsTheJournal checks that `steward doctor`, run by root, finds in systemd's journal that etcd
// cannot read its data, despite the unit's own crash loop, and reports it as resolved once etcd serves again.
func TestDoctorReadsTheJournal(t *testing.T) {
	lab.System(t)
	t.Parallel()
	if testing.Short() {
		t.Skip("boots a machine")
	}
	net := machines.Start(t, machines.Options{})
	etcd := machines.Etcd(t, net, machines.EtcdOptions{Settings: map[string]string{"log-level": "info"}})
	m := etcd.Members[0]
	m.Install(t, machines.Program(t, "cmd/steward"), "/usr/local/bin/steward")
	owner := strings.TrimSpace(m.Must(t, "stat", "-c", "%u:%g", m.DataDir))
	m.Script(t, "systemctl stop etcd; chown -R 0:0 "+m.DataDir+"; systemctl start --no-block etcd")
	lab.Eventually(t, 30*time.Second, "the doctor reports it", func() error {
		r := m.Run(t.Context(), "steward", "doctor")
		if r.Code != int(fail.Wanting) || !strings.HasPrefix(r.Stdout, "data-dir-access: ") ||
			!strings.Contains(r.Stdout, "(fatal)") {
			return fmt.Errorf("%+v", r)
		}
		return nil
	})
	m.Script(t, "systemctl stop etcd; chown -R "+owner+" "+m.DataDir+
		"; systemctl reset-failed etcd; systemctl start etcd")
	lab.Eventually(t, 30*time.Second, "the doctor reports it as resolved", func() error {
		r := m.Run(t.Context(), "steward", "doctor")
		if !strings.Contains(r.Stdout,
			"data-dir-access: permission denied: etcd cannot read or write its files "+
				"(fatal, resolved since: etcd continued)") {
			return fmt.Errorf("%+v", r)
		}
		return nil
	})
	if r := m.Run(t.Context(), "steward", "doctor", "-u", "nosuch"); r.Code != int(fail.Failed) ||
		!strings.Contains(r.Stderr, "the journal has no entries of unit nosuch") {
		t.Errorf("%+v", r)
	}
}
