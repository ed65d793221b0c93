package cli

import (
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/integration/synthetic"
)

// TestRecoverWithinQuota loses all data of a cluster that fits its quota, although its snapshot and its log
// together do not. With STEWARD_LARGE=1, it has 1,000 nodes, six hours of log and etcd's default quota.
func TestRecoverWithinQuota(t *testing.T) {
	lab.System(t)
	t.Parallel()
	var r *synthetic.Repository
	quota, settings := int64(2<<30), map[string]string{}
	if os.Getenv("STEWARD_LARGE") != "" {
		r = forge.Must(synthetic.Cached(t.Context(), synthetic.Large()))
	} else {
		r = forge.Must(synthetic.Generate(t.Context(), t.TempDir(),
			synthetic.Options{Nodes: 5, History: 90 * time.Minute, Seed: lab.Seed(t)}))
		quota = r.DatabaseSize * 3 / 2
		settings["quota-backend-bytes"] = fmt.Sprint(quota)
	}
	if whole := r.Newest().Database.Size + r.Needed.RawBytes; r.DatabaseSize >= quota || whole <= quota {
		t.Fatalf("the quota of %d bytes is not between %d and %d", quota, r.DatabaseSize, whole)
	}
	d := &desk{fleet: newFleet(t, 3, 3, machines.EtcdOptions{Settings: settings})}
	d.loseAllAfter(r)

	d.recoversOnEach("steward recover --yes --identity "+defaultIdentity+" --wiped etcd2,etcd3", d.n.Machines...)

	want := forge.Must(synthetic.ReadContent(t.Context(), r.Database()))
	for _, m := range d.c.Members {
		if got := keysOf(t, d.c.Client(t, m.Endpoint)); !maps.Equal(got, want.Keys) {
			t.Errorf("the %d keys of %s differ from the source's %d", len(got), m.Name, len(want.Keys))
		}
	}
	for _, m := range d.c.Members {
		d.write(m)
	}
	if alarms := forge.Must(d.c.Client(t).AlarmList(t.Context())).Alarms; len(alarms) > 0 {
		t.Errorf("etcd has the alarms %v", alarms)
	}
	d.joinsWhereTold()
}

// joinsWhereTold follows a recovery from a store without a roster, in which the masters compete for the
// first one.
func (d *desk) joinsWhereTold() {
	t := d.t
	if shown := strings.Count(d.screens, "Keep the new card and join code"); shown != 1 {
		t.Fatalf("%d masters show a join code, want 1", shown)
	}
	told, asked := strings.Count(d.screens, "Give it to "), strings.Count(d.screens, "Join code of steward setup")
	if others := len(d.n.Machines) - 1; told+asked != others {
		t.Errorf("of %d other masters, %d are told to join and %d were asked for the code", others, told, asked)
	}
	for _, m := range d.n.Machines {
		if !strings.Contains(d.screens, "Give it to "+m.Name+",") {
			continue
		}
		if code, _ := d.outcome(d.begins(m, "steward setup --join")); code != 0 {
			t.Errorf("%s cannot join with the new code: exit code %d", m.Name, code)
		}
	}
}

// loseAllAfter makes a generated repository the past of the masters, and empties their data directories.
func (d *desk) loseAllAfter(r *synthetic.Repository) {
	t := d.t
	identity := strings.TrimSpace(string(forge.Must(os.ReadFile(r.IdentityFile()))))
	var members []object.ClusterMember
	for _, m := range d.c.Members {
		members = append(members, object.ClusterMember{
			Name: m.MemberName, PeerURLs: []string{m.PeerURL}, ClientURLs: []string{m.Endpoint},
		})
		m.Must(t, "sed", "-i", fmt.Sprintf("s/%s/%s/", d.identity.Recipient(), r.Recipient), "/etc/steward/steward.yaml")
		d.loseData(m)
	}
	d.identity = forge.Must(age.ParseX25519Identity(identity))
	d.n.Machines[0].WriteFile(t, defaultIdentity, identity+"\n", 0o600, "")
	if err := r.CopyToS3(t.Context(), d.s3, members...); err != nil {
		t.Fatal(err)
	}
}

// keysOf reads all keys from a member's own database, in pages.
func keysOf(t *testing.T, cli *clientv3.Client) map[string]synthetic.Key {
	keys := map[string]synthetic.Key{}
	for from, more := "\x00", true; more; {
		page := forge.Must(cli.Get(t.Context(), from, clientv3.WithFromKey(), clientv3.WithLimit(2000)))
		for _, kv := range page.Kvs {
			keys[string(kv.Key)] = synthetic.Key{
				Created: kv.CreateRevision, Modified: kv.ModRevision, Version: kv.Version, Lease: kv.Lease,
				CRC: crc32.ChecksumIEEE(kv.Value),
			}
			from = string(kv.Key) + "\x00"
		}
		more = page.More
	}
	return keys
}
