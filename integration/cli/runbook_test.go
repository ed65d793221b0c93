package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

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
	keyboard, seen, tty := Attended(f.t)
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
	misses := 0
	lab.Eventually(a.t, 2*time.Minute, a.command+" shows "+what, func() error {
		if found = regexp.MustCompile(what).FindStringSubmatch(a.seen()); found == nil {
			if len(a.done) > 0 {
				if misses++; misses > 20 { // the last output can arrive after the end
					a.t.Fatalf("%s has ended without %q:\n%s", a.command, what, a.seen())
				}
			}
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
		if errors.As(err, &exit) && strings.Contains(a.command, "steward health") {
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

// trustEachOther pins the masters' keys on all of them, as docs/start/install.md recommends.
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
	for _, m := range f.n.Machines {
		lab.Eventually(f.t, 2*time.Minute, "the API server of "+m.Name+" is ready", func() error {
			return m.Run(f.t.Context(), "sh", "-c", adminKubectl+"get --raw /readyz -s https://"+m.IP+":6443").Err()
		})
	}
}

// A runbookLoss has what the runbook's commands show in one kind of disaster.
type runbookLoss struct {
	// health matches the advice of `steward health`.
	health string
	// planQuestions answers `steward restore plan`, up to its last question.
	planQuestions func(a *attendant, identity string)
}

var emptyMastersLoss = runbookLoss{`steward\s+restore\s+plan`, func(a *attendant, identity string) {
	a.answers("Age secret key", identity)
	a.answers("Restore it to this machine", "y")
}}

// restoreCommands are those of a restore without `steward recover`, each with the masters that it is for.
var restoreCommands = []struct{ on, command string }{
	{"first", "steward health -o wide"},
	{"first", "steward backup list"},
	{"first", "steward restore plan"},
	{"others", "steward restore run"},
	{"all", "systemctl restart kubelet"},
	{"first", "steward kube verify"},
}

// typeRestoreCommands returns each master's restore.
func (f *fleet) typeRestoreCommands(loss runbookLoss) (restores []*attendant) {
	f.t.Helper()
	on := map[string][]*machines.Machine{
		"first": f.n.Machines[:1], "others": f.n.Machines[1:], "all": f.n.Machines,
	}
	for _, step := range restoreCommands {
		command, env := step.command, ""
		if step.on == "others" {
			env = "export AWS_ACCESS_KEY_ID=backup AWS_SECRET_ACCESS_KEY=backupbackup; "
		}
		for _, m := range on[step.on] {
			code := ""
			if command == "steward restore run" { // it finds no plan until the first master shows the code
				code = restores[0].awaits("asks for this code: ([0-9A-Z-]{29})")[1]
			}
			a := f.types(m, env+command, step.on == "first")
			switch command {
			case "steward health -o wide":
				a.awaits(loss.health)
			case "steward restore plan":
				loss.planQuestions(a, f.identity.String())
				a.answers("Restore the cluster", "y")
				restores = append(restores, a)
				continue
			case "steward restore run":
				a.answers("Code of plan", code)
				a.answers("Restore this master", "y")
				restores = append(restores, a)
				continue
			case "steward kube verify":
				a.answers("Age secret key", f.identity.String())
			}
			a.ends()
		}
		if command == "steward restore run" { // they wait for each other
			f.restoredBy(restores)
			restores[0].awaits(`(?s)removed the stale leader lease.*the cluster is restored.*Reconciled: .*Left for you:`)
		}
	}
	return restores
}
