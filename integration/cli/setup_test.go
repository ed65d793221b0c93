package cli

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/integration/manual"
	"etcd-steward/internal/input"
)

// setupBlock returns the commands of a block of docs/reference/setup.md.
func setupBlock(t *testing.T, name string) string {
	t.Helper()
	return pageBlock(t, "docs/reference/setup.md", name)
}

// pageBlock returns the commands of a page's block that is marked run=NAME.
func pageBlock(t *testing.T, path, name string) string {
	t.Helper()
	page, err := os.ReadFile(lab.Path(path))
	block := regexp.MustCompile("(?s)```sh run=" + name + "\n(.*?)\n```").FindSubmatch(page)
	if block == nil {
		t.Fatalf("%s has no block %s: %v", path, name, err)
	}
	return string(block[1])
}

// wantShell runs a script, checks its exit code and a pattern in its output, and returns standard output.
func wantShell(t *testing.T, m *machines.Machine, code int, pattern, script string) string {
	t.Helper()
	r := m.Run(t.Context(), "sh", "-euc", script)
	t.Logf("%s# %s\n%s%s", m.Name, script, r.Stderr, r.Stdout)
	if r.Code != code || !regexp.MustCompile(pattern).MatchString(r.Stderr+r.Stdout) {
		t.Fatalf("exit code %d, want %d and %q\n%s", r.Code, code, pattern, m.Journal(t, "stewardd"))
	}
	return r.Stdout
}

// randomText matches public keys, the IDs of backups, and the join code.
var randomText = regexp.MustCompile(`ed25519:\S+|\b[0-9A-Z]{26}\b|Join code: \S+`)

// withoutRandomText removes from a screen of setup what can spell any short word by chance.
func withoutRandomText(screen string) string { return randomText.ReplaceAllString(screen, "") }

// converse runs `steward setup` on a terminal, and types an answer after each prompt.
func converse(t *testing.T, m *machines.Machine, command string, promptsAndAnswers ...string) string {
	t.Helper()
	keyboard, seen, tty := Attended(t)
	cmd := m.Command(t, "sh", "-c", command+"; echo exit=$?")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = tty, tty, tty
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	read := 0
	for i, text := range append(promptsAndAnswers, "exit=0") {
		if i%2 == 1 {
			fmt.Fprintln(keyboard, text)
			continue
		}
		lab.Eventually(t, 3*time.Minute, text, func() error {
			all := seen()
			if at := strings.Index(all[read:], text); at >= 0 {
				read += at + len(text)
				return nil
			}
			if regexp.MustCompile(`exit=\d+\r`).MatchString(all) {
				t.Fatalf("no %q in:\n%s\n%s", text, all, m.Journal(t, "stewardd"))
			}
			return fmt.Errorf("only:\n%s", all)
		})
	}
	t.Log(seen())
	return strings.ReplaceAll(seen(), "\r", "")
}

// asPackage moves the programs and units to where a deb has them.
const asPackage = `mv /usr/local/bin/steward /usr/local/bin/stewardd /usr/bin/
sed -i s,/usr/local/bin,/usr/bin, /etc/systemd/system/steward*.service
mv /etc/systemd/system/steward* /usr/lib/systemd/system/; systemctl daemon-reload`

// TestSetup sets two kubespray masters up with the keys of the backup role: the first on a terminal, the
// second with flags and with a package's paths.
func TestSetup(t *testing.T) {
	lab.System(t)
	t.Parallel()
	n := machines.Start(t, machines.Options{Count: 2})
	machines.Etcd(t, n, machines.EtcdOptions{})
	s3 := lab.StartS3(t, lab.S3Options{Host: n.HostIP, Accounts: true, ObjectLock: true})
	GiveRoles(t, s3, "prod")
	ca, err := os.ReadFile(s3.CA.File)
	if err != nil {
		t.Fatal(err)
	}
	m1, m2, url := n.Machine("m1"), n.Machine("m2"), "s3://"+s3.Bucket+"/prod"
	for _, m := range n.Machines {
		m.InstallSteward(t)
		m.WriteFile(t, "/root/ca.pem", string(ca), 0o600, "")
		m.WriteFile(t, "/root/s3-keys", "backup\nbackupbackup\n", 0o600, "")
	}
	m2.Script(t, asPackage)

	wantShell(t, m1, 2, "needs root", "setpriv --reuid 65534 --clear-groups steward setup")
	begun := time.Now()
	screen := converse(t, m1, "steward setup", "Name of", "a/b", "Name of", "",
		"Store for", "s4://typo", "Store for", url,
		"URL of the S3", "https://127.0.0.1:1", "server's CA", "/root/ca.pem", "access key ID", "backup",
		"secret key", "mistyped", "(empty: "+url+")", "", "URL of the S3", s3.Endpoint, "(empty: /root/ca.pem)", "",
		"access key ID (empty: backup)", "", "secret key", "backupbackup", "Public keys", "", "[y/N]", "y")
	manual.Shows(t, "setup", screen)
	t.Logf("from `steward setup` to a proven backup: %v", time.Since(begun))
	printed := regexp.MustCompile(`(?m)^  (steward setup --join .*)\nJoin code: (.*)$`).
		FindStringSubmatch(screen)
	if printed == nil || strings.Contains(screen, "AGE-SECRET") ||
		!strings.Contains(screen, "50-setup.conf") || !strings.Contains(screen, "Move "+defaultIdentity) {
		t.Fatal("want the drop-in, the reminder, the command and the code, but not the identity")
	}
	if strings.Index(screen, "# RECOVERY CARD") > strings.Index(screen, "You must keep") {
		t.Error("on a terminal, the card must not push the join code off the screen")
	}
	join, code := printed[1], printed[2]
	env := fmt.Sprintf("export STORE=%s STEWARD_S3_ENDPOINT=%s STEWARD_S3_CA_FILE=/root/ca.pem\n", url,
		s3.Endpoint)
	wantUnchanged(t, m1, "steward setup", env+setupBlock(t, "first"))

	m2.WriteFile(t, "/root/join-code", code+"\n", 0o600, "")
	refuseToJoin(t, m2, env, join)
	wantShell(t, m2, 0, `"changed": true`, env+setupBlock(t, "join"))
	wantUnchanged(t, m2, join+" --code-file /root/join-code", "steward setup")
	// The newest backup is that of m2. m1 trusts it without another run, and the identity opens it.
	wantShell(t, m1, 0, `signed by: m1 \(\d\), m2 \(\d\)`, "steward backup list")
	wantShell(t, m1, 0, "", "AWS_ACCESS_KEY_ID=restore AWS_SECRET_ACCESS_KEY=restorerestore "+
		"steward backup export newest --identity /root/steward-identity.txt --to /root/snapshot.db")
	if found, _ := exec.Command("grep", "-rlE", "backupbackup|"+code, s3.Dir).Output(); len(found) > 0 {
		t.Errorf("secrets in the store:\n%s", found)
	}
	wantShell(t, m1, 1, "^$", "grep -rl "+code+" /etc/steward /var/lib/steward /root")

	changeRecipients(t, m1, m2, join)
	wantShell(t, m2, 0, "6 files renamed", setupBlock(t, "undo"))
	wantShell(t, m2, 0, "^unchanged", setupBlock(t, "undo"))
	wantShell(t, m2, 0, "^inactive\ndisabled\nbackupbackup\n$", `systemctl is-active stewardd || :
systemctl is-enabled stewardd || test ! -e /etc/steward/steward.yaml
cat /etc/steward/credentials/s3-secret-access-key.before-*`)
	wantShell(t, m1, 0, `signed by: m1 \(\d\), m2 \(\d\)`, "steward backup list")

	// Client files that only flags name reach the daemon, and later commands.
	wantShell(t, m1, 0, "etcd-key:/root/ssl/(.|\n)*Join code: ",
		"cp -r /etc/ssl/etcd/ssl /root; cd /root/ssl; "+
			"steward setup --new-code --cacert ca.pem --cert admin-m1.pem --key admin-m1-key.pem --yes -o wide")
	wantShell(t, m1, 0, "^active\nInactiveExitTimestampMonotonic=0\n$",
		"systemctl is-active stewardd-credentials.path\n"+
			"systemctl show -p InactiveExitTimestampMonotonic stewardd-credentials.service")
	wantUnchanged(t, m1, "steward setup")
}

// TestSetupStray joins a machine whose own, empty etcd has the ID of the cluster that is being recorded.
func TestSetupStray(t *testing.T) {
	lab.System(t)
	t.Parallel()
	n := machines.Start(t, machines.Options{Count: 2})
	s3 := lab.StartS3(t, lab.S3Options{Host: n.HostIP})
	for _, m := range n.Machines {
		m.Install(t, lab.Tool(t, "etcd-3.6"), "/usr/bin/etcd")
		m.Install(t, s3.CA.File, "/root/ca.pem")
		m.Must(t, "systemd-run", "-u", "etcd", "-p", "Type=notify", "etcd", "--data-dir=/var/lib/etcd")
		m.InstallSteward(t)
	}
	m1, m2 := n.Machine("m1"), n.Machine("m2")
	m1.Install(t, lab.Tool(t, "etcdctl"), "/usr/bin/etcdctl")
	m1.Must(t, "etcdctl", "put", "a", "1")
	m1.WriteFile(t, "/etc/steward/steward.yaml", "clusters: [{changes: {flush: 1s}}]\n", 0o640, "")
	command := fmt.Sprintf("AWS_ACCESS_KEY_ID=%s AWS_SECRET_ACCESS_KEY=%s steward setup --yes --store %s "+
		"--s3-endpoint %s --s3-ca-file /root/ca.pem ", s3.Access, s3.Secret, s3.URL(), s3.Endpoint)
	wantShell(t, m1, 2, "needs encryption", command+"--no-encryption --ca-keys")
	code := printedJoinCode.FindStringSubmatch(wantShell(t, m1, 0, "NO NODE KIT", command+"--no-encryption"))[2]
	lab.Eventually(t, time.Minute, "m1 records", func() error {
		return m1.Run(t.Context(), "sh", "-c", "steward backup list | grep 'Recorded through'").Err()
	})
	wantShell(t, m2, 4, "m1 recorded timeline", "echo "+code+" | "+command+"--join --code-file -")
	wantShell(t, m2, 0, "^$", "find /etc/steward -type f")
}

// wantUnchanged checks that commands report no change, and do not restart the daemon.
func wantUnchanged(t *testing.T, m *machines.Machine, commands ...string) {
	t.Helper()
	const state = "systemctl show -p InvocationID stewardd\n" +
		"ls -lRi /etc/steward /etc/systemd/system/stewardd*.d"
	before := m.Script(t, state)
	for _, command := range commands {
		wantShell(t, m, 0, `(?m)^unchanged|"changed": false`, command)
	}
	if after := m.Script(t, state); after != before {
		t.Errorf("changed from\n%s\nto\n%s", before, after)
	}
}

// refuseToJoin makes the mistakes of a second master, none of which may write anything.
func refuseToJoin(t *testing.T, m *machines.Machine, env, join string) {
	t.Helper()
	const keys = " --s3-keys-file /root/s3-keys --yes"
	wantShell(t, m, 4, "already set up(.|\n)*--join", env+"steward setup --store $STORE --no-encryption"+keys)
	wantShell(t, m, 2, "typo in the join code", "cut -c2- /root/join-code | "+join+" --code-file -"+keys)
	wantShell(t, m, 4, "not signed for this join code",
		"echo "+input.GroupCode(input.NewCode())+" | "+join+" --code-file -"+keys)
	join += " --code-file /root/join-code"
	wantShell(t, m, 1, "--s3-keys-file", "AWS_ACCESS_KEY_ID=backup AWS_SECRET_ACCESS_KEY=typo "+join+" --yes")
	wantShell(t, m, 1, "unreachable", join+keys+" --s3-endpoint https://127.0.0.1:1")
	wantShell(t, m, 2, "no store configured", "steward setup --card")
	wantShell(t, m, 0, "dry run", join+keys+" --dry-run")
	wantShell(t, m, 0, "^$", "find /etc/steward -type f")
}

// changeRecipients also repairs m1. The new code is typed on m2.
func changeRecipients(t *testing.T, m1, m2 *machines.Machine, join string) {
	t.Helper()
	id, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	// The first attempt ends after the configuration has a new code, and before the store has its roster.
	const dropIns = "/etc/systemd/system/stewardd.service.d/"
	m1.WriteFile(t, dropIns+"fail.conf", "[Service]\nExecStartPre=/bin/false\nRestart=no\n", 0o644, "")
	wantShell(t, m1, 1, "journalctl", fmt.Sprint("steward setup --yes --recipient ", id.Recipient()))
	m1.Script(t, "rm "+dropIns+"50-setup.conf "+dropIns+"fail.conf\n"+
		"systemctl disable -q --now stewardd")
	var result setupResult
	out := wantShell(t, m1, 0, "", fmt.Sprint("steward setup --yes -o json --recipient ", id.Recipient()))
	if err := json.Unmarshal([]byte(out), &result); err != nil || len(result.Masters) != 2 {
		t.Fatalf("want two masters: %v", err)
	}
	if result.Identity != "" {
		t.Errorf("a reminder of %s, which is no longer a recipient", result.Identity)
	}
	wantShell(t, m2, 4, "use the newest code", join+" --code-file /root/join-code")
	screen := converse(t, m2, join, "Join code", "ABC", "typo in the join code",
		strings.ToLower(result.Code), "[y/N]", "y")
	_, ending, _ := strings.Cut(screen, "[y/N]")
	if strings.Contains(screen, "RECOVERY CARD") || strings.Count(ending, "\n") > 20 {
		t.Error("the result of a join must fit one screen, without the card")
	}
	wantShell(t, m1, 0, id.Recipient().String(), "steward backup show newest -o json")
}

// TestSetupDirectory takes a backup of a plain etcd without any configuration, then hands the directory to
// the daemon.
func TestSetupDirectory(t *testing.T) {
	lab.System(t)
	t.Parallel()
	n := machines.Start(t, machines.Options{})
	machines.Etcd(t, n, machines.EtcdOptions{PlainHTTP: true})
	m := n.Machine("m1")
	m.InstallSteward(t)
	wantShell(t, m, 1, "does not exist", "steward backup create --store /mnt/etcd --no-encryption")
	// Each kind of store has its own questions, and the answers about another kind are dropped.
	screen := converse(t, m, "touch /srv/file; steward setup --no-encryption --dry-run -o wide",
		"Name of", "shop",
		"Store for", "/srv/file", "(empty: /srv/file)", "s3://bucket/prod", "URL of the S3", "http://127.0.0.1:1",
		"access key ID", "backup", "secret key", "secret", "(empty: s3://bucket/prod)", "/srv/typed")
	_, preview, _ := strings.Cut(screen, "/srv/typed")
	if strings.Contains(withoutRandomText(preview), "s3") {
		t.Errorf("the preview has answers about S3:\n%s", preview)
	}
	if !strings.Contains(screen, "name: shop") {
		t.Errorf("the preview lacks the cluster's name:\n%s", screen)
	}
	wantShell(t, m, 0, "proven", setupBlock(t, "plain"))
	wantShell(t, m, 0, "deep +ok", "steward backup verify --deep --store /var/backups/etcd")
	id, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	m.WriteFile(t, "/srv/planted", id.String()+"\n", 0o600, "")
	wantShell(t, m, 4, "another user's", "chown 65534 /srv/planted; "+
		"steward setup --store /srv/etcd --new-identity /srv/planted --yes")
	const command = "steward setup --store /var/backups/etcd --no-encryption --yes"
	hint := regexp.MustCompile("chown .*").FindString(wantShell(t, m, 4, "not empty", command+" 2>&1"))
	wantShell(t, m, 0, "ReadWritePaths(.|\n)*not encrypted", hint+"; "+command+" -o wide")
	wantShell(t, m, 0, `signed by: m1 \(\d\)\n`, "steward backup list") // also the one before the setup
	edited := "chown root:root /etc/steward/steward.yaml; chmod 644 /etc/steward/steward.yaml; "
	_, hint, _ = strings.Cut(wantShell(t, m, 4, "others can read", edited+command+" 2>&1"), "hint: ")
	m.Script(t, hint)
	wantUnchanged(t, m, command)
	wantUnchanged(t, m, strings.Replace(command, "/var/backups/etcd", "file:///var/backups/etcd/main", 1))
	wantShell(t, m, 0, "changed: .* /srv/new/etcd", "umask 077; steward setup --store /srv/new/etcd --yes")
	wantShell(t, m, 0, "^$", "find /srv/new/etcd -ignore_readdir_race ! -user steward")
	wantShell(t, m, 1, "does not exist", "mv /srv/new/etcd /srv/unmounted; steward setup --yes")
}
