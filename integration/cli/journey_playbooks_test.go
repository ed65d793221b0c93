package cli

import (
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// TestJourneyPlaybooksTwoEtcds sets kubespray's masters with events up, replaces the first one, and restores
// to a time. Each takes one playbook.
func TestJourneyPlaybooksTwoEtcds(t *testing.T) {
	lab.Soak(t)
	c := newController(t, machines.KubesprayRole)
	events := c.c.Events(t)
	m1, m3 := c.c.Members[0], c.c.Members[2]
	// The policy of an earlier installation allows only the main cluster.
	c.play(true, `"msg": "etcd-events gets NO BACKUPS.*access denied`, "setup.yml", "steward_ca_keys=true")
	allowRoles(t, c.s3, "lab", "*")
	c.play(true, "", "setup.yml", "steward_ca_keys=true")

	m1.Wipe(t)
	m1.Install(t, lab.Tool(t, "etcd-3.6"), "/usr/local/bin/etcd")
	c.installPython(m1.Machine)
	c.play(true, "", "replace-member.yml", "steward_yes=true", "steward_replace=m1", "steward_ca_keys=true")
	c.c.WaitHealthy(t)
	events.WaitHealthy(t)
	if m1.ReadFile(t, installerKey) != c.c.CA.KeyPEM(t) {
		t.Error("the new machine lacks the key that kubespray's next run needs")
	}

	for _, m := range c.c.Members {
		c.c.RunAPIServerUnit(t, m, events)
	}
	c.c.WaitAPIServer(t, m3)
	both := map[string]*machines.Cluster{"main": c.c, "etcd-events": events}
	c.putRecorded(both, "good")
	moment := time.Now().Add(time.Second).Truncate(time.Second)
	for time.Now().Before(moment.Add(time.Second)) {
		c.putRecorded(both, "good")
	}
	c.putRecorded(both, "bad")
	c.play(true, "the cluster is restored", "restore.yml", "steward_yes=true",
		"steward_to_time="+moment.Format(time.RFC3339))
	wantValue(t, c.c, "good")
	wantValue(t, events, "good")
	c.c.WaitAPIServer(t, m3)
	wantShell(t, m1.Machine, 0, "(?s)Cluster main .* 3 up.*Cluster etcd-events .* 3 up", "steward health || test $? = 3")
}
