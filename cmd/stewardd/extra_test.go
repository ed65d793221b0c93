package main

import (
	"os"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/backup"
	"etcd-steward/backup/snapshot"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/probe"
)

// TestExtraSnapshot rewrites one key with values that are tiny in the store, an hour after a snapshot.
func TestExtraSnapshot(t *testing.T) {
	lab.System(t)
	r := newRig(t, lab.S3Options{})
	began := time.Now().Add(-61 * time.Minute)
	access := probe.Access{Endpoints: r.etcd.Endpoints(), TLS: r.etcd.TLSConfig(t)}
	spool := snapshot.SpoolOptions{Dir: t.TempDir(), Recipients: []age.Recipient{r.identity.Recipient()}}
	daemons := map[string]*stewardd{}
	for _, name := range []string{"on", "off"} {
		forge.Must(backup.Create(t.Context(), backup.CreateOptions{
			Repo: r.repo(name), Host: "m1", Now: func() time.Time { return began },
			Cluster: snapshot.Cluster{Access: access}, Spool: spool,
		}))
		// Its last tick was before that backup.
		schedule := began.UTC().Add(-time.Minute).Format("4 15 * * *")
		d := r.prepare(settings{name: name, prefix: name, schedule: schedule, changes: quick})
		if name == "off" {
			text := strings.Replace(string(forge.Must(os.ReadFile(d.config))), "jitter:", "extra: false, jitter:", 1)
			r.write("off.yaml", text, 0o600)
		}
		d.run()
		d.awaitRecorded(time.Minute, r.put(1))
		daemons[name] = d
	}
	for range 280 {
		forge.Must(r.cli.Put(t.Context(), "heartbeat", strings.Repeat("x", 1<<20)))
	}
	daemons["on"].awaitLog(2*time.Minute, "backup done.*outgrown")
	daemons["off"].awaitRecorded(time.Minute, r.put(1))
	time.Sleep(6 * time.Second) // a daemon decides every five
	for name, want := range map[string]int{"on": 2, "off": 1} {
		all := r.catalog(name).Backups()
		if len(all) != want || all[0].ID.IsExtra() || want > 1 && !all[1].ID.IsExtra() {
			t.Errorf("%s: backups %v", name, all)
		}
		daemons[name].noFailures("main")
		daemons[name].term()
	}
}
