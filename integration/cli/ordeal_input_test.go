package cli

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"

	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/internal/plan"
)

// A badInput is a situation in which a command must refuse to restore.
type badInput struct {
	name    string
	arrange func() (revert func()) // nil: the command alone is wrong
	command func() machines.Result
	code    int
	says    string
}

// TestRestoreBadInput wants one sentence, a hint and the exit code for each bad input, and nothing changed.
// TestRestoreInGuest has the wrong clock.
func TestRestoreBadInput(t *testing.T) {
	lab.System(t)
	t.Parallel()
	o := newOrdeal(newFleet(t, 3, 2, machines.EtcdOptions{}))
	o.freeze()
	findAdvice(t, o.commandOn(o.hosts[0], "plan", "--dry-run", "--identity", ordealIdentity)(),
		`which is \d+ after the restore point.* to lose less: steward restore survivor`)
	o.refuseAll(o.badPlanInputs())
	o.refuseAll(o.etcd2Inputs())
	o.openPlan()
	otherCode := o.code
	o.rollBack("nothing")
	o.openPlan()
	o.refuseAll(o.badRunInputs(otherCode))
	o.rollBack("bad input")
	o.refuseAll(o.otherClusterInputs())
}

// otherClusterInputs opens the restore of a cluster on the third machine, which has the same store.
func (o *ordeal) otherClusterInputs() []badInput {
	m1, stranger := o.n.Machines[0], o.n.Machines[2]
	machines.Etcd(o.t, o.n, machines.EtcdOptions{Machines: []*machines.Machine{stranger}})
	stranger.Install(o.t, machines.TestsOf(o.t, "cmd/steward"), "/usr/local/bin/"+mortalName)
	stranger.WriteFile(o.t, ordealIdentity, o.identity.String()+"\n", 0o600, "")
	o.run(0, stranger, "backup", "create", "--cluster", "b")
	planning := []string{"plan", "--cluster", "b", "--identity", ordealIdentity}
	return []badInput{
		{
			"another cluster's backup", nil, o.commandOn(m1, append(planning, "--allow-unsigned",
				"a test")...),
			4, "the backup is of other machines",
		},
		{"another cluster's plan, with its code", func() func() {
			o.restoreOn(o.t.Context(), stranger, []string{"prints fence-etcd3"}, planning...)
			code := stranger.Script(o.t, "cat $(ls -t $(find "+defaultState+" -name code) | head -1)")
			return o.withCode(strings.TrimSpace(code))()
		}, o.commandOn(m1, "run", "--cluster", "b"), 4, "no member of plan"},
	}
}

// etcd2Inputs passes the files of a real etcd 2 to every command that takes files.
func (o *ordeal) etcd2Inputs() []badInput {
	m1 := o.n.Machines[0]
	m1.Install(o.t, lab.Path("restore/survivor/testdata/etcd-2.3.tar.gz"), "/root/etcd2.tar")
	m1.Script(o.t, "mkdir /root/v2; cd /root/v2; tar -xf ../etcd2.tar; "+
		"cp $(find -name '*.snap' | sort | tail -1) a.snap")
	const file, says = "/root/v2/a.snap", "only v2 keys, of etcd 2"
	importing := func() machines.Result {
		return m1.Run(o.t.Context(), stewardArgs("backup", "create", "--from-file", file)...)
	}
	return []badInput{
		{"a v2 directory", nil, o.commandOn(m1, "survivor", "--from", "/root/etcd2.tar"), 3, says},
		{"a v2 snapshot", nil, o.commandOn(m1, "data-dir", "--from-file", file), 3, says},
		{"an import of a v2 snapshot", nil, importing, 3, says},
	}
}

func (o *ordeal) badPlanInputs() []badInput {
	o.t.Helper()
	m1 := o.n.Machines[0]
	other, err := age.GenerateX25519Identity()
	if err != nil {
		o.t.Fatal(err)
	}
	m1.WriteFile(o.t, "/root/other.txt", other.String()+"\n", 0o600, "")
	planning := o.commandOn(m1, "plan", "--identity", ordealIdentity)
	return []badInput{
		{"no plan", nil, o.commandOn(m1, "run"), 3, "no restore is in progress"},
		{"another identity", nil, o.commandOn(m1, "plan", "--identity", "/root/other.txt"), 1, "identity"},
		{
			"a pruned point", nil,
			o.commandOn(m1, "plan", "--identity", ordealIdentity, "--id", string(newID(0))),
			3, "backup",
		},
		{
			"a mounted member", o.inDataDir(m1, "mount --bind member member", "umount member"), planning,
			4, "member is a mount point",
		},
		{
			"a WAL on another file system",
			o.inDataDir(m1, "mount -t tmpfs wal member/wal", "umount member/wal"),
			planning, 4, "member/wal is a mount point",
		},
		{
			"a mounted WAL directory",
			o.inDataDir(m1, "mount --bind member/wal /mnt; echo ETCD_WAL_DIR=/mnt >>/etc/etcd.env",
				"umount /mnt; sed -i /WAL_DIR/d /etc/etcd.env"), planning, 4, "/mnt is a mount point",
		},
		{
			"a linked member",
			o.inDataDir(m1, "mv member /srv; ln -s /srv/member", "rm member; mv /srv/member ."),
			planning, 4, "member is a symbolic link",
		},
		{
			"a data directory that etcd's user can redirect",
			o.inDataDir(m1, "cd ..; mv etcd /srv/data; ln -s /srv/data etcd; chown -h etcd . etcd",
				"cd /var/lib; chown root .; rm etcd; mv /srv/data etcd"), planning, 4, "link",
		},
	}
}

func (o *ordeal) badRunInputs(otherCode string) []badInput {
	m1, m2, stranger := o.n.Machines[0], o.n.Machines[1], o.n.Machines[2]
	joining := o.commandOn(m2, "run")
	together := func() machines.Result { return o.advance([]int{1})[1] }
	document := "coordination/plans/" + o.plan.ID + "/plan.json"
	return []badInput{
		{"a second plan", nil, o.commandOn(m1, "plan", "--identity", ordealIdentity), 4, "is in progress"},
		{"no code", o.withCode(""), joining, 2, "does not have the plan's code"},
		{"a mistyped code", o.withCode(o.code[1:]), joining, 2, "typo in the plan code"},
		{"another plan's code", o.withCode(otherCode), joining, 4, "the code does not fit"},
		{"a mistyped cluster", nil, o.commandOn(m2, "run", o.plan.ID, "--cluster", "b"), 2, "not found"},
		{"a plan in a newer format", o.withDocument(document, 99, "", ""), joining, 4, "newer"},
		{
			"a plan of another version", o.withDocument(document, 2, `"title"`, `"novelty":1,"title"`),
			joining,
			4, "version",
		},
		{"a host that is not in the plan", nil, o.commandOn(stranger, "run"), 4, "no member of plan"},
		{
			"a mounted WAL on another master",
			o.inDataDir(m2, "mount --bind member/wal member/wal", "umount member/wal"), together,
			4, "member/wal is a mount point",
		},
		{"a point that was pruned since", o.withoutSnapshots, together, 3, "backup"},
	}
}

func (o *ordeal) refuseAll(inputs []badInput) {
	o.t.Helper()
	for _, in := range inputs {
		revert := func() {}
		if in.arrange != nil {
			revert = in.arrange()
		}
		o.wantRefusal(in.name, in.command(), in.code, in.says)
		revert()
		o.wantUnchanged(in.name)
	}
}

// commandOn returns a command of `steward restore`. A plan that it opens does not wait for other masters.
func (o *ordeal) commandOn(h commander, args ...string) func() machines.Result {
	return func() machines.Result {
		var points []string
		if args[0] == "plan" {
			points = []string{announced}
		}
		r, _ := o.restoreOn(o.t.Context(), h, points, args...)
		return r
	}
}

func (o *ordeal) inDataDir(h commander, script, revert string) func() func() {
	return func() func() {
		h.Script(o.t, "cd /var/lib/etcd; "+script)
		return func() { h.Script(o.t, "cd /var/lib/etcd; "+revert) }
	}
}

func (o *ordeal) withCode(code string) func() func() {
	return func() func() {
		right := o.code
		o.code = code
		return func() { o.code = right }
	}
}

// withDocument changes a document of a plan in the store.
func (o *ordeal) withDocument(key string, format int, from, to string) func() func() {
	return func() func() {
		b := battle{fleet: o.fleet}
		real := b.get(key)
		b.put(key, o.resealed(key, real, format, from, to))
		return func() { b.put(key, real) }
	}
}

// resealed returns a document of a plan with a text replaced, and a valid checksum.
func (o *ordeal) resealed(key string, doc []byte, format int, from, to string) []byte {
	o.t.Helper()
	kind := plan.DocumentKind(key[len("coordination/plans/"):])
	var body json.RawMessage
	if err := object.Unseal(kind, 2, doc, &body); err != nil || !bytes.Contains(body, []byte(from)) {
		o.t.Fatalf("%s has no %q: %s, %v", key, from, body, err)
	}
	doc, err := object.Seal(kind, format, json.RawMessage(bytes.Replace(body, []byte(from), []byte(to), 1)))
	if err != nil {
		o.t.Fatal(err)
	}
	return doc
}

// withoutSnapshots removes all backups from the store for good.
func (o *ordeal) withoutSnapshots() (revert func()) {
	dirs, err := filepath.Glob(filepath.Join(o.s3.Dir, o.s3.Bucket, "lab/main/*/snapshots"))
	if err != nil || len(dirs) != 1 || os.RemoveAll(dirs[0]) != nil {
		o.t.Fatalf("cannot remove %q: %v", dirs, err)
	}
	return func() {}
}
