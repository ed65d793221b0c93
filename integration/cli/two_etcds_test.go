package cli

import (
	"encoding/json"
	"errors"
	"regexp"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/integration/manual"
)

const installerKey = "/etc/ssl/etcd/ssl/ca-key.pem"

// twoEtcds are three kubespray masters with a second etcd for events.
type twoEtcds struct {
	*fleet
	events     *machines.Cluster
	m1, m2, m3 *machines.Machine
	join, code string
}

// TestTwoEtcds begins with an installation that backs up only the main etcd. It adds the second one, and
// replaces the first machine.
func TestTwoEtcds(t *testing.T) {
	lab.System(t)
	t.Parallel()
	f := newTwoEtcds(t)
	f.hurry()
	f.setUpMainAlone()
	f.setUpBoth()
	f.replaceFirstMachine()
}

// TestTwoEtcdsInTurn replaces a machine while only the main etcd is configured. Then it replaces that machine
// again while the second etcd, now configured, has no quorum.
func TestTwoEtcdsInTurn(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	f := newTwoEtcds(t)
	f.setUpMainAlone()
	wantShell(t, f.m2, 0, "", f.join+" --etcd etcd")
	f.emptyFirstMachine()
	left := f.replaceFirstMember(0)
	if strings.Contains(left, "has no data either") {
		t.Error("the member for events is left to the operator")
	}
	f.events.WaitHealthy(t)
	wantShell(t, f.m1, 2, "no store configured for etcd-events", "steward backup create --etcd etcd-events")
	wantShell(t, f.m1, 0, "etcd-events is backed up too", "echo "+f.code+" >/root/code; "+f.join+" --etcd etcd-events")

	wantShell(t, f.m2, 0, "etcd-events is backed up too", "steward setup --yes")
	f.emptyFirstMachine()
	f.m3.Systemctl(t, "stop", "etcd-events")
	left = f.replaceFirstMember(4)
	if !regexp.MustCompile(`(?s)Left for you.*has no data either.*Start stewardd`).MatchString(left) {
		t.Error("the failure hides the tasks")
	}
	f.c.WaitHealthy(t)

	f.m3.Systemctl(t, "start", "etcd-events")
	f.events.WaitHealthy(t, f.events.Members[1:]...)
	wantShell(t, f.m1, 0, "(?m)steward setup --join --etcd etcd-events$",
		"steward member replace etcd1-events --etcd etcd-events --yes")
	f.events.WaitHealthy(t)
}

func newTwoEtcds(t *testing.T) *twoEtcds {
	f := &twoEtcds{fleet: newFleet(t, 3, 3, machines.EtcdOptions{Flavour: machines.KubesprayRole})}
	f.events, f.m1, f.m2, f.m3 = f.c.Events(t), f.n.Machines[0], f.n.Machines[1], f.n.Machines[2]
	return f
}

// wantHealth accepts warnings, since the disk of a busy test machine is slow.
func (f *twoEtcds) wantHealth(m *machines.Machine, flags, pattern string) string {
	f.t.Helper()
	return wantShell(f.t, m, 0, pattern, "steward health "+flags+" || test $? = 3")
}

func (f *twoEtcds) setUpMainAlone() {
	t := f.t
	f.wantHealth(f.m1, "--config /dev/null", "(?s)Cluster etcd .* 3 up.*Cluster etcd-events .* 3 up")
	screen := wantShell(t, f.m1, 0, "", "steward setup --etcd etcd --ca-keys --yes")
	f.code = regexp.MustCompile(`Join code: (.*)`).FindStringSubmatch(screen)[1]
	f.m2.WriteFile(t, "/root/code", f.code, 0o600, "")
	f.join = "steward setup --join --code-file /root/code --ca-keys --yes"

	f.wantHealth(f.m1, "", "etcd-unprotected")
	f.wantHealth(f.m1, "--etcd etcd-events", "Cluster etcd-events .* 3 up")
	for _, command := range []string{
		"backup create --etcd etcd-events", "backup list --etcd etcd-events",
		"backup create --endpoints " + f.events.Members[2].Endpoint,
	} {
		wantShell(t, f.m1, 2, "no store configured for etcd-events", "steward "+command)
	}
	wantShell(t, f.m1, 2, "main is etcd on this machine", "steward health --cluster main --etcd etcd-events")
}

func (f *twoEtcds) setUpBoth() {
	t := f.t
	// A master that got its second etcd later names no endpoints.
	f.m1.Script(t, "sed -i 's/endpoints: .*/name: main/' /etc/steward/steward.yaml")
	screen := wantShell(t, f.m1, 0, "etcd-events is backed up too", "steward setup --etcd etcd-events --yes")
	if strings.Contains(screen, "Join code: ") || !strings.Contains(screen, "secondary: etcd-events") {
		t.Error("want the old join code to stay, and a card with both clusters")
	}
	wantShell(t, f.m2, 0, "etcd-events is backed up too", f.join)
	wantShell(t, f.m2, 0, "(?m)^unchanged", "steward setup --yes")
	// The roster of the first cluster applies to the second, whose first backup m1 has signed.
	wantShell(t, f.m2, 0, `signed by: m1 \(`, "steward backup list --etcd etcd-events")
	wantShell(t, f.m2, 0, "", "steward setup --pin --yes; steward backup create")

	var report struct {
		Cluster string
		Others  []struct{ Cluster string } `json:"other_clusters"`
	}
	out := f.wantHealth(f.m2, "-o json", "")
	err := json.Unmarshal([]byte(out), &report)
	if err != nil || report.Cluster != "main" || len(report.Others) != 1 {
		t.Errorf("health has judged %+v, %v; want main and one more", report, err)
	}
	f.m3.Systemctl(t, "stop", "etcd-events")
	// A busy machine can keep another member from answering in time, which gives another screen.
	lab.Eventually(t, time.Minute, "the two running members answer", func() error {
		screen = wantShell(t, f.m2, 3,
			"(?s)Cluster main .* 3 up.*Cluster etcd-events .* 2 up.*--etcd etcd-events", "steward health")
		if strings.Contains(screen, "cannot be seen from here") {
			return errors.New(screen)
		}
		return nil
	})
	manual.Shows(t, "two-etcds", screen)
	wantShell(t, f.m3, 0, "(?s)==> .*etcd.*==> .*etcd-events", "steward doctor || test $? = 3")
	f.m3.Systemctl(t, "start", "etcd-events")
	f.events.WaitHealthy(t)
}

// emptyFirstMachine leaves it the programs, the identity and the second machine's card.
func (f *twoEtcds) emptyFirstMachine() {
	t, m1 := f.t, f.m1
	m1.Script(t, `systemctl disable -q --now stewardd stewardd-credentials.path etcd etcd-events
		rm -r /etc/systemd/system/etcd*.service /etc/etcd* /etc/ssl/etcd /var/lib/etcd*; systemctl daemon-reload`)
	m1.WriteFile(t, "/root/identity.txt", f.identity.String()+"\n", 0o600, "")
	wantShell(t, f.m2, 0, "", "steward setup --card >/root/card")
	m1.WriteFile(t, "/root/card", f.m2.ReadFile(t, "/root/card"), 0o600, "")
	m1.Script(t, "rm /etc/steward/steward.yaml /etc/steward/s3-ca.pem; sh /root/card")
}

// replaceFirstMember returns the screen of the new machine.
func (f *twoEtcds) replaceFirstMember(wantCode int) string {
	f.m2.Systemctl(f.t, "stop", "stewardd") // if it has seen an election, the plan waits for a minute
	op, id := f.begin(f.m2, "member", "replace", "etcd1")
	screen := f.run(wantCode, f.m1, "member", "join", id, siteIdentity, "--yes").Stderr
	f.end(op)
	return screen
}

func (f *twoEtcds) replaceFirstMachine() {
	t, m1 := f.t, f.m1
	f.emptyFirstMachine()
	wantShell(t, m1, 1, "(?s)cluster etcd-events is not checked.*Backups in s3:", "steward health")
	left := f.replaceFirstMember(0)
	if m1.ReadFile(t, installerKey) != f.c.CA.KeyPEM(t) {
		t.Error("the new machine lacks the key that kubespray's next run needs")
	}
	if strings.Contains(left, "has no data either") {
		t.Error("the member for events is left to the operator")
	}
	f.c.WaitHealthy(t)
	f.events.WaitHealthy(t)

	m1.Must(t, "rm", installerKey)
	f.wantHealth(m1, "", "(?s)Cluster main .* 3 up.*installer-ca-key.*Cluster etcd-events .* 3 up")
	f.refuseToTakeMain()
}

// refuseToTakeMain hides the second unit, so that the main member is the machine's only etcd.
func (f *twoEtcds) refuseToTakeMain() {
	t, m1 := f.t, f.m1
	pid := m1.Property(t, "etcd", "MainPID")
	m1.Script(t, "systemctl disable -q --now etcd-events; mv /etc/systemd/system/etcd-events.service /root/")
	wantShell(t, m1, 4, "etcd is a running member of another cluster",
		"steward member replace etcd1-events --set-aside --yes --config /dev/null --endpoints "+
			f.events.Members[1].Endpoint)
	if m1.Property(t, "etcd", "MainPID") != pid {
		t.Error("the main member was restarted")
	}
}
