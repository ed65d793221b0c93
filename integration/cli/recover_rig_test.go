package cli

import (
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// A desk is a person who types only `steward recover`, and answers truthfully. The fleet has the masters.
type desk struct {
	*fleet
	laptop *machines.Machine
	// card and code are what they have kept of `steward setup`. The code is "lost" if they have not.
	card, code string
	// fates say what has become of masters, and right which of them have the right history.
	fates map[string]string
	right []string
	// planCode is the last that a screen has shown.
	planCode string
	// mistypes makes the person give another identity the next time.
	mistypes bool
	// written is the number of keys that the cluster has acknowledged.
	written int
	// screens has the output of all commands that have ended.
	screens string
}

const (
	cardFile     = "/root/card.txt"
	writtenValue = "the-right-value"
)

// newDesk has masters as kubespray leaves them, whose S3 keys cannot read backups, and a laptop.
func newDesk(t *testing.T, masters int, o machines.EtcdOptions) *desk {
	return deskOf(newFleetWithoutStore(t, masters+1, masters, o), masters)
}

// newDeskWithoutLock is newDesk with a store that ignores conditions.
func newDeskWithoutLock(t *testing.T, masters int, o machines.EtcdOptions) *desk {
	f := newFleetWithoutStore(t, masters+1, masters, o)
	f.noLock = true
	return deskOf(f, masters)
}

func deskOf(f *fleet, masters int) *desk {
	d := &desk{fleet: f, laptop: f.n.Machines[masters]}
	f.n = firstOf(f.n, masters)
	_, d.code = f.setUpAll()
	d.harden()
	return d
}

// harden pins the masters' keys, prints the card, and lets the laptop log in.
func (d *desk) harden() {
	for _, m := range d.n.Machines {
		m.Script(d.t, "steward setup --pin --yes || test $? = 3; steward backup kit")
		m.AllowSSH(d.t, d.laptop)
	}
	d.card = d.n.Machines[0].Must(d.t, "steward", "setup", "--card")
	d.laptop.WriteFile(d.t, cardFile, d.card, 0o600, "")
}

// firstOf returns a network's first machines.
func firstOf(n *machines.Net, count int) *machines.Net {
	part := *n
	part.Machines = n.Machines[:count]
	return &part
}

// overSSH returns the command for the laptop.
func (d *desk) overSSH() string {
	var names []string
	for _, m := range d.n.Machines {
		names = append(names, m.Name)
	}
	return "steward recover --ssh " + strings.Join(names, ",")
}

var (
	question     = regexp.MustCompile(`[^\n]*(\]|\):) $`)
	shownCode    = regexp.MustCompile(`asks for this code: ([0-9A-Z-]{29})`)
	shownNewCode = regexp.MustCompile(`Join code: (\S+)\r`)
	firstHistory = regexp.MustCompile(`\[([^/\]]+)`)
	askedFate    = regexp.MustCompile(`What has become of (\S+)\?`)
)

// answer returns "" if the person cannot answer yet.
func (d *desk) answer(a *sitting, prompt string) string {
	fate := askedFate.FindStringSubmatch(prompt)
	says := func(words string) bool { return strings.Contains(prompt, words) }
	switch {
	case says("[y/N]"):
		return "y"
	case fate != nil && d.fates[fate[1]] != "":
		return d.fates[fate[1]]
	case (says("Keep which history") || says("Whose place does")) && slices.ContainsFunc(d.right, says):
		return d.right[slices.IndexFunc(d.right, says)]
	case says("Keep which history") && strings.Contains(a.seen(), "a salvage is not proven"):
		return firstHistory.FindStringSubmatch(prompt)[1]
	case says("Its address at the new site"):
		return firstHistory.FindStringSubmatch(prompt)[1]
	case says("Password for sudo"):
		return machines.AdminPassword
	case says("etcd user with the role root"):
		return "root"
	case says("Password of root"):
		return lab.RootPassword
	case says("role backup"):
		a.secretKey = "backupbackup"
		return "backup"
	case says("roles backup and restore"):
		a.secretKey = d.s3.Secret
		return d.s3.Access
	case says("S3 secret key"):
		return a.secretKey
	case says("Age secret key") && d.mistypes:
		d.mistypes = false
		return forge.Must(age.GenerateX25519Identity()).String()
	case says("Age secret key"):
		return d.identity.String()
	case says("Code of plan"):
		return d.planCode
	case says("Join code") && (d.code != "lost" || a.leads):
		return d.code
	case says("Join code"):
		return ""
	}
	d.t.Fatalf("%s asks %q:\n%s", a.command, prompt, a.seen())
	return ""
}

// A sitting is one command at one terminal.
type sitting struct {
	*attendant
	// leads is set for the first of several commands, whose person replaces a lost join code.
	leads     bool
	secretKey string
	// answered is the length of the screen at the last answer, and asked are the questions so far.
	answered int
	asked    []string
}

func (d *desk) begins(m *machines.Machine, command string) *sitting {
	return &sitting{attendant: d.types(m, command, false), leads: true}
}

// attend answers the questions of some commands until a condition holds.
func (d *desk) attend(what string, isMet func() bool, all ...*sitting) {
	d.t.Helper()
	lab.Eventually(d.t, 10*time.Minute, what, func() error {
		var screens strings.Builder
		for _, s := range all {
			d.glance(s)
			fmt.Fprintf(&screens, "%s\n%s\n", s.command, s.seen())
		}
		if isMet() {
			return nil
		}
		return errors.New(screens.String())
	})
}

func (d *desk) glance(s *sitting) {
	screen := s.seen()
	for _, code := range shownCode.FindAllStringSubmatch(screen, -1) {
		d.planCode = code[1]
	}
	for _, code := range shownNewCode.FindAllStringSubmatch(screen, -1) {
		d.code = code[1]
	}
	prompt := question.FindString(screen[s.answered:])
	if prompt == "" || len(s.done) > 0 {
		return
	}
	text := d.answer(s, prompt)
	if text != "" {
		s.answered, s.asked = len(screen), append(s.asked, prompt)
		forge.Must(s.keyboard.WriteString(text + "\n"))
	}
}

// outcome waits for the end of some commands, and returns the first one's exit code and screen.
func (d *desk) outcome(all ...*sitting) (code int, screen string) {
	d.t.Helper()
	d.attend("the commands end", func() bool {
		ended := 0
		for _, s := range all {
			ended += len(s.done)
		}
		return ended == len(all)
	}, all...)
	for i, s := range all {
		const end = "# end of the screen" // the terminal echoes it after the command's last output
		forge.Must(s.keyboard.WriteString(end + "\n"))
		s.awaits(end)
		text, _, _ := strings.Cut(strings.ReplaceAll(s.seen(), "\r", ""), end)
		exit, failed := errors.AsType[*exec.ExitError](<-s.done)
		d.t.Logf("%s: %v\n%s", s.command, exit, text)
		d.screens += text
		switch {
		case i == 0 && failed:
			code, screen = exit.ExitCode(), text
		case i == 0:
			screen = text
		case failed:
			d.t.Fatalf("%s: %v", s.command, exit)
		}
	}
	return code, screen
}

// recovers types a command that must end with a whole cluster, and that asks for nothing twice.
func (d *desk) recovers(m *machines.Machine, command string) string {
	d.t.Helper()
	s := d.begins(m, command)
	code, screen := d.outcome(s)
	if code != 0 || !strings.Contains(screen, "The cluster is whole") {
		d.t.Fatalf("%s: exit code %d", s.command, code)
	}
	for _, words := range []string{"Password for sudo", "role backup", "roles backup and", "Age secret", "Join code"} {
		if strings.Count(strings.Join(s.asked, "\n"), words) > 1 {
			d.t.Errorf("%s has asked twice for: %s", s.command, words)
		}
	}
	return screen
}

// recoversOnEach types a command on the first machine, and the plain one on the others once it invites them.
func (d *desk) recoversOnEach(command string, all ...*machines.Machine) string {
	d.t.Helper()
	d.planCode = ""
	first := d.begins(all[0], command)
	d.attend("the plan is open", func() bool { return d.planCode != "" || len(first.done) > 0 }, first)
	sittings := []*sitting{first}
	for _, m := range all[1:] {
		if d.planCode == "" {
			break
		}
		s := d.begins(m, d.plain(m))
		s.leads = false
		sittings = append(sittings, s)
	}
	code, screen := d.outcome(sittings...)
	if code != 0 || !strings.Contains(screen, "The cluster is whole") {
		d.t.Fatalf("%s: exit code %d", first.command, code)
	}
	return screen
}

// plain returns the command for a master. An empty one gets the card.
func (d *desk) plain(m *machines.Machine) string {
	if m.Exists(d.t, "/etc/steward/steward.yaml") {
		return "steward recover"
	}
	m.WriteFile(d.t, cardFile, d.card, 0o600, "")
	return "steward recover --card-file " + cardFile
}

// write has some keys acknowledged.
func (d *desk) write(through *machines.Member) {
	cli := d.c.Client(d.t, through.Endpoint)
	for range 5 {
		forge.Must(cli.Put(d.t.Context(), fmt.Sprint("/written/", d.written), writtenValue))
		d.written++
	}
}

// awaitStored returns the present revision once the store has it.
func (d *desk) awaitStored(m *machines.Member) int64 {
	revision := forge.Must(d.c.Client(d.t, m.Endpoint).Get(d.t.Context(), "none")).Header.Revision
	lab.Eventually(d.t, 2*time.Minute, "the store has the last write", func() error {
		return m.Run(d.t.Context(), "sh", "-c",
			fmt.Sprintf(`steward health -o json | grep -E '"(recorded|newest)_revision": %d\b'`, revision)).Err()
	})
	return revision
}

// wantWhole checks, without steward, that some members vote, have every write, and run a hardened daemon.
func (d *desk) wantWhole(members ...*machines.Member) {
	t := d.t
	t.Helper()
	var names []string
	for _, m := range members {
		names = append(names, m.MemberName)
		got := forge.Must(d.c.Client(t, m.Endpoint).Get(t.Context(), "/written/", clientv3.WithPrefix()))
		isChanged := func(kv *mvccpb.KeyValue) bool { return string(kv.Value) != writtenValue }
		if got.Count != int64(d.written) || slices.ContainsFunc(got.Kvs, isChanged) {
			t.Errorf("%s has %v, want %d keys with the value %s", m.Name, got.Kvs, d.written, writtenValue)
		}
		if d.s3 != nil {
			d.wantHardened(m.Machine)
		}
	}
	d.want(d.c.Client(t, members[0].Endpoint), names...)
}

// wantHardened wants pinned keys and a running daemon, and neither the identity nor the keys that read
// backups in any file.
func (d *desk) wantHardened(m *machines.Machine) {
	d.t.Helper()
	wantShell(d.t, m, 0, "^active\nbackup\n$",
		"grep -q hosts: /etc/steward/steward.yaml; systemctl is-active stewardd; cat /etc/steward/credentials/s3-access-key-id")
	r := m.Run(d.t.Context(), "grep", "-rlsF", "-e", d.identity.String(), "-e", d.s3.Secret,
		"/etc", "/root", "/home", "/tmp", "/run", "/var/log", "/var/lib/steward", defaultState)
	if r.Stdout != "" {
		d.t.Errorf("%s has a secret in: %s", m.Name, r.Stdout)
	}
}

// loseData empties the data directory of a member, whose unit stays stopped.
func (d *desk) loseData(m *machines.Member) {
	d.c.Stop(d.t, m)
	m.Must(d.t, "rm", "-r", m.DataDir+"/member")
}

// replaceMachine leaves an empty one with the programs.
func (d *desk) replaceMachine(m *machines.Member) {
	m.Wipe(d.t)
	m.Install(d.t, lab.Tool(d.t, "etcd-"+d.c.Opts.Version), "/usr/local/bin/etcd")
	m.Script(d.t, "useradd --system etcd")
	m.InstallSteward(d.t)
	m.AllowSSH(d.t, d.laptop)
}

// powerOff also disables etcd, since a boot would wait for its quorum. powerOn starts it.
func (d *desk) powerOff(m *machines.Member) {
	m.Systemctl(d.t, "disable", "-q", "etcd")
	m.PowerCut(d.t)
}

func (d *desk) powerOn(m *machines.Member) {
	m.Boot(d.t)
	d.c.Start(d.t, m)
}
