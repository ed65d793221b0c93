package cli

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/integration/manual"
)

// restoreEach restores one snapshot on each master with etcdutl's defaults. They become three clusters with
// equal IDs.
func (d *desk) restoreEach(_ *rand.Rand, odd *machines.Member) string {
	t, kept := d.t, d.othersThan(odd)[0]
	d.trust(kept)
	snapshot := forge.Must(d.c.Client(t, kept.Endpoint).Snapshot(t.Context()))
	file := t.TempDir() + "/snapshot.db"
	err := errors.Join(os.WriteFile(file, forge.Must(io.ReadAll(snapshot)), 0o600), snapshot.Close())
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range d.c.Members {
		d.loseData(m)
	}
	for _, m := range d.c.Members {
		m.Install(t, lab.Tool(t, "etcdutl"), "/usr/local/bin/etcdutl")
		m.Install(t, file, "/root/snapshot.db")
		m.Script(t, fmt.Sprintf(`rm -rf /root/new; etcdutl snapshot restore /root/snapshot.db --data-dir /root/new
			mv /root/new/member %s; chown -R etcd: %[1]s`, m.DataDir))
		d.c.Start(t, m)
	}
	for _, m := range d.c.Members {
		d.c.WaitHealthy(t, m)
	}
	d.write(kept)
	return d.putStray(odd)
}

// TestRecoverSeparateClusters makes one cluster of three, without a store.
func TestRecoverSeparateClusters(t *testing.T) {
	lab.System(t)
	t.Parallel()
	d := newPlainDesk(t, 3)
	m1, m3 := d.c.Members[0], d.c.Members[2]
	d.write(m1)
	stray := d.restoreEach(nil, m3)
	wantShell(t, m1.Machine, 4, "(?s)only a person.*--use etcd2", "steward recover --yes")
	wantShell(t, m3.Machine, 3, "(?s)on etcd1:.*steward recover --use etcd1", "steward recover --yes --use etcd1")
	d.recovers(d.laptop, d.overSSH())
	d.wantKept(m3, stray)
	d.wantWhole(d.c.Members...)
}

// TestRecoverFormerVoters restores without a store, so the other masters join one at a time. The cluster has
// keys of the v2 API.
func TestRecoverFormerVoters(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	f := newFleetWithoutStore(t, 3, 3, machines.EtcdOptions{PlainHTTP: true, Version: "3.5"})
	d := &desk{fleet: f}
	m1, m2, m3 := d.c.Members[0], d.c.Members[1], d.c.Members[2]
	m1.Script(t, "systemctl set-environment ETCD_ENABLE_V2=true; systemctl restart etcd")
	d.c.WaitHealthy(t)
	put := forge.Must(http.NewRequestWithContext(t.Context(), http.MethodPut, m1.Endpoint+"/v2/keys/service?value=x", nil))
	answer := forge.Must(new(http.Transport).RoundTrip(put))
	if answer.Body.Close() != nil || answer.StatusCode != http.StatusCreated {
		t.Fatalf("the v2 API answers %s", answer.Status)
	}
	d.write(m1)
	for _, m := range []*machines.Member{m2, m3} {
		d.loseData(m)
	}
	d.c.Stop(t, m1)
	screen := wantShell(t, m1.Machine, 3, "(?s)Loss: +ALL KEYS OF THE v2 API.*lacks etcd2, etcd3",
		"steward recover --yes --wiped etcd2,etcd3")
	if strings.Contains(screen, "Waiting up to") || strings.Contains(screen, "--wiped") {
		t.Error("it has waited for masters that cannot take part, or its hint calls them both gone and wiped")
	}
	for _, m := range []*machines.Member{m2, m2, m1} {
		wantShell(t, m.Machine, 3, "lacks etcd3\\.", "steward recover --yes")
	}
	wantShell(t, m1.Machine, 0, "is whole: etcd1, etcd2,", "steward recover --yes --gone etcd3; steward recover")
	d.recovers(m3.Machine, "steward recover")
	d.wantWhole(m1, m2, m3)
}

// TestRecoverConsent gives a restore up, and lets the cluster work on.
func TestRecoverConsent(t *testing.T) {
	lab.System(t)
	t.Parallel()
	d := newDesk(t, 2, machines.EtcdOptions{})
	m1, m2 := d.c.Members[0], d.c.Members[1]
	d.write(m1)
	written := time.Now().UTC()
	d.write(m1)
	before := d.awaitStored(m1)
	wantShell(t, m1.Machine, 0, fmt.Sprintf("Restore all masters to revision %d,", before),
		fmt.Sprint("steward recover --dry-run --to-revision ", before))
	wantShell(t, m1.Machine, 4, "before the first restore point", "steward recover --dry-run --to-time 2020-01-01T00:00:00Z")
	code, screen := d.outcome(d.begins(d.laptop, d.overSSH()+" --dry-run --to-time "+written.Format(time.RFC3339Nano)))
	if code != 0 || !strings.Contains(screen, "Restore all masters to revision ") {
		t.Errorf("exit code %d, want the revision of that time", code)
	}

	s := d.begins(m1.Machine, fmt.Sprint("steward recover --to-revision ", before))
	d.attend("the plan waits", func() bool { return strings.Contains(s.seen(), "(not started yet") }, s)
	d.kill(s, m1.Machine)
	d.write(m1)
	for _, command := range []string{"steward recover", "steward recover --yes"} {
		wantShell(t, m1.Machine, 4, "(?s)steward restore rollback.*taken 5 writes since it was confirmed", command)
	}
	m1.Script(t, "steward restore rollback --yes")
	wantShell(t, m1.Machine, 0, "^The cluster is whole", "steward recover 2>&1") // etcd has never stopped
	d.recovers(m2.Machine, "steward recover")
	d.wantWhole(m1, m2)
}

// TestRecoverStartedEmpty lets the only member begin anew, and take a write.
func TestRecoverStartedEmpty(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	d := newDesk(t, 1, machines.EtcdOptions{})
	m1 := d.c.Members[0]
	d.write(m1)
	d.awaitStored(m1)
	d.loseData(m1)
	d.startAsNew(m1)
	d.c.WaitHealthy(t)
	d.putStray(m1)
	wantShell(t, m1.Machine, 4, "(?s)only a person.*etcd on m1 started empty at 20.*\nstore .*recommended",
		"steward recover --yes")
	d.right, d.mistypes = []string{"store"}, true
	code, screen := d.outcome(d.begins(m1.Machine, "steward recover"))
	if code != 0 || !strings.Contains(screen, "does not open the backups") {
		t.Errorf("exit code %d, want a second question for the identity, and a whole cluster", code)
	}
	d.wantWhole(m1)
}

// wantIdentityCheckedFirst passes a wrong identity to a recovery that would stop a master's etcd.
func (d *desk) wantIdentityCheckedFirst(running *machines.Member) {
	t := d.t
	running.WriteFile(t, "/root/wrong", forge.Must(age.GenerateX25519Identity()).String()+"\n", 0o600, "")
	pid := running.Property(t, "etcd", "MainPID")
	wantShell(t, running.Machine, 2, "does not open the backups", fmt.Sprintf(
		"AWS_ACCESS_KEY_ID=%s AWS_SECRET_ACCESS_KEY=%s steward recover --yes --gone etcd2,etcd3 --identity /root/wrong",
		d.s3.Access, d.s3.Secret))
	if running.Property(t, "etcd", "MainPID") != pid {
		t.Error("etcd was stopped before the identity was checked")
	}
}

// wantBrief wants the moments of the outage, and none of the steps that follow each other anyway.
func wantBrief(t *testing.T, screen string) {
	t.Helper()
	for _, words := range []string{"Z: stopping etcd and the control plane", "Z: the outage has ended"} {
		if strings.Count(screen, words) != 1 {
			t.Errorf("want once: %s", words)
		}
	}
	if strings.Contains(screen, "m2: rebuild-etcd2: build") {
		t.Error("the routine steps are shown")
	}
}

// TestHealDiverged wants no "works" about a member whose data differs.
func TestHealDiverged(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	d := newDesk(t, 3, machines.EtcdOptions{})
	m1, m3 := d.c.Members[0], d.c.Members[2]
	turnHealingOn(t, m1.Machine, m3.Machine)
	d.write(m1)
	d.diverge(nil, m3)
	wantShell(t, m3.Machine, 4, "The data of m3 differs", "steward member heal --dry-run")
	wantShell(t, m1.Machine, 0, "This member works", "steward member heal --dry-run")
}

// TestRecoverFileWithoutStore puts a snapshot onto three members that work: over ssh, and then by the same
// command on each, typed twice.
func TestRecoverFileWithoutStore(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	d := newBareDesk(t, 3, machines.EtcdOptions{})
	m1, m2, m3 := d.c.Members[0], d.c.Members[1], d.c.Members[2]
	const restore = " --from-file /root/snap.db"
	snapshot := forge.Must(d.c.Client(t, m1.Endpoint).Snapshot(t.Context()))
	m1.WriteFile(t, "/root/snap.db", string(forge.Must(io.ReadAll(snapshot))), 0o600, "")
	erase := func() { forge.Must(d.c.Client(t, m1.Endpoint).Delete(t.Context(), "/", clientv3.WithPrefix())) }
	erase()
	manual.Shows(t, "file-on-three", d.recovers(d.laptop, d.overSSH()+restore))
	d.wantWhole(m1, m2, m3)

	m1.Script(t, "touch /root/snap.db") // a changed file is a new point
	erase()
	manual.Shows(t, "file-on-each", wantShell(t, m1.Machine, 3, "--use etcd1", "steward recover --yes 2>&1"+restore))
	wantShell(t, m2.Machine, 4, "several histories", "steward recover --yes")
	for range 2 { // its settings do not list the third master
		wantShell(t, m2.Machine, 3, "(?s)NOT COMPARED.*lacks etcd3", "steward recover --yes"+restore)
	}
	if strings.Contains(d.recovers(m3.Machine, "steward recover --use etcd1"), "Cause:") {
		t.Error("the ends of a removed member count after its rejoin")
	}
	d.wantWhole(m1, m2, m3)

	// A rollback gives the old cluster, of which the others are no members any more.
	m1.Script(t, "touch /root/snap.db")
	d.write(m1)
	m1.Script(t, "steward recover --yes 2>&1"+restore+` | while read -r line; do
		case $line in replace-*) pkill -9 -x steward;; esac; done`)
	wantShell(t, m1.Machine, 0, "rolled back", "steward restore rollback --yes")
	wantShell(t, m2.Machine, 3, "lacks etcd3", "steward recover --yes")
	for _, m := range []*machines.Member{m3, m2, m1} {
		d.recovers(m.Machine, "steward recover")
	}
	d.wantWhole(m1, m2, m3)
	left := forge.Must(d.c.Client(t, m1.Endpoint).Get(t.Context(), "etcd-steward/", clientv3.WithPrefix()))
	if left.Count > 0 {
		t.Errorf("steward has left %v", left.Kvs)
	}
}

// TestRecoverProofs takes away what only a restart would miss, and adds a learner that never starts.
func TestRecoverProofs(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	d := newBareDesk(t, 2, machines.EtcdOptions{})
	m := d.c.Members[0]
	m.Must(t, "mv", m.DataDir+"/member/snap/db", m.DataDir+"/member/snap/moved")
	wantShell(t, m.Machine, 3, "would not start again", "steward health")
	wantShell(t, m.Machine, 4, "(?s)would not start again.*snap/db", "steward recover --yes")
	m.Must(t, "mv", m.DataDir+"/member/snap/moved", m.DataDir+"/member/snap/db")
	learner := "https://" + d.laptop.IP + ":2380"
	lab.Eventually(t, time.Minute, "etcd takes a learner", func() error {
		_, err := d.c.Client(t, m.Endpoint).MemberAddAsLearner(t.Context(), []string{learner})
		return err
	})
	wantShell(t, m.Machine, 3, "lacks "+learner, "steward recover --yes")
	d.recovers(m.Machine, "steward recover --gone "+learner)
	d.wantWhole(d.c.Members...)
}
