package cli

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/integration/manual"
)

// TestRecover takes a hardened cluster through a stopped member, a wiped one, and a lost quorum.
func TestRecover(t *testing.T) {
	lab.System(t)
	t.Parallel()
	d := newDesk(t, 3, machines.EtcdOptions{})
	m1, m2, m3 := d.c.Members[0], d.c.Members[1], d.c.Members[2]
	d.write(m1)
	wantShell(t, m1.Machine, 0, "^The cluster is whole: etcd1, etcd2, etcd3", "steward recover")

	d.c.Stop(t, m3)
	screen := wantShell(t, m1.Machine, 3, "(?s)asks first: steward recover\n.*WARNING", "steward health")
	if strings.Contains(manual.Shows(t, "health-recover", screen), "member replace") {
		t.Error("health names a second command")
	}
	wantShell(t, m1.Machine, 3, "steward member replace", "steward health -o wide")
	wantShell(t, m1.Machine, 0, "", "steward health -o json | grep '\"next\": \"steward recover'")
	wantShell(t, m1.Machine, 0, "", "steward health -o json | grep '^ *\"steward member replace'")
	lab.Eventually(t, time.Minute, "the page names the command", func() error {
		page, err := m1.Get("http://127.0.0.1:7379/")
		if err == nil && !strings.Contains(page, "steward recover") {
			return errors.New(page)
		}
		return err
	})
	wantShell(t, m1.Machine, 3, "(?s)^[^\n]*not whole yet.*on etcd3: steward recover", "steward recover --yes")
	wantShell(t, m3.Machine, 0, `"action": "start"`, "steward recover --dry-run -o json; ! systemctl is-active etcd")
	d.recovers(m3.Machine, "steward recover")

	d.loseData(m3)
	d.write(m1)
	manual.Shows(t, "recover-wiped", d.recovers(m3.Machine, "steward recover"))
	d.wantWhole(m1, m2, m3)

	// systemd starts it again and again.
	d.c.Stop(t, m3)
	m3.Must(t, "dd", "if=/dev/urandom", "of="+m3.DataDir+"/member/snap/db", "bs=4096", "seek=2", "count=30", "conv=notrunc")
	d.c.Start(t, m3)
	wantShell(t, m3.Machine, 0, "The data of m3 is damaged", "steward recover --dry-run")

	// The last writes are on no other disk than m1's, and not in the store.
	for _, m := range d.c.Members {
		m.Systemctl(t, "stop", "stewardd")
	}
	d.write(m1)
	d.replaceMachine(m2)
	d.loseData(m3)
	wantShell(t, m1.Machine, 4, "(?s)only a person.*--gone etcd2,etcd3", "steward recover --yes")
	d.wantIdentityCheckedFirst(m1)
	screen = manual.Shows(t, "recover-ssh", d.recovers(d.laptop, d.overSSH()))
	wantBrief(t, screen)
	if before, _, _ := strings.Cut(screen, "the cluster is restored"); !strings.Contains(before, "Join code") {
		t.Error("want the question for the join code before the restore")
	}
	if strings.Contains(screen, "discarded writes") {
		t.Error("the survivor's restore has discarded no write")
	}
	d.wantWhole(m1, m2, m3)
	again := d.recovers(d.laptop, d.overSSH())
	if strings.Contains(again, "running:") {
		t.Error("the second run has taken a step")
	}
}

// TestRecoverOnEach goes back to a revision, loses two masters and then all, without ssh.
func TestRecoverOnEach(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	d := newDesk(t, 3, machines.EtcdOptions{Version: "3.5"})
	m1, m2, m3 := d.c.Members[0], d.c.Members[1], d.c.Members[2]
	d.write(m1)
	before, kept := d.awaitStored(m1), d.written
	d.write(m1)
	d.awaitStored(m1)
	all := d.written
	d.written = kept
	screen := d.recoversOnEach(fmt.Sprint("steward recover --to-revision ", before), d.n.Machines...)
	d.wantWhole(m1, m2, m3)
	back := regexp.MustCompile(`take the restore back:\s+(steward .*)`).FindStringSubmatch(screen)
	if back == nil {
		t.Fatal("the screen does not say how to take the restore back")
	}
	d.written = all
	d.recoversOnEach(back[1], d.n.Machines...)
	d.wantWhole(m1, m2, m3)

	d.write(m1)
	d.replaceMachine(m3)
	d.loseData(m2)
	d.fates = map[string]string{m2.MemberName: "wiped", m3.MemberName: "gone"}
	manual.Shows(t, "recover-survivor", d.recoversOnEach("steward recover", m1.Machine, m2.Machine))
	d.wantWhole(m1, m2)
	d.recovers(m3.Machine, d.plain(m3.Machine))
	d.wantWhole(m1, m2, m3)

	d.write(m1)
	d.awaitStored(m1)
	for _, m := range d.c.Members {
		d.replaceMachine(m)
		d.fates[m.MemberName] = "wiped"
	}
	d.code = "lost"
	d.recoversOnEach(d.plain(m1.Machine), d.n.Machines...)
	d.wantWhole(m1, m2, m3)
}

// TestRecoverTwoOfFive replaces two machines, of which only the first may get the secrets. Then the database
// fills up.
func TestRecoverTwoOfFive(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	d := newDesk(t, 5, machines.EtcdOptions{})
	d.write(d.c.Members[0])
	d.replaceMachine(d.c.Members[3])
	d.replaceMachine(d.c.Members[4])
	screen := d.recovers(d.laptop, d.overSSH())
	d.wantWhole(d.c.Members...)
	if !strings.Contains(screen, "The S3 keys of m4 cannot read") || strings.Contains(screen, "S3 keys of m5") {
		t.Error("want the keys that read backups on m4 alone")
	}

	cli := d.c.Client(t)
	forge.Must(pb.NewMaintenanceClient(cli.ActiveConnection()).Alarm(t.Context(), &pb.AlarmRequest{
		Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE,
		MemberID: forge.Must(cli.MemberList(t.Context())).Members[0].ID,
	}))
	d.recovers(d.laptop, d.overSSH())
	d.write(d.c.Members[0])
}

// TestRecoverLateMaster loses a master while a restore waits for it. It returns with its old data.
func TestRecoverLateMaster(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	d := newDesk(t, 3, machines.EtcdOptions{})
	m1, m2, m3 := d.c.Members[0], d.c.Members[1], d.c.Members[2]
	d.write(m1)
	before, kept := d.awaitStored(m1), d.written
	d.write(m1)
	d.written = kept
	d.powerOff(m3)
	command := fmt.Sprint(d.overSSH(), " --to-revision ", before)
	s := d.begins(d.laptop, command)
	d.attend("the plan waits", func() bool { return strings.Contains(s.seen(), "for etcd3 (not started") }, s)
	d.kill(s, d.laptop)
	s = d.begins(d.laptop, command+" --gone etcd3")
	d.attend("it goes on without etcd3", func() bool { return strings.Contains(s.seen(), "is restored") }, s)
	d.kill(s, d.laptop)
	d.write(m2)
	d.powerOn(m3)
	d.planCode = "" // another master has it
	d.recovers(d.laptop, d.overSSH())
	d.wantWhole(m1, m2, m3)
}
