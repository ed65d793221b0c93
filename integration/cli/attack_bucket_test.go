package cli

import (
	"errors"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/verify"
	"etcd-steward/integration/lab"
)

// TestAttackedBucket checks that a compromised master with a pinned key can forge objects in its own name
// only, and that none of them counts after its key was revoked. An attacker with full access to the bucket
// can destroy data, but can neither hide that changes are not recorded nor cause other data to be restored.
// The commands of docs/reference/security.md recover what was overwritten or deleted.
func TestAttackedBucket(t *testing.T) {
	lab.System(t)
	t.Parallel()
	b := newBesieged(t)
	b.arm()
	for days := 3; days > 0; days-- {
		b.takeOld(days)
	}
	b.pinRogue()
	b.configure()
	b.types(b.desk, "credentials", 0, verifyAll...)
	b.replayMark()
	b.master.Script(t, "systemctl daemon-reload; systemctl start stewardd")
	first := b.recorded("/first")
	b.awaitCatchUp()
	b.masterTurns(first)
	b.masterRevoked()
	b.bucketTaken()
}

var verifyAll = []string{"backup", "verify", "--all", "--identity", "/root/identity"}

// replayMark stores a mark that m1's recorder signed an hour ago. It hides nothing.
func (b *besieged) replayMark() {
	b.t.Helper()
	err := b.repoAs(b.signer).Marks().PutRecorded(b.t.Context(), coord.Recorded{
		Timeline: b.line, Highest: 4, Through: 4, Time: time.Now().Add(-time.Hour).UTC(), Host: "m1",
		Steward: "v1",
	})
	if err != nil {
		b.t.Fatal(err)
	}
	b.says(b.types(b.master, "credentials", 3, "health"), "changes are not being recorded")
}

// awaitCatchUp waits for the snapshot of the tick that the daemon has missed. After the forgeries, that
// snapshot would begin the timeline that the test's own backup is to begin.
func (b *besieged) awaitCatchUp() {
	b.t.Helper()
	lab.Eventually(b.t, 2*time.Minute, "stewardd has caught up on its schedule", func() error {
		if len(b.trusted()) <= len(b.real) {
			return errors.New(b.master.Journal(b.t, "stewardd"))
		}
		return nil
	})
}

// says checks the output of a command.
func (b *besieged) says(text string, want ...string) {
	b.t.Helper()
	for _, w := range want {
		if !strings.Contains(text, w) {
			b.t.Errorf("not reported: %q", w)
		}
	}
}

// masterTurns makes m3 store backups in m1's name, verifications and a segment.
func (b *besieged) masterTurns(real object.Segment) {
	b.t.Helper()
	for i := range 4 {
		b.forge(newID(time.Duration(i)*11*time.Hour), b.line, real.Last)
	}
	invented := object.Timeline{Cluster: b.line.Cluster, Cut: 3}
	b.forge(newID(0), invented, real.Last+7)
	id := newID(time.Hour)
	b.forge(id, b.line, real.Last)
	segment := b.segmentLike(real)
	err := b.evil.Marks().PutRecorded(b.t.Context(), coord.Recorded{
		Timeline: b.line, Highest: 40, Through: 40, Time: time.Now().UTC(), Host: "m1", Steward: "v1",
	})
	if err != nil {
		b.t.Fatal(err)
	}
	claims := []string{
		b.claim(coord.Verification{ID: id, Level: coord.LevelDeep, OK: true}),
		b.claim(coord.Verification{ID: b.real[1], Level: coord.LevelDeep, Problem: "it is damaged"}),
	}

	text := b.types(b.desk, "credentials", 0, "backup", "list", "--all", "-o", "wide")
	for _, key := range claims {
		b.says(text, "ignored "+key+": no trusted host has signed it (unknown key m3)")
	}
	if n := len(regexp.MustCompile(`(?m) 400 B .* m3$`).FindAllString(text, -1)); n != 6 {
		b.t.Errorf("%d of the 6 forged backups are listed as signed by m3", n)
	}
	segment = strings.TrimSuffix(segment, ".chg.zst.age") // the name ends with a signature
	b.says(b.types(b.desk, "credentials", 3, verifyAll...), string(id)+": ", segment)
	b.says(b.restore(4, "/opt/forged"), "a break in history")
	b.says(b.restore(3, "/opt/forged", "--timeline", invented.String()), "steward backup trust revoke m3")
	b.says(b.types(b.master, "credentials", 3, "health"), "is damaged", "the change log has a gap")

	before := b.verified()
	b.types(b.desk, "janitor", 0, "backup", "prune", "--yes")
	after := b.verified()
	for _, want := range before[:2] { // kept by the policy
		if !slices.Contains(after, want) {
			b.t.Errorf("backup %s was displaced", want)
		}
	}
	b.says(b.types(b.master, "credentials", 0, "backup", "create"), "begins with this backup")
}

// verified lists m1's backups that the operator's machine has verified, newest first.
func (b *besieged) verified() (ids []object.SnapshotID) {
	b.t.Helper()
	for _, row := range b.trusted() {
		if row.Signed.Host == "m1" && row.Verified != nil && row.Verified.OK {
			ids = append(ids, row.ID)
		}
	}
	return ids
}

// restore restores the newest revision into a new directory on the operator's machine.
func (b *besieged) restore(code int, dir string, flags ...string) string {
	b.t.Helper()
	const peer = "https://127.0.0.1:2380"
	return b.types(b.desk, "credentials", code, append([]string{
		"restore", "data-dir", "--yes", "--identity", "/root/identity", "--data-dir", dir, "--name", "m1",
		"--initial-cluster", "m1=" + peer, "--initial-advertise-peer-urls", peer,
	}, flags...)...)
}

// restoreUnrevoked answers the question about the revoked host's later backup with the point before it.
func (b *besieged) restoreUnrevoked(dir string) string {
	b.t.Helper()
	refusal := b.restore(4, dir)
	answer := regexp.MustCompile(`without those data:\n.* (--to-revision \d+ --id \w+)`).FindStringSubmatch(refusal)
	if answer == nil {
		b.t.Fatal("the restore offers no point without the revoked data")
	}
	return refusal + b.restore(0, dir, strings.Fields(answer[1])...)
}

// masterRevoked revokes m3's key. Everything must work again, whatever m3 stores after that.
func (b *besieged) masterRevoked() {
	b.t.Helper()
	b.types(b.desk, "credentials", 0, "backup", "trust", "revoke", "m3", "--since", "1 hour ago", "--yes")
	// While it was trusted, m3 has claimed revisions that the cluster does not have.
	b.says(b.types(b.master, "credentials", 3, "health"), "history-break")
	b.types(b.master, "credentials", 0, "backup", "create", "--adopt")
	// The recorder may still have to follow into the new timeline. Its snapshot then has this write, and no
	// segment does.
	if _, err := b.c.Client(b.t).Put(b.t.Context(), "/second", "written"); err != nil {
		b.t.Fatal(err)
	}
	b.awaitKey("/second")
	b.recorded("/third")
	b.awaitKey("/third")
	b.forge(newID(0), b.trusted()[0].Timeline, 50)
	b.says(b.restoreUnrevoked("/opt/revoked"), "m3 signed after its key was revoked", "Signed by:    m1")
	b.says(b.types(b.desk, "credentials", 0, "backup", "list", "--all"), "revoked")
	lab.Eventually(b.t, time.Minute, "health has no warnings", func() error {
		return b.master.Run(b.t.Context(), stewardArgs("health")...).Err()
	})
}

// awaitKey waits until a restore of the newest revision would contain a key.
func (b *besieged) awaitKey(key string) {
	b.t.Helper()
	lab.Eventually(b.t, time.Minute, "the newest revision has "+key, func() error {
		return b.desk.Run(b.t.Context(), stewardArgs("keys", "get", key, "--identity",
			"/root/identity")...).Err()
	})
}

// bucketTaken overwrites and deletes objects as the bucket's owner: it replaces the data of the newest backup
// with another one's, and the manifest of an older one with a newer one's, and deletes the list that revokes
// m3.
func (b *besieged) bucketTaken() {
	b.t.Helper()
	all := b.trusted()
	newest, older := all[0], all[1]
	// Two backups of one revision can have the same size. Only a download would then show the damage, and the
	// question about the revoked m3 comes before that.
	swapped := b.get(b.object(older, ".db.zst.age"))
	if len(swapped) == len(b.get(b.object(newest, ".db.zst.age"))) {
		swapped = append(swapped, 0)
	}
	b.put(b.object(newest, ".db.zst.age"), swapped)
	b.put(b.object(older, ".json"), b.get(b.object(newest, ".json")))
	const list = "signers/00000001.json"
	if code, answer := b.s3.Do(http.MethodDelete, b.s3.Bucket+"/lab/main/"+list, nil, nil); code/100 != 2 {
		b.t.Fatalf("DELETE %s: %d %s", list, code, answer)
	}
	damage := []string{
		"\n" + string(newest.ID) + ": ", "\n" + string(older.ID) + ": ",
		"missing from the store",
	}
	b.says(b.types(b.desk, "credentials", 3, verifyAll...), damage...)
	b.says(b.restore(3, "/opt/taken"), "backup "+string(newest.ID))
	b.unharmed("write access to the bucket")
	if state := b.master.Property(b.t, "stewardd", "ActiveState"); state != "active" {
		b.t.Errorf("stewardd is %s", state)
	}

	b.t.Run("undone", func(t *testing.T) {
		b.undo(t)
		text := b.types(b.desk, "credentials", 3, verifyAll...) // m3's objects are still there
		for _, d := range damage {
			if strings.Contains(text, d) {
				t.Errorf("not recovered: %q", d)
			}
		}
		b.says(b.restoreUnrevoked("/opt/undone"), "backup "+string(newest.ID))
	})
}

// object returns the key of a backup's object.
func (b *besieged) object(row verify.Backup, suffix string) string {
	return strings.TrimSuffix(object.ManifestKey(row.Timeline, row.Revision, row.ID), ".json") + suffix
}

// undo runs the commands of docs/reference/security.md that recover overwritten and deleted objects.
func (b *besieged) undo(t *testing.T) {
	t.Helper()
	if exec.Command("aws", "--version").Run() != nil {
		t.Skip("the AWS command line is not installed")
	}
	text, err := os.ReadFile(lab.Path("docs/reference/security.md"))
	if err != nil {
		t.Fatal(err)
	}
	commands := regexp.MustCompile("(?ms)^ *```sh run=undo\n(.*?)^ *```$").FindSubmatch(text)
	if commands == nil {
		t.Fatal("docs/reference/security.md has no commands")
	}
	cmd := exec.Command("bash", "-euo", "pipefail", "-c", string(commands[1]))
	cmd.Env = append(os.Environ(), "BUCKET="+b.s3.Bucket, "PREFIX=lab", "CLUSTER=main",
		"AWS_ACCESS_KEY_ID="+b.s3.Access, "AWS_SECRET_ACCESS_KEY="+b.s3.Secret, "AWS_REGION=us-east-1",
		"AWS_ENDPOINT_URL="+b.s3.Endpoint, "AWS_CA_BUNDLE="+b.s3.CA.File)
	out, err := cmd.CombinedOutput()
	t.Logf("%s\n%s", commands[1], out)
	if err != nil {
		t.Fatal(err)
	}
}
