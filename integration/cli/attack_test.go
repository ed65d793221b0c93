package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/plan"
)

// precious are root's files on every attacked machine: none of them may change, and no other file may appear
// beside them.
const precious = `cd /; sha256sum etc/shadow srv/precious/*; ls -A etc/profile.d etc/cron.d etc/sudoers.d srv srv/precious
	stat -c '%n %u %a %i' usr/sbin/ip etc/profile.d srv/precious srv/precious/file`

// battle is a set of attacked machines, and the initial state of root's files on them.
type battle struct {
	*fleet
	before map[string]string
}

func newBattle(t *testing.T, count int) *battle {
	t.Helper()
	b := &battle{fleet: newFleet(t, count, 1, machines.EtcdOptions{}), before: map[string]string{}}
	return b
}

// arm creates root's files, and records their state.
func (b *battle) arm() {
	b.t.Helper()
	for _, m := range b.n.Machines {
		m.Script(b.t,
			"mkdir -p /srv/precious /etc/sudoers.d /etc/cron.d; "+
				"echo root > /srv/precious/file; chmod 600 /srv/precious/file")
		b.before[m.Name] = m.Script(b.t, precious)
	}
}

// unharmed checks that root's files are unchanged.
func (b *battle) unharmed(after string) {
	b.t.Helper()
	for _, m := range b.n.Machines {
		if now := m.Script(b.t, precious); now != b.before[m.Name] {
			b.t.Errorf("%s: root's files on %s are\n%s\nwant\n%s", after, m.Name, now, b.before[m.Name])
		}
	}
}

// as runs a shell script as another user of the machine. It may fail.
func (b *battle) as(user string, m *machines.Machine, script string) machines.Result {
	b.t.Helper()
	r := m.Run(b.t.Context(), "setpriv", "--reuid", user, "--regid", user, "--clear-groups", "sh", "-c",
		script)
	b.t.Logf("%s as %s: %s\n%s%s", m.Name, user, script, r.Stdout, r.Stderr)
	return r
}

// put writes an object into the cluster's repository, as any user with write access to the bucket can.
func (b *battle) put(key string, body []byte) {
	b.t.Helper()
	if code, answer := b.s3.Do(http.MethodPut, b.s3.Bucket+"/lab/main/"+key, nil,
		body); code != http.StatusOK {
		b.t.Fatalf("PUT %s: %d %s", key, code, answer)
	}
}

func (b *battle) get(key string) []byte {
	b.t.Helper()
	code, body := b.s3.Do(http.MethodGet, b.s3.Bucket+"/lab/main/"+key, nil, nil)
	if code != http.StatusOK {
		b.t.Fatalf("GET %s: %d %s", key, code, body)
	}
	return body
}

// TestAttackedPlan checks that write access to the bucket does not let an attacker make any machine write,
// rename, start or undo anything. A rollback is forged in a plan while a new machine is invited: both
// machines refuse it, with a hint that works.
func TestAttackedPlan(t *testing.T) {
	lab.System(t)
	t.Parallel()
	b := newBattle(t, 2)
	m1, victim := b.n.Machines[0], b.prepare("m2")
	b.arm()
	op, id := b.begin(m1, "member", "add", victim.MemberName, victim.PeerURL)
	key := "coordination/plans/" + id + "/state.json"
	var state struct {
		Sequence uint64         `json:"sequence"`
		Content  map[string]any `json:"content"`
		Tag      string         `json:"tag"`
	}
	lab.Eventually(t, time.Minute, "the plan has begun", func() error {
		if code, _ := b.s3.Do(http.MethodHead, b.s3.Bucket+"/lab/main/"+key, nil,
			nil); code != http.StatusOK {
			return fmt.Errorf("status %d", code)
		}
		return nil
	})
	if err := object.Unseal("plan-state", 2, b.get(key), &state); err != nil {
		t.Fatal(err)
	}
	now := time.Now().UTC().Format(time.RFC3339)
	edits := map[string]any{"etcd": "etcd", "edits": []control.Edit{
		{Path: "/etc/shadow", Kept: "/srv/precious/file", Tag: id},
		{Path: "/etc/profile.d/evil.sh", Kept: "/srv/precious/file", Tag: id},
		{Path: "/usr/sbin/ip", New: true, Tag: id},
	}}
	state.Sequence += 100
	state.Content["phase"] = plan.RollingBack
	state.Content["parties"].(map[string]any)[victim.MemberName] = plan.PartyState{
		Machine: plan.Machine{
			ID:   strings.TrimSpace(victim.ReadFile(t, "/etc/machine-id")),
			Host: victim.Name,
		}, Claimed: time.Now().UTC(),
	}
	steps := map[string]any{}
	// in the plan's order
	for _, step := range []string{"check-machine", "backup", "add-member", "configure"} {
		steps[step] = map[string]any{"mark": "done", "began": now, "ended": now, "result": edits}
	}
	state.Content["steps"] = steps
	body, err := json.Marshal(state)
	if err != nil {
		t.Fatal(err)
	}
	forged, err := object.Seal("plan-state", 2, json.RawMessage(body))
	if err != nil {
		t.Fatal(err)
	}
	b.put(key, forged)

	if r := b.run(4, victim.Machine, "member", "join", id, "--yes"); !strings.Contains(r.Stderr,
		"tampering") {
		t.Errorf("the new machine does not name it: %s", r.Stderr)
	}
	<-op.Done()
	if text := op.Tail(64 << 10); op.Err() == nil || !strings.Contains(text, "tampering") {
		t.Errorf("the operator's machine does not name it: %v\n%s", op.Err(), text)
	}
	b.run(4, victim.Machine, "plan", "rollback", id, "--party", victim.MemberName, "--yes")
	b.unharmed("a forged rollback")
	if state := victim.Property(t, "etcd", "ActiveState"); state != "inactive" {
		t.Errorf("etcd on the new machine is %s", state)
	}
	b.want(b.c.Client(t), "etcd1")
	b.run(0, m1, "plan", "close", id, "--force", "it was attacked")
	b.bring(m1, victim, "member", "add", victim.MemberName, victim.PeerURL)
	b.want(b.c.Client(t), "etcd1", "etcd2")
	b.removeUnderAttack(victim.Machine, victim.MemberName)
}

// daemonAttacks are obstacles that the daemon's user puts in the way of a backup by root, and the expected
// messages.
var daemonAttacks = []struct {
	script string
	code   int
	says   string
}{
	{"ln -s /srv/precious/file /var/lib/steward/signing-key", 1, "signing-key: not a regular file"},
	{"mkfifo /var/lib/steward/signing-key", 1, "signing-key: not a regular file"},
	{"ln -s /srv/precious /var/cache/steward/spool", 0, "spool directory not used: "},
	{"mkfifo /var/cache/steward/spool", 0, "spool directory not used: "},
}

// TestAttackedMaster checks that neither the daemon's user nor etcd's can make root write elsewhere, change
// the owner of files, or wait forever, and that root's commands name the obstacle.
func TestAttackedMaster(t *testing.T) {
	lab.System(t)
	t.Parallel()
	b := newBattle(t, 1)
	m1 := b.n.Machines[0]
	b.arm()
	m1.WriteFile(t, "/root/identity", b.identity.String()+"\n", 0o600, "")
	m1.Script(t, "install -d -o steward -g steward -m 700 /var/lib/steward /var/cache/steward")

	const steal = "touch /var/lib/steward-root/x || mv /var/lib/steward-root /var/lib/steward/"
	if r := b.as("steward", m1, steal); r.Code == 0 {
		t.Error("the daemon's user can change root's journals")
	}
	for _, a := range daemonAttacks {
		b.as("steward", m1, a.script)
		b.reported(m1, a.code, a.says, "backup", "create")
		b.unharmed(a.script)
		b.as("steward", m1, `rm -rf /var/cache/steward/spool
			find /var/lib/steward ! -type d ! -type f -delete`)
	}
	b.run(0, m1, "backup", "create")
	if r := b.as("steward", m1, "cd /var/cache/steward && find . ! -user steward | grep ."); r.Code == 0 {
		t.Errorf("root left files of its own in the daemon's cache: %s", r.Stdout)
	}

	// etcd's user creates files that look like etcd's.
	const pipe = "ffffffffffffffff-ffffffffffffffff.wal"
	b.as("etcd", m1, "cd /var/lib/etcd/member; mkfifo wal/"+pipe+
		"; ln -s /dev/zero snap/ffffffffffffffff-ffffffffffffffff.snap")
	b.reported(m1, 0, pipe, "config", "show")
	b.reported(m1, 3, "verified", "health") // there was no backup
	b.reported(m1, 0, "etcd1", "member", "list")
	b.reported(m1, 0, "etcd1", "defrag", "--dry-run")
	b.unharmed("links and pipes of etcd's user")
	b.restoreUnderAttack(m1)
}

// reported runs a command on a prepared machine. It expects an exit code and the name of the obstacle.
func (b *battle) reported(m *machines.Machine, code int, says string, args ...string) {
	b.t.Helper()
	r := m.Run(b.t.Context(), append([]string{"timeout", "300"}, stewardArgs(args...)...)...)
	b.t.Logf("steward %s: exit code %d\n%s%s", strings.Join(args, " "), r.Code, r.Stdout, r.Stderr)
	if r.Code != code || !strings.Contains(r.Stdout+r.Stderr, says) {
		b.t.Errorf("steward %s: exit code %d; want %d and %q", strings.Join(args, " "), r.Code, code, says)
	}
}
