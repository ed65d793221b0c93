package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/controlplane"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// attendant is a person at the terminal of a machine.
type attendant struct {
	t        *testing.T
	command  string
	keyboard *os.File
	seen     func() string
	done     chan error
	lines    int // typed so far: S3 keys, the command, and every answer but "y"
}

// types types a command on a machine. With keys, the shell has S3 keys that can read backups; the machines'
// own can only write them.
func (f *fleet) types(m *machines.Machine, command string, keys bool) *attendant {
	f.t.Helper()
	keyboard, seen, tty := attended(f.t)
	env, lines := "", 1
	if keys {
		lines++
		env = fmt.Sprintf("export AWS_ACCESS_KEY_ID=%s AWS_SECRET_ACCESS_KEY=%s; ", f.s3.Access, f.s3.Secret)
	}
	cmd := m.Command(f.t, "bash", "-c", env+command)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = tty, tty, tty
	if err := cmd.Start(); err != nil {
		f.t.Fatal(err)
	}
	a := &attendant{f.t, m.Name + "# " + command, keyboard, seen, make(chan error, 1), lines}
	go func() { a.done <- cmd.Wait() }()
	f.t.Cleanup(func() { _ = cmd.Process.Kill() })
	return a
}

// awaits waits until the screen shows what matches, and returns that.
func (a *attendant) awaits(what string) []string {
	a.t.Helper()
	var found []string
	lab.Eventually(a.t, 2*time.Minute, a.command+" shows "+what, func() error {
		if found = regexp.MustCompile(what).FindStringSubmatch(a.seen()); found == nil {
			return errors.New(a.seen())
		}
		return nil
	})
	return found
}

// answers answers a question.
func (a *attendant) answers(question, text string) {
	a.t.Helper()
	a.awaits(question)
	if text != "y" {
		a.lines++
	}
	if _, err := a.keyboard.WriteString(text + "\n"); err != nil {
		a.t.Fatal(err)
	}
}

// ends waits for the end of the command, which must succeed.
func (a *attendant) ends() {
	a.t.Helper()
	select {
	case err := <-a.done:
		var exit *exec.ExitError
		if errors.As(err, &exit) && strings.HasSuffix(a.command, "steward health") {
			err = nil // it has findings
		}
		a.t.Logf("%s\n%s", a.command, a.seen())
		if err != nil {
			a.t.Fatalf("%s: %v", a.command, err)
		}
	case <-time.After(lab.Busy(5 * time.Minute)):
		a.t.Fatalf("%s is still running:\n%s", a.command, a.seen())
	}
}

var runbookBlock = regexp.MustCompile("(?ms)^```sh run=([a-z]+)\n(.*?)^```$")

// TestRunbook types the commands of docs/RUNBOOK-3AM.md literally, and answers their questions. All three
// kubeadm masters, with a real control plane, are new and empty; the workers keep running. Afterwards
// Kubernetes has reconciled to the backup. This is drill (p) of docs/KUBERNETES-TESTS.md.
func TestRunbook(t *testing.T) {
	lab.System(t)
	t.Parallel()
	f := newFleetWith(t, 3, 3, machines.EtcdOptions{Flavour: machines.StaticPod},
		lab.S3Options{Accounts: true})
	giveRoles(t, f.s3, "lab")
	for _, m := range f.n.Machines {
		m.WriteFile(t, "/etc/steward/credentials/s3-access-key-id", "backup\n", 0o600, "")
		m.WriteFile(t, "/etc/steward/credentials/s3-secret-access-key", "backupbackup\n", 0o600, "")
	}
	f.c.RunControlPlane(t)
	for _, m := range f.c.Members {
		f.c.WaitAPIServer(t, m)
	}
	workers := controlplane.Join(t, f.c.Members[0].APIServerURL(), f.c.CA, machines.AdminToken)
	const web = "/apis/apps/v1/namespaces/default/deployments/web"
	workers.Apply(t, runbookWorkload)
	workers.AwaitField(t, web, "status.readyReplicas", 2)
	for _, m := range f.n.Machines {
		f.run(0, m, "backup", "kit")
	}
	workers.Kubelets.Kill() // the backup has a rollout that only the restored cluster can finish
	workers.Patch(t, web, "spec: {replicas: 5}")
	const namespace = "/registry/namespaces/default"
	cli := f.c.Client(t)
	was := awaitValue(t, cli, namespace) // API servers would create it again, but with another UID
	f.c.WaitHealthy(t)                   // every member has applied it
	f.run(0, f.n.Machines[0], "backup", "create")
	f.trustEachOther()
	workers.Patch(t, web, "spec: {replicas: 0}")
	f.replaceDisks(f.n.Machines...)
	workers.Kubelets.Start(t)
	f.typeRunbook()
	if got := controlplane.Field(workers.Get(t, web), "status.readyReplicas"); got != "5" {
		t.Errorf("%q pods are ready, want 5", got)
	}
	for _, m := range f.c.Members {
		got, err := f.c.Client(t, m.Endpoint).Get(t.Context(), namespace, clientv3.WithSerializable())
		if err != nil || got.Count != 1 || string(got.Kvs[0].Value) != was {
			t.Errorf("%s: %v, %v", m.Name, got, err)
		}
	}
	f.restoreUnreconciled()
}

// restoreUnreconciled restores again, and gives Kubernetes no time. The first master's command is
// interrupted, and resumed without the identity.
func (f *fleet) restoreUnreconciled() {
	t, m1 := f.t, f.n.Machines[0]
	first := f.types(m1, "steward restore plan --yes --skip-check trial", true)
	first.answers("Age secret key", f.identity.String())
	code := first.awaits("asks for this code: ([0-9A-Z-]{29})")[1]
	first.awaits("check-machine-m1: ") // before its first step, the resumed command would ask for a yes
	m1.Must(t, "pkill", "-INT", "-x", "steward")
	<-first.done
	all := []*attendant{f.types(m1, "steward restore run --wait 0; echo exit code $?", true)}
	for _, m := range f.n.Machines[1:] {
		all = append(all, f.types(m, "STEWARD_PLAN_CODE="+code+" steward restore run --yes", false))
	}
	f.restoredBy(all)
	all[0].awaits(`(?s)Not reconciled after.*has reconciled:\s+` +
		`steward kube verify --kubeconfig /etc/kubernetes/admin.conf\s.*` +
		`steward: etcd is restored; kube verify: .*hint: .*exit code 3`)
	if strings.Contains(all[0].seen(), "Age secret key") {
		t.Error("the resumed command has asked for the identity")
	}
}

const runbookWorkload = `apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template: {metadata: {labels: {app: web}}, spec: {containers: [{name: web, image: web}]}}
`

// awaitValue waits for a key, and returns its value.
func awaitValue(t *testing.T, cli *clientv3.Client, key string) (value string) {
	t.Helper()
	lab.Eventually(t, time.Minute, key+" exists", func() error {
		got, err := cli.Get(t.Context(), key)
		if err != nil || got.Count == 0 {
			return errors.Join(err, os.ErrNotExist)
		}
		value = string(got.Kvs[0].Value)
		return nil
	})
	return value
}

// trustEachOther pins the masters' keys on all of them, as docs/INSTALL.md recommends.
func (f *fleet) trustEachOther() {
	f.t.Helper()
	var pins []string
	for _, m := range f.c.Members {
		var shown struct {
			PublicKey string `json:"public_key"`
		}
		text := f.run(0, m.Machine, "config", "show", "-o", "json").Stdout
		if err := json.Unmarshal([]byte(text), &shown); err != nil || shown.PublicKey == "" {
			f.t.Fatalf("%s has no public key: %v", m.Name, err)
		}
		pins = append(pins, strconv.Quote(shown.PublicKey))
	}
	for _, m := range f.n.Machines {
		text := m.ReadFile(f.t, "/etc/steward/steward.yaml")
		m.WriteFile(f.t, "/etc/steward/steward.yaml",
			text+"trust: {hosts: ["+strings.Join(pins, ", ")+"]}\n", 0o640, "")
	}
}

// replaceDisks leaves of masters what a provisioning tool installs: programs, an idle kubelet, and steward's
// configuration.
func (f *fleet) replaceDisks(all ...*machines.Machine) {
	f.t.Helper()
	for _, m := range all {
		m.Script(f.t, "systemctl stop kubelet; pkill -9 -x 'etcd|kube-.*' || true; "+
			"rm -rf /var/lib/etcd /etc/kubernetes /var/lib/steward* /run/kubelet-stand-in; "+
			"mkdir -p /etc/kubernetes/manifests; systemctl start kubelet")
	}
}

// restoredBy waits for one command on each machine, after which the control plane must be healthy. Each takes
// at most three typed lines, including the identity and the code.
func (f *fleet) restoredBy(all []*attendant) {
	f.t.Helper()
	for _, a := range all {
		if a.ends(); a.lines > 3 {
			f.t.Errorf("%s: %d lines were typed, want at most 3", a.command, a.lines)
		}
	}
	f.c.WaitHealthy(f.t)
	for _, m := range f.c.Members {
		f.c.WaitAPIServer(f.t, m)
	}
}

func (f *fleet) typeRunbook() {
	f.t.Helper()
	text, err := os.ReadFile(filepath.Join(lab.Root(), "docs/RUNBOOK-3AM.md"))
	if err != nil {
		f.t.Fatal(err)
	}
	on := map[string][]*machines.Machine{
		"first": f.n.Machines[:1], "others": f.n.Machines[1:], "all": f.n.Machines,
	}
	var code string
	var first *attendant // waits for the others
	typed := 0
	for _, block := range runbookBlock.FindAllStringSubmatch(string(text), -1) {
		command := strings.TrimSpace(block[2])
		var all []*attendant
		for _, m := range on[block[1]] {
			all = append(all, f.types(m, command, block[1] == "first"))
			typed++
		}
		for _, a := range all {
			switch command {
			case "steward restore plan":
				a.answers("Age secret key", f.identity.String())
				a.answers("Restore it to this machine", "y")
				a.answers("Restore the cluster", "y")
				code = a.awaits("asks for this code: ([0-9A-Z-]{29})")[1]
				first = a
				continue
			case "steward restore run":
				a.answers("Code of plan", code)
				a.answers("Restore this master", "y")
				continue
			case "steward kube verify":
				a.answers("Age secret key", f.identity.String())
			}
			a.ends()
		}
		if command == "steward restore run" { // they wait for each other
			f.restoredBy(append(all, first))
			first.awaits(`(?s)removed the stale leader lease.*the cluster is restored.*` +
				`Pods: +2 kept.*Reconciled: .*Left for you:`)
		}
	}
	if first == nil || typed != 9 {
		f.t.Errorf("the page has %d commands to type on three masters, want 9", typed)
	}
}
