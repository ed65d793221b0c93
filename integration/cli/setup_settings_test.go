package cli

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"testing"
	"time"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// TestSetupClusterSettings joins a master to one with its own retention, and then renames the cluster.
func TestSetupClusterSettings(t *testing.T) {
	const file, reload = " /etc/steward/steward.yaml", "; systemctl reload stewardd"
	lab.System(t)
	t.Parallel()
	n := machines.Start(t, machines.Options{Count: 2})
	machines.Etcd(t, n, machines.EtcdOptions{PlainHTTP: true})
	s3 := lab.StartS3(t, lab.S3Options{Host: n.HostIP})
	m1, m2 := n.Machines[0], n.Machines[1]
	for _, m := range n.Machines {
		m.InstallSteward(t)
		m.WriteFile(t, "/root/ca.pem", string(forge.Must(os.ReadFile(s3.CA.File))), 0o600, "")
		m.WriteFile(t, "/root/keys", s3.Access+"\n"+s3.Secret+"\n", 0o600, "")
	}
	setUpBoth := func(flags string) {
		var first struct {
			Join string `json:"join_command"`
			Code string `json:"join_code"`
		}
		out := wantShell(t, m1, 0, "", "steward setup --yes -o json "+flags)
		if err := json.Unmarshal([]byte(out), &first); err != nil {
			t.Fatal(err)
		}
		wantShell(t, m2, 0, "proven",
			"echo "+first.Code+" | "+first.Join+" --code-file - --s3-keys-file /root/keys --yes")
	}
	awaitHealth := func(pattern string, want bool) {
		lab.Eventually(t, time.Minute, pattern, func() error {
			out := m1.Run(t.Context(), "steward", "health", "-o", "json").Stdout
			if out == "" || regexp.MustCompile(pattern).MatchString(out) != want {
				return fmt.Errorf("want %t in:\n%s", want, out)
			}
			return nil
		})
	}
	wantShell(t, m1, 0, "", "echo 'clusters: [{name: one, retention: {daily: 90}}]' >"+file+"; chmod 640"+file)
	setUpBoth("--store " + s3.URL() + " --s3-endpoint " + s3.Endpoint +
		" --s3-ca-file /root/ca.pem --s3-keys-file /root/keys --new-identity /root/id")
	wantShell(t, m2, 0, "daily 90,", "steward backup prune --dry-run")

	wantShell(t, m2, 0, "", "sed -i 's/daily: 90/daily: 30/'"+file+reload)
	awaitHealth(`m1: [^;]*daily 90[^;]*; m2: [^;]*daily 30`, true)
	wantShell(t, m2, 1, "failed", "echo 'store: twice' >>"+file+reload)
	wantShell(t, m2, 0, "^active", "sed -i '$d; s/daily: 30/daily: 90/'"+file+reload+"; systemctl is-active stewardd")
	awaitHealth("retention-differs", false)

	for _, m := range n.Machines {
		wantShell(t, m, 0, "", "sed -i 's/name: one/name: two/'"+file+reload)
	}
	awaitHealth(`card of one is stale(.|\n)*/one, where(.|\n)*steward setup --join`, true)
	setUpBoth("")
	awaitHealth(`steward setup --card.*steward backup list --cluster one`, true)
	wantShell(t, m1, 0, "RECOVERY CARD of cluster two", "steward setup --card")
	wantShell(t, m1, 0, "signed by: m1", "steward backup list --cluster one")
}

// TestSetupWantsPassword has etcd 3.5 tell its status to anyone.
func TestSetupWantsPassword(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	f := newFleetWithoutStore(t, 1, 1, machines.EtcdOptions{})
	lab.EnableAuth(t, f.c.Client(t))
	m, setup := f.n.Machines[0], "steward setup --yes --store /var/backups/etcd --new-identity /root/id"
	wantShell(t, m, 1, "--user", setup)
	wantShell(t, m, 0, "", "! test -e /etc/steward/steward.yaml -o -e /root/id")
	m.WriteFile(t, machines.PasswordFile, lab.RootPassword, 0o600, "")
	wantShell(t, m, 0, "so add: --user root", setup+" --user root --password-file "+machines.PasswordFile)
}
