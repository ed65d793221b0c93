package cli

import (
	"testing"
	"time"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// TestAttackedRestore checks that an attacker with the backup role can delay a restore, but cannot make a
// master change anything, or restore other data than were planned.
func TestAttackedRestore(t *testing.T) {
	lab.System(t)
	t.Parallel()
	b := besiege(newFleetWith(t, 2, 2, machines.EtcdOptions{}, lab.S3Options{Accounts: true}))
	b.hosts = `, "m2 ` + b.verifier.Key().String() + `"`
	b.configure()
	b.takeOld(1)
	o := newOrdeal(b.fleet)
	b.master.Script(t, "systemctl daemon-reload; systemctl start stewardd")
	o.good = o.writeKeys("only in the change log")
	segment := b.recorded("/last")
	b.master.Systemctl(t, "stop", "stewardd")
	o.writeKeys("spoiled")
	b.forgeKit()
	// As in the runbook: the first master has the operator's keys, the other one its own.
	b.master.WriteFile(t, "/etc/steward/credentials/s3-access-key-id", b.s3.Access, 0o600, "")
	b.master.WriteFile(t, "/etc/steward/credentials/s3-secret-access-key", b.s3.Secret, 0o600, "")
	backups := b.trusted()
	b.credentials(b.desk, "credentials", "backup")
	o.freeze()

	o.refuseAll(b.planAttacks(o))
	together := func() machines.Result { return o.advance([]int{1})[1] }
	swapSegment := b.overwrite(segment.Key, b.forgedSegment(segment))
	const data = ".db.zst.age"
	swapSnapshot := func(longer int) func() func() {
		key := b.object(backups[0], data)
		other := make([]byte, len(b.get(key))+longer)
		copy(other, b.get(b.object(backups[1], data)))
		return b.overwrite(key, other)
	}
	o.refuseAll([]badInput{
		{"a swapped snapshot", swapSnapshot(1), together, 3, string(backups[0].ID)},
		{
			"a swapped snapshot of the same size", swapSnapshot(0), together, 3,
			"replaced after planning.*" + string(backups[0].ID),
		},
		{"a swapped segment", swapSegment, together, 3, "replaced after planning"},
		{
			"a swapped segment that the master can decrypt", swapSegment,
			o.commandOn(b.desk, "run", "--identity", "/root/identity"), 3, "segment",
		},
	})
	// Objects that appear after planning are ignored.
	b.forge(newID(0), b.line, segment.Last)
	b.segmentLike(object.Segment{Timeline: segment.Timeline, First: segment.Last + 1, Last: segment.Last + 2})
	o.complete("run")
	o.wantRestored()
	if got, err := b.c.Client(t).Get(t.Context(), "/second"); err != nil || got.Count != 0 {
		t.Errorf("the key of the forged segments: %v, %v", got, err)
	}
}

// planAttacks rolls one plan back and begins another. It returns attacks with the documents of both.
func (b *besieged) planAttacks(o *ordeal) []badInput {
	b.t.Helper()
	const pointer = "coordination/plans/open.json"
	keyOf := func(leaf string) string { return "coordination/plans/" + o.plan.ID + "/" + leaf + ".json" }
	o.openPlan()
	checking := o.plan.Of(b.c.Members[1].MemberName)[0].Name
	o.killAt("before do " + checking)
	oldPlan, oldState, oldSecret := b.get(keyOf("plan")), b.get(keyOf("state")), b.get(keyOf("secret"))
	reopen, revive := b.overwrite(pointer, b.get(pointer)), b.overwrite(keyOf("state"), oldState)
	o.rollBack("a kill")

	o.openPlan()
	o.killAt("before do " + checking)
	earlier := b.get(keyOf("state"))
	o.killAt("after board done " + checking)
	edit := func(leaf, from, to string) func() func() {
		return b.overwrite(keyOf(leaf), o.resealed(keyOf(leaf), b.get(keyOf(leaf)), 2, from, to))
	}
	running, undoing := o.commandOn(b.desk, "run"), o.commandOn(b.desk, "rollback")
	return []badInput{
		{"a forged plan", edit("plan", b.master.IP, "192.0.2.1"), running, 4, "does not match its ID"},
		{"another plan", b.overwrite(keyOf("plan"), oldPlan), running, 4, "stored under the name"},
		{"a forged state", edit("state", `"disabled":true`, `"disabled":false`), running, 4, "tampering"},
		{"a forged rollback", edit("state", `"open"`, `"rolling back"`), undoing, 4, "tampering"},
		{"an earlier state", b.overwrite(keyOf("state"), earlier), running, 4, "replay"},
		{"another plan's state", b.overwrite(keyOf("state"), oldState), running, 4, "state"},
		{"a forged secret", edit("secret", `"box":"`, `"box":"AAAA`), running, 4, "tampering"},
		{"another plan's secret", b.overwrite(keyOf("secret"), oldSecret), running, 4, "tampering"},
		{"a plan that was rolled back", func() func() {
			first, second := reopen(), revive()
			return func() { first(); second() }
		}, running, 4, "replay"},
	}
}

// overwrite returns an attack that replaces an object.
func (b *besieged) overwrite(key string, body []byte) func() (revert func()) {
	return func() func() {
		real := b.get(key)
		b.putAs(key, body)
		return func() { b.put(key, real) }
	}
}

// forgeKit stores a newer kit in m1's name, which is ignored, and then its data in place of the real kit's.
func (b *besieged) forgeKit() {
	b.t.Helper()
	b.run(0, b.master, "backup", "kit")
	real, err := kit.StoreOf(b.repoAs(b.signer).Documents()).Find(b.t.Context(), "m1", "")
	if err != nil {
		b.t.Fatal(err)
	}
	evil := kit.Kit{Host: "m1", Entries: []kit.Entry{
		{Path: "/etc/etcd.env", Mode: 0o600, Owner: "root", Group: "root", Data: []byte("forged")},
	}}
	archive, err := evil.Archive()
	if err != nil {
		b.t.Fatal(err)
	}
	forged, _, err := kit.StoreOf(b.evil.Documents()).Put(b.t.Context(), "m1", archive, b.recipients(),
		time.Now())
	if err != nil {
		b.t.Fatal(err)
	}
	restoring := []string{"restore", "kit", "--host", "m1", "--identity", "/root/identity", "--yes", "--to"}
	b.run(0, b.desk, append(restoring, "/opt/kit")...)
	if got := b.desk.ReadFile(b.t, "/opt/kit/etc/etcd.env"); got != b.master.ReadFile(b.t, "/etc/etcd.env") {
		b.t.Errorf("the restored kit has %q", got)
	}
	defer b.overwrite(real.Object.Key, b.get(forged.Object.Key))()()
	if b.run(3, b.desk, append(restoring, "/opt/swapped")...); b.desk.Exists(b.t, "/opt/swapped") {
		b.t.Error("a kit with swapped data was restored")
	}
}
