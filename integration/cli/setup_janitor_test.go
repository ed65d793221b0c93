package cli

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// TestSetupJanitor types the command that setup prints for keys that cannot delete, on another machine.
func TestSetupJanitor(t *testing.T) {
	lab.System(t)
	t.Parallel()
	n := machines.Start(t, machines.Options{Count: 2})
	master, other := n.Machines[0], n.Machines[1]
	machines.Etcd(t, n, machines.EtcdOptions{PlainHTTP: true, Machines: n.Machines[:1]})
	s3 := lab.StartS3(t, lab.S3Options{Host: n.HostIP, Accounts: true, ObjectLock: true})
	giveJanitorBothRoles(t, s3)
	ca, err := os.ReadFile(s3.CA.File)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range n.Machines {
		m.InstallSteward(t)
		m.WriteFile(t, "/etc/steward/s3-ca.pem", string(ca), 0o644, "")
		m.WriteFile(t, "/root/backup", "backup\nbackupbackup\n", 0o600, "")
		m.WriteFile(t, "/root/janitor", "janitor\njanitorjanitor\n", 0o600, "")
	}
	var first setupResult
	out := wantShell(t, master, 0, "", fmt.Sprintf("steward setup --store s3://%s/prod --s3-endpoint %s "+
		"--s3-ca-file /etc/steward/s3-ca.pem --s3-keys-file /root/backup --new-identity /root/id --yes -o json",
		s3.Bucket, s3.Endpoint))
	if err := json.Unmarshal([]byte(out), &first); err != nil {
		t.Fatal(err)
	}
	wantShell(t, master, 0, "not removed yet(.|\n)*--janitor", "steward setup --pin --yes")
	wantShell(t, master, 3, "retention is not applied", "steward health")

	join := "echo " + first.Code + " | " + first.Retention.Command + " --code-file - --yes --s3-keys-file /root/"
	wantShell(t, master, 4, "a janitor would stop", join+"janitor")
	wantShell(t, other, 1, "right to delete", join+"backup")
	wantShell(t, other, 0, "dry run", join+"janitor --dry-run; test ! -e /etc/steward/steward.yaml")
	wantShell(t, other, 0, "(?m)^changed: this machine verifies and prunes", join+"janitor")
	wantShell(t, other, 0, "(?m)^unchanged", join+"janitor")
	wantShell(t, other, 0, "^active", "systemctl is-active stewardd; systemctl start steward-kit steward-renew")
	t.Run("health and pins", func(t *testing.T) {
		wantShell(t, other, 0, "(?s)Backups in s3:.*only the backups are judged.*keys-unpinned", "steward health")
		wantShell(t, other, 0, "(?s)hosts:.* "+master.Name+" ed25519:", "steward setup --pin --yes 2>&1")
		wantShell(t, other, 0, "(?m)^unchanged", join+"janitor --pin")
		wantShell(t, other, 0, "", "steward health >/root/screen && ! grep keys-unpinned /root/screen")
	})
	wantShell(t, master, 0, "", "steward health")
	wantShell(t, master, 0, "applied by another machine", "steward setup")
	t.Run("new code", func(t *testing.T) { namesJanitor(t, master, other) })
	t.Run("stronger keys", func(t *testing.T) { staysHardened(t, master) })
}

func namesJanitor(t *testing.T, master, janitor *machines.Machine) {
	lab.Eventually(t, time.Minute, "the card lists only the master", func() error {
		return master.Run(t.Context(), "sh", "-c", `test "$(steward setup --card | grep -c '^# Master')" = 1`).Err()
	})
	wantShell(t, master, 0, "(?s)On "+janitor.Name+", run:\\s+steward setup --join --janitor.*trust revoke",
		"steward setup --new-code --yes")
	wantShell(t, janitor, 4, "--join --janitor --pin", "steward setup --pin --yes")
}

func staysHardened(t *testing.T, master *machines.Machine) {
	const stronger = "steward setup --s3-keys-file /root/janitor"
	wantShell(t, master, 0, "keys can read backups", stronger+" --dry-run")
	converse(t, master, stronger+"; grep -x backup /etc/steward/credentials/s3-access-key-id",
		"can read and delete backups", "n")
}

// giveJanitorBothRoles creates two accounts with the policies of docs/reference/security.md.
func giveJanitorBothRoles(t *testing.T, s3 *lab.S3) {
	t.Helper()
	s3.CreateUser("backup", "backupbackup")
	s3.CreateUser("janitor", "janitorjanitor")
	page, err := os.ReadFile(lab.Path("docs/reference/security.md"))
	if err != nil {
		t.Fatal(err)
	}
	text := strings.NewReplacer("BUCKET", s3.Bucket, "PREFIX", "prod", "CLUSTER", "main").Replace(string(page))
	var all []map[string]any
	for _, m := range policyBlock.FindAllStringSubmatch(text, -1) {
		if m[1] == "compact" {
			continue
		}
		var doc struct{ Statement []map[string]any }
		if err := json.Unmarshal([]byte(m[2]), &doc); err != nil {
			t.Fatal(err)
		}
		for _, st := range doc.Statement {
			all = grant(t, all, st, strings.Replace(m[1], "restore", "janitor", 1))
		}
	}
	policy, err := json.Marshal(map[string]any{"Version": "2012-10-17", "Statement": all})
	if err != nil {
		t.Fatal(err)
	}
	s3.PutBucketPolicy(string(policy))
}
