package cli

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// A reader types the manual's commands as they are written, apart from the words that stand for their own.
type reader struct {
	*desk
	own []string // pairs of the manual's word and the reader's
}

// TestManualWithEverything types the task pages on masters with TLS, a password, a keep, a copy, an import,
// an index and an earlier restore. Each routine must work beside all the others.
func TestManualWithEverything(t *testing.T) {
	lab.Soak(t)
	r := &reader{desk: newBareDesk(t, 3, machines.EtcdOptions{Password: true})}
	r.install()
	r.useEverything()
	r.takeRestoreBack()
	r.readBackups()
	r.readKeys()
	r.readOperating()
	r.readNewMachines()
}

func (r *reader) command(page, text string) string {
	return strings.NewReplacer(r.own...).Replace(lab.Documented(r.t, page, text))
}

// follows types each command on a terminal, and returns the last screen.
func (r *reader) follows(m *machines.Machine, page string, commands ...string) (screen string) {
	r.t.Helper()
	for _, text := range commands {
		var code int
		code, screen = r.outcome(r.begins(m, "set -o pipefail; . /root/profile; "+r.command(page, text)))
		if code != 0 {
			r.t.Errorf("%s: %s exits with %d", page, text, code)
		}
	}
	return screen
}

// twice is for commands that a person may repeat.
func (r *reader) twice(page string, commands ...string) string {
	r.t.Helper()
	r.follows(r.n.Machines[0], page, commands...)
	return r.follows(r.n.Machines[0], page, commands...)
}

func (r *reader) onFirst(script string) string {
	r.t.Helper()
	return strings.TrimSpace(wantShell(r.t, r.n.Machines[0], 0, "", ". /root/profile; "+script))
}

func (r *reader) install() {
	t := r.t
	r.s3 = lab.StartS3(t, lab.S3Options{Host: r.n.HostIP, Accounts: true})
	GiveRoles(t, r.s3, "lab") // for the daemons of new machines
	r.identity = forge.Must(age.GenerateX25519Identity())
	store := fmt.Sprintf("%s --s3-endpoint %s --s3-ca-file /root/ca.pem", r.s3.URL(), r.s3.Endpoint)
	r.own = []string{"s3://etcd-backups/prod", store, "s3://backups/etcd-2", r.s3.URL() + "-2"}
	keys := fmt.Sprintf("cd /root; export AWS_ACCESS_KEY_ID=%s AWS_SECRET_ACCESS_KEY=%s\n", r.s3.Access, r.s3.Secret)
	for _, m := range append([]*machines.Machine{r.laptop}, r.n.Machines...) {
		m.WriteFile(t, "/root/ca.pem", string(forge.Must(os.ReadFile(r.s3.CA.File))), 0o600, "")
		m.WriteFile(t, "/root/profile", keys+"export STEWARD_IDENTITY=/root/id.txt\n", 0o600, "")
		for _, name := range []string{"steward-identity.txt", "id.txt", "old.txt"} {
			m.WriteFile(t, "/root/"+name, r.identity.String()+"\n", 0o600, "")
		}
	}
	setup := keys + "steward setup --yes --ca-keys --user root --password-file " + machines.PasswordFile + " --store " + store
	screen := wantShell(t, r.n.Machines[0], 0, "Join code", setup+" --recipient "+r.identity.Recipient().String())
	r.code = regexp.MustCompile(`Join code: (\S+)`).FindStringSubmatch(screen)[1]
	for _, m := range r.n.Machines[1:] {
		m.WriteFile(t, "/root/code", r.code, 0o600, "")
		wantShell(t, m, 0, "", setup+" --join --code-file /root/code")
	}
	for _, m := range r.n.Machines {
		r.follows(m, "docs/start/hardening.md", "steward setup --pin --yes")
		m.Script(t, fmt.Sprintf(`umask 077; cd /etc/steward
			sed -i 's/^\(.*\)username: root/&\n    changes: {flush: 1s}/' steward.yaml
			echo 'copies: [{store: %s-copy, s3: {endpoint: "%s", ca_file: /etc/steward/s3-ca.pem}}]' >>steward.yaml
			echo %s >credentials/copy-access-key-id; echo %s >credentials/copy-secret-access-key
			systemctl restart stewardd; steward backup kit`, r.s3.URL(), r.s3.Endpoint, r.s3.Access, r.s3.Secret))
	}
	r.card = r.onFirst("steward setup --card")
	r.laptop.WriteFile(t, "/root/recovery-card.txt", r.card, 0o600, "")
}

func (r *reader) useEverything() {
	cli := r.c.Client(r.t)
	for range 20 { // a recorder that stops stores the index of 16 segments or more
		forge.Must(cli.Put(r.t.Context(), "/app/config", "good"))
		time.Sleep(1200 * time.Millisecond)
	}
	for _, m := range r.n.Machines {
		m.Systemctl(r.t, "restart", "stewardd")
	}
	lab.Eventually(r.t, time.Minute, "an index", func() error {
		return exec.Command("sh", "-c", `ls "$0"/*/*/main/*/changes/0-index/*`, r.s3.Dir).Run()
	})
	r.twice("docs/backup/backups.md", `steward backup create --keep 90d --note "before 1.35"`)
	r.follows(r.n.Machines[0], "docs/backup/backups.md",
		"steward backup export --to-revision newest --to etcd.db --identity steward-identity.txt")
	r.onFirst("mkdir -p /var/backups/etcd; cp etcd.db snapshot.db; cp etcd.db /var/backups/etcd/etcd-2026-12-21.db")
	r.twice("docs/start/from-cron.md", "steward backup create --from-dir /var/backups/etcd")
	r.twice("docs/backup/copies.md", "steward backup copy --to second")
}

// moment returns a time at which the store has all writes, and after which there is none for a second.
func (r *reader) moment() string {
	r.awaitStored(r.c.Members[0])
	time.Sleep(time.Second)
	defer time.Sleep(time.Second)
	return time.Now().UTC().Format(time.RFC3339)
}

func (r *reader) takeRestoreBack() {
	const page = "docs/restore/cluster.md"
	m1, early := r.c.Members[0], r.written
	r.own = append(r.own, "10 minutes ago", r.moment())
	r.write(m1)
	late := r.written
	r.own = append(r.own, "2027-01-02 09:25", r.moment())
	for _, step := range []struct {
		text    string
		written int
	}{{`steward recover --to-time "10 minutes ago"`, early}, {`steward recover --to-time "2027-01-02 09:25"`, late}} {
		r.recoversOnEach(r.command(page, step.text), r.n.Machines...)
		r.wantWritten(step.written)
	}
	r.own = append(r.own, "verify m1", "verify "+m1.MemberName)
	r.twice("docs/backup/drills.md", "steward restore verify m1 --identity steward-identity.txt")
}

func (r *reader) wantWritten(want int) {
	r.t.Helper()
	if got := forge.Must(r.c.Client(r.t).Get(r.t.Context(), "/written/", clientv3.WithPrefix())); got.Count != int64(want) {
		r.t.Fatalf("etcd has %d written keys, want %d", got.Count, want)
	}
}

func (r *reader) readBackups() {
	id, _, _ := strings.Cut(r.onFirst("steward backup create"), " ")
	r.own = append(r.own, " ID", " "+id)
	r.twice("docs/backup/backups.md", "steward backup list", "steward backup keep ID --for 1y",
		"steward backup release ID", "steward backup verify --deep --identity steward-identity.txt",
		"steward backup prune --dry-run", "steward pause --for 1h replacing the disks", "steward pause --end")
	r.twice("docs/backup/copies.md", "steward backup copy --to second", "steward backup verify --all --store second",
		"steward backup verify --all", "steward backup copy --store second --to first")
	r.follows(r.laptop, "docs/start/install.md",
		"steward drill --config recovery-card.txt --identity steward-identity.txt")
	r.follows(r.laptop, "docs/backup/backups.md", "steward setup --join --janitor --store s3://etcd-backups/prod")
	r.laptop.Script(r.t, `cd /root; sed -i "s/`+r.identity.Recipient().String()+`/$(steward identity new new.txt)/" \
		/etc/steward/steward.yaml`)
	r.follows(r.laptop, "docs/backup/copies.md",
		"steward backup rekey --to s3://backups/etcd-2 --identity old.txt --identity new.txt",
		"steward backup verify --all --store s3://backups/etcd-2 --identity new.txt")
	r.laptop.Script(r.t, "systemctl disable --now stewardd; mv /etc/steward /etc/steward.janitor")
}

func (r *reader) readKeys() {
	const page = "docs/restore/keys.md"
	cli := r.c.Client(r.t)
	good := forge.Must(cli.Put(r.t.Context(), "/app/config", "good")).Header.Revision
	r.own = append(r.own, "15 minutes ago", r.moment(), "KEY", "/app/config", " R ", fmt.Sprint(" ", good, " "))
	r.n.Machines[0].Install(r.t, lab.Tool(r.t, "etcdctl"), "/usr/local/bin/etcdctl")
	r.onFirst(`echo 'etcdctl() ( set -a; . /etc/etcd.env; command etcdctl --user root:` + lab.RootPassword + ` "$@" )' >>profile`)
	for _, undo := range []string{
		`steward keys apply /app/config --to-time "15 minutes ago" --overwrite`,
		"steward keys apply /app/ --prefix --from-file snapshot.db",
		"steward keys get KEY --to-revision R --print-value-only --identity id.txt | etcdctl put KEY",
	} {
		forge.Must(cli.Delete(r.t.Context(), "/app/config"))
		r.awaitStored(r.c.Members[0])
		r.twice(page, "steward keys history /app/config", undo)
		if got := forge.Must(cli.Get(r.t.Context(), "/app/config")); got.Count != 1 || string(got.Kvs[0].Value) != "good" {
			r.t.Errorf("after %s: %v", undo, got.Kvs)
		}
	}
}

func (r *reader) readOperating() {
	m3 := r.c.Members[2]
	r.follows(m3.Machine, "docs/operate/healing.md", "sudo steward setup --heal", "sudo systemctl stop etcd",
		"sudo systemctl reset-failed etcd")
	r.follows(m3.Machine, "docs/restore/lost-quorum.md",
		`steward restore survivor --force "to inspect it" --to salvage.db`)
	r.recovers(m3.Machine, "steward recover")
	r.onFirst("cp /etc/ssl/etcd/ssl/member-m1.pem m1.crt; cp /etc/ssl/etcd/ssl/member-m1-key.pem m1.key")
	r.twice("docs/operate/tls.md", "install -m 0600 m1.crt /etc/steward/credentials/listen-cert",
		"install -m 0600 m1.key /etc/steward/credentials/listen-key",
		"head -c 24 /dev/urandom | base64 | install -m 0600 /dev/stdin /etc/steward/credentials/listen-token",
		"systemctl restart stewardd")
}

func (r *reader) readNewMachines() {
	const page = "docs/restore/new-machines.md"
	r.twice(page, "steward backup kit", "steward backup kit --list",
		"steward restore kit --host m2 --check --identity steward-identity.txt")
	r.write(r.c.Members[0])
	r.awaitStored(r.c.Members[1])
	for _, m := range r.c.Members {
		r.replaceMachine(m)
	}
	r.follows(r.laptop, page, "steward recover --ssh m1,m2,m3 --card-file recovery-card.txt")
	r.wantWritten(r.written)
}
