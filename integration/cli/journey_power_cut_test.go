package cli

import (
	"errors"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/restore/datadir"
)

// loseMetaPages makes a database one that etcd cannot open.
func loseMetaPages(t *testing.T, m *machines.Machine, dataDir string) {
	const size = 2 * 4096
	db := datadir.DBPath(dataDir)
	m.WriteFile(t, db, strings.Repeat("\x00", size)+m.ReadFile(t, db)[size:], 0o600, "")
}

// TestJourneyPowerCut brings back the only master of kubeadm, which has no backup. It was restored before, so
// its log lacks the first writes.
func TestJourneyPowerCut(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	f, master, _ := newShop(t, 2)
	master.Script(t, "mkdir -m 0700 /root/once; steward backup create --no-encryption --store /root/once; "+
		"steward restore plan --yes --no-encryption --store /root/once; rm -r /root/once")
	master.Script(t, adminKubectl+"create configmap last-write")
	master.PowerCut(t)
	loseMetaPages(t, master, "/var/lib/etcd")
	master.Boot(t)
	var advice string
	lab.Eventually(t, 3*time.Minute, "etcd has crashed", func() error {
		advice = master.Run(t.Context(), "steward", "doctor").Stdout
		if !strings.Contains(advice, "database file is damaged") {
			return errors.New(advice)
		}
		return nil
	})
	j := f.journey(2) // after doctor
	a := j.begins(master, j.reads(advice, "steward restore survivor"))
	a.awaits("Stop etcd here")
	a.keyboard.WriteString("y\n")
	a.awaits(`--force "REASON"`)
	<-a.done
	t.Log(a.seen())
	if !strings.Contains(a.seen(), "salvaged") || master.Exists(t, "/etc/kubernetes/manifests/etcd.yaml") {
		t.Error("want a salvage, and an etcd that stays stopped")
	}
	findAdvice(t, machines.Result{Stdout: j.types(master, `steward restore survivor --force "power cut"`)}, "Reconciled: ")
	master.Script(t, adminKubectl+"get configmap last-write")
	scaleShop(t, master)
}

// TestMachinesSalvage loses the database of a single member twice. First its log reaches back to a backup,
// and nothing is lost. Then it does not, and a person chooses between the store and a salvage.
func TestMachinesSalvage(t *testing.T) {
	lab.System(t)
	t.Parallel()
	f := newFleetWithoutStore(t, 1, 1, machines.EtcdOptions{})
	m := f.c.Members[0]
	put := func(value string) {
		_, err := f.c.Client(t).Put(t.Context(), "key", value)
		if err != nil {
			t.Fatal(err)
		}
	}
	cut := func() {
		m.Systemctl(t, "stop", "etcd")
		loseMetaPages(t, m.Machine, m.DataDir)
	}
	m.WriteFile(t, "/etc/steward/steward.yaml", "store: /srv/backups\nencryption: {none: true}\n", 0o600, "")
	put("old")
	m.Script(t, "mkdir -m 0700 /srv/backups; steward backup create")
	put("logged")
	cut()
	wantShell(t, m.Machine, 0, `(?s)recoverable.*backup \S+ stands in.*the end of its log may be lost too`,
		"steward restore survivor --plan --yes")
	wantValue(t, f.c, "logged")

	put("twice") // so the log does not show where the backup ends
	m.Script(t, "steward backup create")
	put("twice")
	put("salvaged")
	cut()
	wantShell(t, m.Machine, 3, `(?s)salvaged.*The store has revision.*--force "REASON" --use survivor`,
		"steward restore survivor --plan --yes")
	wantShell(t, m.Machine, 0, "", "steward restore survivor --plan --yes --force cut --use survivor")
	wantValue(t, f.c, "salvaged")
	put("later")
	m.Script(t, "steward backup create")
	wantShell(t, m.Machine, 0, "later", "steward keys get key")
	health := m.Run(t.Context(), "steward", "health")
	if strings.Contains(health.Stdout, "history-break") {
		t.Error(health.Stdout)
	}
}
