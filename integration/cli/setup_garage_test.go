package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// TestSetupOnGarage answers setup's questions without naming a region, loses the master's data, and recovers
// a write that only the change log has.
func TestSetupOnGarage(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	n := machines.Start(t, machines.Options{Count: 1})
	c := machines.Etcd(t, n, machines.EtcdOptions{})
	garage, m := lab.StartGarage(t, n.HostIP), n.Machine("m1")
	m.InstallSteward(t)
	screen := converse(t, m, "steward setup", "Name of", "", "Store for", garage.URL(),
		"URL of the S3", garage.Endpoint, "access key ID", garage.Access, "secret key", garage.Secret,
		"Public keys", "", "[y/N]", "y")
	if strings.Contains(screen, "invalid request") {
		t.Error("a request has not learned the region")
	}
	put, err := c.Client(t).Put(t.Context(), "late", "recorded")
	if err != nil {
		t.Fatal(err)
	}
	const identity = " --identity " + defaultIdentity
	lab.Eventually(t, time.Minute, "the write is stored", func() error {
		return m.Run(t.Context(), "sh", "-c",
			fmt.Sprintf("steward keys get late --to-revision %d%s", put.Header.Revision, identity)).Err()
	})
	wantShell(t, m, 0, "", "steward backup verify"+identity)
	m.Script(t, "systemctl stop etcd && mv /var/lib/etcd/member /root/member")
	wantShell(t, m, 0, "", "steward recover --yes"+identity)
	got, err := c.Client(t).Get(t.Context(), "late")
	if err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "recorded" {
		t.Errorf("after the recovery: %v, %v", got, err)
	}
}
