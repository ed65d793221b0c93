package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/integration/manual"
)

// packageState is what has become of the etcd that Debian's package brings.
type packageState string

const (
	neverStarted packageState = "never started"
	runsEmpty    packageState = "runs empty"
	wasStopped   packageState = "stopped"
)

// A succession is the loss of one of three masters, or of both of two, and the machines that a person gets.
type succession struct {
	newAddress, newName  bool
	etcd                 packageState
	tls, allLost, noLock bool
	password, noCAKey    bool
}

// successions have every pair of values. CI plays the first.
var successions = []succession{
	{newAddress: true, newName: true, etcd: runsEmpty, tls: true},
	{etcd: runsEmpty, allLost: true, noLock: true},
	{newAddress: true, etcd: neverStarted, noLock: true},
	{newName: true, etcd: neverStarted, tls: true, allLost: true},
	{newName: true, etcd: wasStopped},
	{newAddress: true, etcd: wasStopped, tls: true, allLost: true},
	{newAddress: true, newName: true, etcd: wasStopped, tls: true, allLost: true, noLock: true},
}

func TestRecoverSuccessor(t *testing.T) {
	lab.System(t)
	t.Parallel()
	for i, s := range successions {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			if i > 0 {
				lab.Soak(t)
			}
			t.Parallel()
			t.Logf("%+v", s)
			d, after, fresh := s.begin(t)
			command := "steward recover --card-file " + cardFile
			at, screen := fresh[0].Machine, ""
			if s.allLost {
				at, command = d.laptop, command+" --ssh "+fresh[0].Name+","+fresh[1].Name
			}
			if s.allLost && s.noLock && (s.newAddress || s.newName) {
				d.typesSteps(at, command, fresh)
			} else {
				screen = d.recovers(at, command)
			}
			if strings.Contains(screen, "Give up the keys") {
				t.Error("an empty etcd was taken for one with keys")
			}
			if strings.Contains(screen, "by its old address") != (s.newAddress && !s.allLost) && screen != "" {
				t.Error("the task for clients belongs to a new address in a running cluster")
			}
			if strings.Count(screen, " is revoked: ") != len(fresh) && screen != "" {
				t.Error("not every lost key is revoked")
			}
			d.wantSucceeded(after)
			for _, m := range fresh {
				wantShell(t, m.Machine, 0, "/ping", "cat "+pingFile)
			}
			if i == 0 {
				manual.Shows(t, "recover-successor", screen)
				d.wantCardAsConfig()
			}
			if strings.Contains(d.recovers(at, command), "running:") {
				t.Error("the second run has taken a step")
			}
		})
	}
}

// begin loses the masters. It returns the members that must come of it, and those of them that are new.
func (s succession) begin(t *testing.T) (d *desk, after, fresh []*machines.Member) {
	masters, lost := 3, 1
	if s.allLost {
		masters, lost = 2, 2
	}
	o := machines.EtcdOptions{Flavour: machines.Debian, PlainHTTP: !s.tls}
	f := newFleetWithoutStore(t, masters+1+lost, masters, o)
	f.hurry()
	spare := f.n.Machines[masters+1:]
	f.noLock = s.noLock
	for _, m := range f.c.Members {
		m.WriteFile(t, pingFile, "http://127.0.0.1:1/ping\n", 0o600, "")
	}
	d = deskOf(f, masters)
	for _, m := range f.c.Members {
		if s.tls && !s.noCAKey {
			placeCAKey(f, m)
			m.Script(t, "steward setup --ca-keys --yes || test $? = 3; steward backup kit")
		}
	}
	if s.password {
		lab.EnableAuth(t, f.c.Client(t))
		f.c.Opts.Password = true
		for _, m := range f.c.Members {
			m.WriteFile(t, machines.PasswordFile, lab.RootPassword, 0o600, "")
			m.Script(t, "steward setup --yes --user root --password-file "+machines.PasswordFile+" || test $? = 3")
		}
	}
	d.write(f.c.Members[0])
	d.awaitStored(f.c.Members[0])
	after = f.c.Members[: masters-lost : masters-lost]
	for i, old := range f.c.Members[masters-lost:] {
		m := *old
		if s.newAddress {
			old.PowerCut(t)
			m.Machine, m.Endpoint = spare[i], strings.Replace(old.Endpoint, old.IP, spare[i].IP, 1)
		} else {
			old.Wipe(t)
			old.InstallSteward(t)
			old.HurrySteward(t)
		}
		name := old.Name
		if s.newName {
			name = "new-" + old.Name
		}
		if s.newAddress || s.allLost { // at its old address, one member keeps its name
			m.MemberName = name
		}
		m.Script(t, "echo "+name+" >/etc/hostname; hostname "+name)
		m.AllowSSH(t, d.laptop)
		m.WriteFile(t, cardFile, d.card, 0o600, "")
		m.UnpackDebianEtcd(t)
		if s.etcd != neverStarted {
			m.Systemctl(t, "enable", "-q", "--now", "etcd")
		}
		if s.etcd == wasStopped {
			m.Systemctl(t, "stop", "etcd")
		}
		after, fresh = append(after, &m), append(fresh, &m)
	}
	return d, after, fresh
}

var printedStep = regexp.MustCompile(`(?m)^\d\. (?:[^:\n]*: )?(.*)`)

// refusedSteps types a command that must print steps, and change nothing on some machines.
func (d *desk) refusedSteps(at *machines.Machine, command string, unchanged ...*machines.Member,
) (steps []string) {
	code, screen := d.outcome(d.begins(at, "stty cols 300; "+command))
	for _, m := range unchanged {
		if code != 4 || m.Exists(d.t, "/etc/steward/steward.yaml") {
			d.t.Fatalf("exit code %d, want a refusal before any change", code)
		}
	}
	for _, step := range printedStep.FindAllStringSubmatch(screen, -1) {
		steps = append(steps, strings.ReplaceAll(step[1], "--card-file FILE", "--card-file "+cardFile))
	}
	return steps
}

// typesSteps types one printed step on each new machine.
func (d *desk) typesSteps(at *machines.Machine, command string, fresh []*machines.Member) {
	steps := d.refusedSteps(at, command, fresh...)
	for i, m := range fresh {
		d.recovers(m.Machine, steps[i])
	}
}

// wantSucceeded also wants a backup from the last member's daemon.
func (d *desk) wantSucceeded(members []*machines.Member) {
	d.t.Helper()
	last := members[len(members)-1]
	d.write(last)
	d.wantWhole(members...)
	d.awaitStored(last)
	wantShell(d.t, last.Machine, 0, "", "steward backup create")
	if out := last.Run(d.t.Context(), "steward", "health").Stdout; strings.Contains(out, "-none]") {
		d.t.Errorf("a master lacks its daemon or its kit:\n%s", out)
	}
}

// wantCardAsConfig has an ordinary user of the laptop read the store, whose CA only the card has.
func (d *desk) wantCardAsConfig() {
	d.laptop.Mkdir(d.t, "/tmp/safe", 0o700, "nobody")
	d.laptop.WriteFile(d.t, "/tmp/safe/card", d.card, 0o644, "nobody")
	d.laptop.WriteFile(d.t, "/tmp/safe/id", d.identity.String(), 0o600, "nobody")
	steward := fmt.Sprintf("cd /tmp/safe; setpriv --reuid nobody --regid nogroup --clear-groups env HOME=/tmp/safe "+
		"AWS_ACCESS_KEY_ID=%s AWS_SECRET_ACCESS_KEY=%s steward --config card ", d.s3.Access, d.s3.Secret)
	wantShell(d.t, d.laptop, 0, "", steward+"backup list")
	wantShell(d.t, d.laptop, 0, "can be restored", steward+"drill --identity id")
	wantShell(d.t, d.laptop, 0, "/written/0", steward+"keys history /written/0 --identity id")
	wantShell(d.t, d.laptop, 2, "a recovery card cannot prune", steward+"backup prune --dry-run")
	wantShell(d.t, d.laptop, 0, "", "! test -e /etc/steward/steward.yaml -o -e /etc/steward/s3-ca.pem")
}

// TestRecoverSuccessorByScript has a script's answers, a password, and keys in the package's etcd.
func TestRecoverSuccessorByScript(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	s := successions[0]
	s.password = true
	d, after, fresh := s.begin(t)
	m := fresh[0]
	m.WriteFile(t, machines.PasswordFile, lab.RootPassword, 0o600, "")
	m.Script(t, "etcdctl put trial of-a-newcomer")
	m.WriteFile(t, "/root/id", d.identity.String(), 0o600, "")
	m.WriteFile(t, "/root/code", d.code, 0o600, "")
	m.WriteFile(t, "/root/keys", "backup\nbackupbackup\n", 0o600, "")
	command := fmt.Sprintf("AWS_ACCESS_KEY_ID=%s AWS_SECRET_ACCESS_KEY=%s steward recover --yes --config %s "+
		"--identity /root/id --join-code-file /root/code --s3-keys-file /root/keys --user root --password-file %s",
		d.s3.Access, d.s3.Secret, cardFile, machines.PasswordFile)
	for _, flag := range []string{"--wiped new-m3", "--map m3=new-m3@" + m.IP} {
		wantShell(t, m.Machine, 4, regexp.QuoteMeta(flag), command)
		wantShell(t, m.Machine, 0, "of-a-newcomer", "etcdctl get trial; ! test -e /etc/steward/steward.yaml")
		command += " " + flag
	}
	for flag, file := range map[string]string{"cacert": d.c.CA.File, "cert": d.c.Pair.Cert, "key": d.c.Pair.Key} {
		m.WriteFile(t, "/root/own-"+flag, string(forge.Must(os.ReadFile(file))), 0o600, "")
		command += fmt.Sprintf(" --%s /root/own-%[1]s", flag)
	}
	for range 2 {
		wantShell(t, m.Machine, 0, "The cluster is whole: m1, m2, new-m3", command)
	}
	wantShell(t, m.Machine, 0, "/root/own-cacert", "ls -lR /etc/steward; cat /etc/systemd/system/stewardd.service.d/*")
	m.Script(t, "grep -rq of-a-newcomer "+machines.DebianDataDir+".bak-*")
	wantShell(t, m.Machine, 0, "username: root", "cat /etc/steward/steward.yaml")
	m.Script(t, "sed -i 's|^store: .*|&-other|' "+cardFile)
	wantShell(t, m.Machine, 4, "the recovery card names .*-other", command)
	m.Must(t, "rm", "/root/id")
	d.wantSucceeded(after)
}

// TestRecoverSuccessorWithoutKit types the printed steps for certificates.
func TestRecoverSuccessorWithoutKit(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	d, after, fresh := successions[0].begin(t)
	m1, m := after[0], fresh[0]
	kits, _ := filepath.Glob(filepath.Join(d.s3.Dir, d.s3.Bucket, "lab", "*", "kits", "m3"))
	if err := os.RemoveAll(kits[0]); err != nil {
		t.Fatal(err)
	}
	steps := d.refusedSteps(m.Machine, "steward recover --card-file "+cardFile, m)
	m1.Script(t, "cd; "+steps[0])
	dir := strings.Fields(steps[1])[1]
	for name := range strings.FieldsSeq(m1.Must(t, "ls", "/root/"+dir)) {
		m.WriteFile(t, "/etc/etcd/pki/"+name, m1.ReadFile(t, "/root/"+dir+"/"+name), 0o600, "etcd")
	}
	if !strings.Contains(d.recovers(m.Machine, steps[2]), "m3 is revoked") {
		t.Error("the lost host, which the roster has, is not revoked")
	}
	d.wantSucceeded(after)
}

// TestRecoverSuccessorWithoutCAKey types the printed steps for signing requests, and interrupts the last one.
func TestRecoverSuccessorWithoutCAKey(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	s := successions[0]
	s.noCAKey = true
	d, after, fresh := s.begin(t)
	m := fresh[0]
	printed := func(screen, command string) []string {
		all := regexp.MustCompile("steward "+command+"[^\n;]*").FindAllString(screen, -1)
		if all == nil {
			t.Fatalf("no steward %s in:\n%s", command, screen)
		}
		return all
	}
	keys := fmt.Sprintf("stty cols 400; AWS_ACCESS_KEY_ID=%s AWS_SECRET_ACCESS_KEY=%s ", d.s3.Access, d.s3.Secret)
	code, screen := d.outcome(d.begins(m.Machine, "stty cols 400; steward recover --card-file "+cardFile))
	if code != 4 || m.Exists(t, "/etc/steward/steward.yaml") || strings.Contains(screen, "audit log") {
		t.Fatalf("exit code %d, want a refusal before any change", code)
	}
	_, screen = d.outcome(d.begins(m.Machine, keys+printed(screen, "restore kit --host")[0]))
	m.WriteFile(t, "/root/ca.key", d.c.CA.KeyPEM(t), 0o600, "")
	for _, sign := range printed(screen, "tls issue") {
		m.Script(t, strings.Replace(sign, "CA_KEY", "/root/ca.key", 1)+" --yes")
	}
	m.Must(t, "rm", "/root/ca.key")
	_, screen = d.outcome(d.begins(m.Machine, keys+printed(screen, "restore kit --signed")[0]))
	command := printed(screen, "recover")[0]
	for _, moment := range []string{"waiting for the learner", "starting stewardd"} {
		run := d.begins(m.Machine, command)
		isReached := func() bool { return strings.Contains(run.seen(), moment) || len(run.done) > 0 }
		d.attend(moment, isReached, run)
		m.Must(t, "pkill", "-INT", "-f", "^steward recover")
		d.outcome(run)
	}
	screen = strings.Join(strings.Fields(d.recovers(m.Machine, command)), " ")
	for _, task := range []string{"name m3 by its old address", "m3 is revoked", "remove the old data"} {
		if !strings.Contains(screen, task) {
			t.Errorf("the last run has no task %q", task)
		}
	}
	d.wantSucceeded(after)
}

// TestRecoverSuccessorOfKubeadm replaces a master at a new address, and then types the steps for a new name.
func TestRecoverSuccessorOfKubeadm(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	n := machines.Start(t, machines.Options{Count: 5})
	site := newKubeadmSiteOn(t, firstOf(n, 3))
	d := &desk{fleet: site.fleet, laptop: n.Machines[4], code: site.code}
	d.harden()
	m1, moved, renamed := n.Machines[0], n.Machines[3], n.Machines[4]
	wantServing := func(m *machines.Machine) {
		wantShell(t, m1, 0, "3 voters, 3 up", "steward member list")
		wantShell(t, m1, 0, "kube-system", adminKubectl+"-s https://"+m.IP+":6443 get namespace")
		d.wantHardened(m)
	}
	moved.Script(t, "echo m3 >/etc/hostname; hostname m3")
	for _, m := range n.Machines[3:] {
		m.InstallKubeadm(t)
		m.InstallSteward(t)
	}
	n.Machines[2].PowerCut(t)
	d.recovers(moved, d.plain(moved))
	wantServing(moved)

	n.Machines[1].PowerCut(t)
	steps := d.refusedSteps(renamed, d.plain(renamed), &machines.Member{Machine: renamed})
	for _, m := range []*machines.Machine{m1, renamed} { // kubeadm wants a default route
		m.Script(t, "ip route add default dev eth0")
	}
	const admin = "export KUBECONFIG=/etc/kubernetes/admin.conf; "
	m1.Script(t, steps[0]+" --yes; "+admin+steps[1])
	key := strings.Fields(m1.Script(t, admin+steps[2]))
	join := m1.Script(t, admin+strings.Replace(steps[3], "KEY", key[len(key)-1], 1))
	wantShell(t, m1, 0, "/etc/kubernetes/pki/sa.key", steps[4])
	renamed.Script(t, strings.TrimSpace(join)+" "+steps[6]+" --ignore-preflight-errors SystemVerification,NumCPU,ImagePull,"+
		"FileContent--proc-sys-net-ipv4-ip_forward")
	d.recovers(renamed, steps[8])
	wantServing(renamed)
}
