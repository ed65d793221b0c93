package cli

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/integration/manual"
	"etcd-steward/membership/pki"
)

// enterMachine stands in for ssh. Its last arguments are the host and the command.
const enterMachine = `#!/bin/bash
leader=$(cat "$(dirname "$0")/${@: -2:1}.pid")
[ "$leader" != 0 ] || { echo "No route to host" >&2; exit 255; }
nsenter -t "$leader" -a env -i -C / PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root sh -c "${@: -1}"
exit $(($? == 137 ? 255 : $?)) # a power cut breaks the connection
`

const ansibleInventory = `etcd:
  hosts: {m1: {%s}, m2: {%s}, m3: {%s}}
  vars:
    ansible_user: root
    ansible_python_interpreter: /usr/bin/python3
    ansible_ssh_transfer_method: piped
    steward_package: %s
    steward_store: %s
    steward_s3_endpoint: %s
    steward_s3_ca_file: %s
    steward_s3_access_key_id: backup
    steward_s3_secret_access_key: backupbackup
    steward_restore_access_key_id: %s
    steward_restore_secret_access_key: %s
    steward_recipients: [%s]
    steward_identity_file: identity.txt
    steward_ca_cert_file: %s
    steward_ca_key_file: ca.key
`

// A controller runs Debian's Ansible against three masters that have only etcd and Python.
type controller struct {
	*fleet
	dir string
}

// TestAnsible takes one cluster through all playbooks.
func TestAnsible(t *testing.T) {
	lab.Soak(t)
	c := newController(t, machines.Debian)
	m1, m3 := c.c.Members[0], c.c.Members[2]
	manual.Shows(t, "ansible-setup", c.play(true, `(?s)PLAY RECAP.*`, "setup.yml"))
	c.play(true, `(?s)RECAP(.*changed=0){3}`, "setup.yml")
	for _, m := range c.n.Machines {
		wantShell(t, m, 0, "(?s)m1 ed25519.*m2 ed25519.*m3 ed25519", "cat /etc/steward/steward.yaml")
	}

	c.play(false, "steward_yes=true", "rotate-certificates.yml")
	c.play(true, "", "rotate-certificates.yml", "steward_yes=true", "steward_flags='--validity 3h'")
	renewed, err := pki.ParseCertificates([]byte(m3.ReadFile(t, m3.Files.Server.Cert)))
	if err != nil {
		t.Fatal(err)
	}
	if left := time.Until(renewed[0].NotAfter).Round(time.Hour); left != 3*time.Hour {
		t.Errorf("the certificate lasts %v, want 3 hours", left)
	}

	cli := c.c.Client(t)
	put, err := cli.Put(t.Context(), "key", "good")
	m1.Must(t, "steward", "backup", "create")
	if err == nil {
		_, err = cli.Put(t.Context(), "key", "bad")
	}
	if err != nil {
		t.Fatal(err)
	}
	c.play(false, "still answers", "restore.yml", "steward_yes=true", "steward_down=m3")
	c.play(false, "Unknown: steward_to_tme", "restore.yml", "steward_yes=true", "steward_to_tme=1")
	m3.Wipe(t)
	m3.PowerCut(t)
	running := m1.Property(t, "etcd", "MainPID")
	wayOn := c.play(false, "steward_down=m3", "restore.yml", "steward_yes=true")
	if m1.Property(t, "etcd", "MainPID") != running {
		t.Error("etcd was stopped although a host did not answer")
	}
	c.play(true, "the cluster is restored", "restore.yml", "steward_yes=true", wayOn,
		fmt.Sprint("steward_to_revision=", put.Header.Revision))
	if got, err := cli.Get(t.Context(), "key"); err != nil || string(got.Kvs[0].Value) != "good" {
		t.Errorf("after the restore: %v, %v", got, err)
	}

	c.replaceLost(m3)
	c.loseHostMidway(m3)
}

// loseHostMidway cuts a host's power during a restore. The playbook ends, and resumes once the host is back.
func (c *controller) loseHostMidway(m *machines.Member) {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		c.play(false, "No answer from m3", "restore.yml", "steward_yes=true")
	}()
	lab.Eventually(c.t, 5*time.Minute, "the playbook waits for "+m.Name, func() error {
		return m.Run(c.t.Context(), "pgrep", "-f", "^flock -w").Err()
	})
	c.write(m.Name+".pid", "0")
	m.PowerCut(c.t)
	<-ended
	m.Boot(c.t)
	c.play(true, "(?s)THIS RESUMES.*the cluster is restored", "restore.yml", "steward_yes=true")
}

// replaceLost fails on data of another cluster on the new host, and resumes as advised.
func (c *controller) replaceLost(m3 *machines.Member) {
	t := c.t
	m3.Boot(t)
	m3.InstallDebianEtcd(t)
	c.installPython(m3.Machine)
	m3.Must(t, "etcdctl", "put", "foreign", "data")
	wayOn := c.play(false, "steward_set_aside=true", "replace-member.yml", "steward_yes=true", "steward_replace=m3")
	c.play(true, "THIS RESUMES", "replace-member.yml", "steward_yes=true", "steward_replace=m3", wayOn)
	wantShell(t, m3.Machine, 0, "3 voters, 3 up", "systemctl is-active stewardd && steward health || test $? = 3")
	for _, m := range c.n.Machines {
		wantShell(t, m, 1, "^$", fmt.Sprintf("grep -rlsF -D skip -e %s -e %s -e %s "+
			"/etc /root /run /tmp /var", c.identity, c.s3.Secret, strings.Split(c.c.CA.KeyPEM(t), "\n")[1]))
	}
}

func newController(t *testing.T, flavour machines.Flavour) *controller {
	n := machines.Start(t, machines.Options{Count: 3})
	c := &controller{fleet: &fleet{t: t, n: n}, dir: t.TempDir()}
	c.c = machines.Etcd(t, n, machines.EtcdOptions{Flavour: flavour})
	c.s3 = lab.StartS3(t, lab.S3Options{Host: n.HostIP, Accounts: true})
	GiveRoles(t, c.s3, "lab")
	var err error
	if c.identity, err = age.GenerateX25519Identity(); err != nil {
		t.Fatal(err)
	}
	for _, m := range n.Machines {
		c.installPython(m)
	}
	c.shell(`make -C "$1" build; VERSION=v1.0.0 SOURCE_DATE_EPOCH=1 LEVEL=1 "$1/systemd/package/pack" $2 "$1/bin" . deb
mv *.deb steward.deb`, lab.Root(), runtime.GOARCH)
	c.write("ssh", enterMachine)
	c.write("identity.txt", c.identity.String())
	c.write("ca.key", c.c.CA.KeyPEM(t))
	var hosts []string
	for _, m := range c.c.Members {
		variable := "etcd_member_name: " + m.MemberName
		if flavour == machines.KubesprayRole { // its inventories rarely name members
			variable = "ip: " + m.IP
		}
		hosts = append(hosts, variable)
	}
	c.write("hosts.yml", fmt.Sprintf(ansibleInventory, hosts[0], hosts[1], hosts[2],
		"steward.deb", c.s3.URL(), c.s3.Endpoint, c.s3.CA.File, c.s3.Access, c.s3.Secret, c.identity.Recipient(),
		c.c.CA.File))
	c.shell("chmod +x ssh")
	return c
}

func (c *controller) installPython(m *machines.Machine) {
	c.shell(`cp -a --parents /usr/bin/python3 /usr/bin/python3.* /usr/lib/python3.* "$1"`, m.Root)
}

func (c *controller) write(name, text string) {
	if err := os.WriteFile(filepath.Join(c.dir, name), []byte(text), 0o600); err != nil {
		c.t.Fatal(err)
	}
}

func (c *controller) shell(script string, args ...string) {
	cmd := exec.CommandContext(c.t.Context(), "sh", append([]string{"-ec", script, "-"}, args...)...)
	cmd.Dir = c.dir
	if out, err := cmd.CombinedOutput(); err != nil {
		c.t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

// play runs a playbook verbosely, checks that no secret is printed, and returns what matches want.
func (c *controller) play(succeeds bool, want, playbook string, variables ...string) string {
	t := c.t
	t.Helper()
	for _, m := range c.n.Machines {
		c.write(m.Name+".pid", fmt.Sprint(m.Leader()))
	}
	cmd := exec.CommandContext(t.Context(), "ansible-playbook", "-vvv", "-i", "hosts.yml",
		filepath.Join(lab.Path("systemd/ansible"), playbook))
	for _, v := range variables {
		cmd.Args = append(cmd.Args, "-e", v)
	}
	cmd.Dir = c.dir
	cmd.Env = append(os.Environ(), "LC_ALL=C.UTF-8", "ANSIBLE_HOME="+c.dir, "ANSIBLE_SSH_EXECUTABLE="+c.dir+"/ssh")
	out, err := cmd.CombinedOutput()
	found := regexp.MustCompile(want).Find(out)
	if (err == nil) != succeeds || found == nil {
		t.Fatalf("%s %v: %v, want %q:\n%s", playbook, variables, err, want, out)
	}
	secret := `AGE-SECRET|PRIVATE KEY|backupbackup|([0-9A-Z]{4}-){5}|` + regexp.QuoteMeta(c.s3.Secret)
	if line := regexp.MustCompile(".*(" + secret + ").*").Find(out); line != nil {
		t.Errorf("%s has printed a secret: %s", playbook, line)
	}
	for _, m := range c.n.Machines {
		if m.Leader() != 0 {
			m.Must(t, "test", "!", "-e", "/run/steward-ansible")
		}
	}
	t.Logf("%s %v has ended", playbook, variables)
	return string(found)
}
