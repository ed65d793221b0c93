package cli

import (
	"fmt"
	"regexp"
	"testing"
	"time"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// TestRecoverKeepsVolumes: no way to recover passes the deletion of a volume with --yes, and the command that
// is printed for the revision before it works.
func TestRecoverKeepsVolumes(t *testing.T) {
	lab.System(t)
	t.Parallel()
	d := newDesk(t, 1, machines.EtcdOptions{})
	m := d.c.Members[0]
	put := func(key, kind, fields string) {
		forge.Must(d.c.Client(t, m.Endpoint).Put(t.Context(), "/registry/"+key,
			fmt.Sprintf(`{"apiVersion":"v1","kind":%q,%s}`, kind, fields)))
	}
	put("namespaces/shop", "Namespace", `"metadata":{"name":"shop"}`)
	put("persistentvolumes/data", "PersistentVolume", `"metadata":{"name":"data"},"status":{"phase":"Bound"},
		"spec":{"persistentVolumeReclaimPolicy":"Delete","claimRef":{"namespace":"shop","name":"data"}}`)
	d.write(m)
	deleteShop := func() (revision int64) {
		put("namespaces/shop", "Namespace",
			fmt.Sprintf(`"metadata":{"name":"shop","deletionTimestamp":%q}`, time.Now().UTC().Format(time.RFC3339)))
		return d.awaitStored(m)
	}
	inside := deleteShop()

	d.c.Stop(t, m)
	const answers = `(?s)DELETES THE DATA of volume data.*type one of these.*--accept-deletions`
	wantShell(t, m.Machine, 4, answers, "steward restore survivor --in-place --yes")
	d.loseData(m)
	command := d.overSSH() + " --yes"
	earlier := regexp.MustCompile(fmt.Sprintf(`steward recover --ssh .*--to-revision %d --id \w+`, inside-1))
	var printed string
	for _, flags := range []string{fmt.Sprint(" --to-revision ", inside), " --wiped " + m.MemberName} {
		code, screen := d.outcome(d.begins(d.laptop, command+flags))
		if printed = earlier.FindString(screen); code != 4 || printed == "" {
			t.Fatalf("%s: exit code %d, want 4 and a command for the earlier revision", flags, code)
		}
	}
	d.recovers(d.laptop, printed)
	d.wantWhole(m)

	inside = deleteShop()
	d.c.Stop(t, m)
	m.WriteFile(t, "/root/identity", d.identity.String(), 0o600, "")
	keys := fmt.Sprintf("exec 2>&1; export AWS_ACCESS_KEY_ID=%s AWS_SECRET_ACCESS_KEY=%s; ", d.s3.Access, d.s3.Secret)
	said := wantShell(t, m.Machine, 4, answers,
		keys+"steward restore survivor --plan --yes --force test --identity /root/identity")
	printed = regexp.MustCompile(fmt.Sprintf(`steward restore plan .*--to-revision %d .*`, inside-1)).FindString(said)
	wantShell(t, m.Machine, 0, "the cluster is restored", keys+printed)
}
