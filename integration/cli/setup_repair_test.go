package cli

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"filippo.io/age/plugin"
	"golang.org/x/sys/unix"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/integration/manual"
)

// interrupter is a systemctl that sends $SIGNAL to its caller after the verb $AFTER.
const interrupter = `#!/bin/sh
/usr/bin/systemctl "$@" || exit
[ "$1" != "$AFTER" ] || { kill -"$SIGNAL" $PPID; exec sleep 60; }
`

// plainMaster returns a machine with a plain etcd and the programs, but without a configuration.
func plainMaster(t *testing.T) (*machines.Machine, *machines.Cluster) {
	t.Helper()
	n := machines.Start(t, machines.Options{})
	etcd, m := machines.Etcd(t, n, machines.EtcdOptions{PlainHTTP: true}), n.Machine("m1")
	m.InstallSteward(t)
	m.WriteFile(t, "/root/interrupter/systemctl", interrupter, 0o755, "")
	return m, etcd
}

// interruptSetup sends INT or KILL to a command when it has called systemctl with a verb.
func interruptSetup(t *testing.T, m *machines.Machine, signal, verb, command string) {
	t.Helper()
	wantShell(t, m, 0, map[string]string{"INT": "unfinished(.|\n)*exit=130", "KILL": "exit=137"}[signal],
		fmt.Sprintf("PATH=/root/interrupter:$PATH SIGNAL=%s AFTER=%s %s || echo exit=$?", signal, verb,
			command))
}

// wantUndone undoes a setup in any state.
func wantUndone(t *testing.T, m *machines.Machine) {
	t.Helper()
	wantShell(t, m, 0, "", setupBlock(t, "undo"))
	wantShell(t, m, 0, "^inactive\ndisabled\n$", `systemctl is-active stewardd || systemctl is-enabled stewardd ||
find /etc/steward /etc/systemd/system -name steward.yaml -o -name 50-setup.conf`)
}

// TestSetupRepairs interrupts a setup for hardware keys, damages its roster, and pins its keys.
func TestSetupRepairs(t *testing.T) {
	lab.System(t)
	t.Parallel()
	m, etcd := plainMaster(t)
	interruptSecret(t, m)
	command := "steward setup --store /var/backups/etcd --yes " + installPlugins(t, m)
	interruptSetup(t, m, "KILL", "stop", command) // before the first file
	interruptSetup(t, m, "KILL", "enable", command)
	wantUndone(t, m)

	// pinKeys needs a daemon that has verified nothing, and pruning verifies what it keeps.
	m.WriteFile(t, "/etc/steward/steward.yaml",
		"clusters: [{changes: {flush: 1s}, verify: {schedule: never}, prune: {schedule: never}}]\n", 0o640, "")
	m.WriteFile(t, "/etc/steward/.steward.yaml.tmp-1", "left by a killed write", 0o600, "")
	interruptSetup(t, m, "INT", "restart", command)
	// No command has taken a backup yet, so the daemon has run the plugin in its sandbox.
	wantReadable(t, m, etcd)
	out := wantShell(t, m, 0, "Join code: ", command+"; test ! -e /etc/steward/.steward.yaml.tmp-1")
	wantShell(t, m, 0, "^unchanged(.|\n)*join code. If you have lost it", command+" 2>/dev/null")
	m.Systemctl(t, "start", "steward-kit.service")
	wantKitTimerKept(t, m)

	// A second signing key stands in for a second master.
	code := regexp.MustCompile("Join code: (.*)").FindStringSubmatch(out)[1]
	join := "echo " + code + " | steward setup --join --code-file - --yes"
	wantShell(t, m, 0, "changed", "mv /var/lib/steward/signing-key /root/first-key; "+join)
	replaceRoster(t, m, join)
	pinKeys(t, m)
}

// interruptSecret types Ctrl-C at the question for the secret key.
func interruptSecret(t *testing.T, m *machines.Machine) {
	t.Helper()
	keyboard, seen, tty := Attended(t)
	cmd := m.Command(t, "setsid", "-wc", "steward", "setup", "--store=s3://backups", "--s3-region=r")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = tty, tty, tty
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill() })
	echoes := func() bool {
		modes, err := unix.IoctlGetTermios(int(tty.Fd()), unix.TCGETS)
		if err != nil {
			t.Fatal(err)
		}
		return modes.Lflag&unix.ECHO != 0
	}
	fmt.Fprintln(keyboard, "key-id")
	lab.Eventually(t, time.Minute, "hidden input", func() error {
		if echoes() {
			return fmt.Errorf("only:\n%s", seen())
		}
		return nil
	})
	fmt.Fprint(keyboard, "half a secret\x03")
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() != 130 || !echoes() {
		t.Errorf("%v, echo %t; want exit code 130 and an echo:\n%s", err, echoes(), seen())
	}
}

// installPlugins returns the flags for two recipients. Masters need the plugin only of the first one.
func installPlugins(t *testing.T, m *machines.Machine) string {
	t.Helper()
	id, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	for name, key := range map[string]string{"token": id.String(), "tagtest": ""} {
		m.WriteFile(t, "/root/"+name+".txt", plugin.EncodeIdentity(name, []byte(key))+"\n", 0o600, "")
	}
	m.Install(t, lab.Tool(t, "age-plugin-tagtest"), "/root/reader/age-plugin-tagtest")
	m.Install(t, machines.Program(t, "cmd/steward/testdata/age-plugin-token"), "/root/age-plugin-token")
	flags := "--recipient " + plugin.EncodeRecipient("token", []byte(id.Recipient().String())) +
		" --recipient age1tag1qwe0kafsjrar4txm6heqnhpfuggzr0gvznz7fvygxrlq90u5mq2pysxtw6h"
	const command = "steward setup --store /var/backups/etcd --yes "
	wantShell(t, m, 2, "stewardd cannot run", "ln -s /root/age-plugin-token /usr/local/bin; "+command+flags)
	m.Script(t, "install -m 0755 /root/age-plugin-token /usr/local/bin/age-plugin-token")
	wantShell(t, m, 2, "token plugin", command+"--recipient "+plugin.EncodeRecipient("token", []byte("typo")))
	return flags
}

// wantReadable checks that each plugin decrypts the daemon's snapshot, and a change after it.
func wantReadable(t *testing.T, m *machines.Machine, etcd *machines.Cluster) {
	t.Helper()
	lab.Eventually(t, 3*time.Minute, "a snapshot", func() error {
		return m.Run(t.Context(), "steward", "backup", "show", "newest").Err()
	})
	put, err := etcd.Client(t).Put(t.Context(), "/later", "recorded")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"token", "tagtest"} {
		get := fmt.Sprintf("PATH=$PATH:/root/reader steward keys get /later --to-revision %d "+
			"--identity /root/%s.txt", put.Header.Revision, name)
		lab.Eventually(t, 3*time.Minute, get, func() error {
			return m.Run(t.Context(), "sh", "-c", get+" | grep recorded").Err()
		})
	}
}

// replaceRoster follows the hints for garbage and for a directory in place of the roster. No master is lost.
func replaceRoster(t *testing.T, m *machines.Machine, join string) {
	t.Helper()
	const file = "/var/backups/etcd/main/coordination/roster.json"
	wantShell(t, m, 4, "damaged(.|\n)*: steward setup --new-code", "echo garbage > "+file+"; "+join)
	wantShell(t, m, 4, "damaged(.|\n)*this command with --new-code", "steward setup --yes")
	wantShell(t, m, 1, "move the file that is in the way", "rm "+file+"; mkdir "+file+"; steward setup --yes")
	wantShell(t, m, 0, "join again(.|\n)*Masters.*m1 .*\n.* m1 (.|\n)*Join code: ",
		"rmdir "+file+"; echo garbage > "+file+"; steward setup --yes --new-code")
}

// pinKeys follows the advice of `steward health`. Then a stranger's verification does not count, and a backup
// of a key that never joined can still be read.
func pinKeys(t *testing.T, m *machines.Machine) {
	t.Helper()
	const stranger = "STEWARD_CONFIG=/root/stranger/steward.yaml steward backup "
	const health = "steward health --timeout 1m -o json || :"
	m.WriteFile(t, "/root/stranger/steward.yaml", m.ReadFile(t, "/etc/steward/steward.yaml")+
		"  key_file: /root/stranger/key\n", 0o600, "")
	id := regexp.MustCompile(`"id": "(\w+)"`).FindStringSubmatch(wantShell(t, m, 0, "",
		stranger+"verify >&2; "+stranger+"create -o json"))[1]
	if out := wantShell(t, m, 0, "steward setup --pin", health); strings.Contains(out, "verify-old") {
		t.Fatal("before the pins, the stranger's verification does not count")
	}
	pin := "exec 2>&1; " + pageBlock(t, "docs/start/hardening.md", "pin")
	manual.Shows(t, "setup-pin", wantShell(t, m, 0,
		"/usr/local/share/doc/etcd-steward/start/hardening.md(.|\n)*hosts:\n +- m1 .*\n +- m1 ", pin))
	wantShell(t, m, 0, "(?m)^unchanged", pin)
	if out := wantShell(t, m, 0, "ever verified", health); strings.Contains(out, "keys-unpinned") {
		t.Error("health still reports that no keys are pinned")
	}
	export := "steward backup export " + id + " --identity /root/token.txt --to /root/snapshot.db "
	hint := regexp.MustCompile(`--trust ".*?"`).FindString(wantShell(t, m, 4, "unknown key", export+"2>&1"))
	wantShell(t, m, 0, "", export+hint)
}

// TestSetupKilled interrupts a first setup, or a change of the join code, later in each round. Then it
// repeats or undoes it.
func TestSetupKilled(t *testing.T) {
	lab.Soak(t)
	m, _ := plainMaster(t)
	for round := range 40 {
		first := fmt.Sprintf("steward setup --store /srv/%d --new-identity /root/id%[1]d --yes", round)
		stop := fmt.Sprintf("timeout -s %s %.3f ", []string{"KILL", "KILL", "INT"}[round%3],
			0.02+float64(round*round)/1000)
		wantShell(t, m, 0, "", stop+first+" || :")
		if round%4 != 3 {
			wantShell(t, m, 0, "proven(.|\n)*oin code", first)
			wantShell(t, m, 0, "", stop+first+" --new-code || :")
			wantShell(t, m, 0, "proven(.|\n)*oin code", first)
			wantUnchanged(t, m, first)
			wantShell(t, m, 0, "^$", fmt.Sprintf("find /srv/%d -type d ! -user steward", round))
			wantShell(t, m, 0, "", fmt.Sprintf("steward backup verify --identity /root/id%d", round))
		}
		wantUndone(t, m)
	}
}

// wantKitTimerKept: a restart of stewardd does not postpone the next kit, and its stop ends the timer.
func wantKitTimerKept(t *testing.T, m *machines.Machine) {
	const timer, since = "steward-kit.timer", "ActiveEnterTimestampMonotonic"
	before := m.Property(t, timer, since)
	m.Systemctl(t, "restart", "stewardd")
	if m.Property(t, timer, since) != before || m.Property(t, timer, "ActiveState") != "active" {
		t.Error("the timer has not kept running")
	}
	m.Script(t, "systemctl stop stewardd; timeout 30 sh -c 'while systemctl is-active "+timer+"; do sleep 0.1; done'")
	m.Systemctl(t, "start", "stewardd")
	m.Systemctl(t, "is-active", timer)
}
