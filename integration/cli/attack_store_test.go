package cli

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
	"etcd-steward/backup/verify"
	"etcd-steward/integration/lab"
)

// says are the expected messages of commands after an attack; KEY stands for the key of the object that it
// returned.
type says map[string]string

// storeAttacks are attacks that need only write access to the store.
var storeAttacks = []struct {
	name string
	do   func(b *besieged, real object.Segment) (key string)
	says says
}{
	{"forged backups displace the real ones", func(b *besieged, real object.Segment) string {
		for i := range 12 {
			b.forge(newID(time.Duration(i)*11*time.Hour), b.line, real.Last)
		}
		return ""
	}, says{"list": "unknown key", "verify": "signed by an unknown key", "restore": "unknown key"}},
	{"a higher revision and a later timeline", func(b *besieged, real object.Segment) string {
		b.forge(newID(0), object.Timeline{Cluster: b.line.Cluster, Cut: 3}, real.Last+7)
		return b.forge(newID(0), b.line, real.Last+5000)
	}, says{"list": "unknown key"}},
	{"a second manifest with a used ID", func(b *besieged, real object.Segment) string {
		return b.forge(b.real[0], b.line, real.Last+1)
	}, says{"list": "ignored: KEY: same ID as", "verify": "ignored: KEY: same ID as"}},
	{"an absurd revision", func(b *besieged, _ object.Segment) string {
		return b.forge(newID(0), b.line, 1<<62)
	}, says{"list": "ignored: KEY", "verify": "ignored: KEY", "restore": "impossible"}},
	{"garbage segments", func(b *besieged, real object.Segment) string {
		b.putAs(object.SegmentKey(b.line, real.Last+1, 1<<62, newID(0), true), []byte("garbage"))
		return b.putAs(object.SegmentKey(b.line, real.First, real.Last+9, newID(0), true), make([]byte, 1000))
	}, says{"list": "no trusted host signed", "verify": "KEY", "restore": "not signed by a trusted host"}},
	{"a segment that contradicts a real one", func(b *besieged, real object.Segment) string {
		return b.segmentLike(real)
	}, says{"list": "no trusted host signed", "verify": "two segments disagree"}},
	{"another identity of the repository", func(b *besieged, _ object.Segment) string {
		return b.putAs("repository.json", []byte("{}"))
	}, says{"list": "KEY", "restore": "KEY", "verify": "KEY", "prune": "KEY", "create": "KEY"}},
	{"verifications that nobody made", func(b *besieged, real object.Segment) string {
		b.claim(coord.Verification{ID: b.real[1], Level: coord.LevelDeep, Problem: "it is damaged"})
		id := newID(time.Hour)
		b.forge(id, b.line, real.Last)
		return b.claim(coord.Verification{ID: id, Level: coord.LevelDeep, OK: true})
	}, says{"list": "ignored KEY: no trusted host has signed it"}},
}

// TestAttackedStore checks that an attacker with the documented backup role and an unpinned key cannot push
// out backups, block a restore, begin a timeline, or hide that changes are not recorded. The operator's usual
// commands report each attempt.
func TestAttackedStore(t *testing.T) {
	lab.System(t)
	t.Parallel()
	b := newBesieged(t)
	for days := 4; days > 0; days-- {
		b.takeOld(days)
	}
	b.configure()
	verifyAll := []string{"backup", "verify", "--all", "--identity", "/root/identity"}
	b.types(b.desk, "credentials", 0, verifyAll...)
	b.hideDeadRecorder()
	b.master.Script(t, "systemctl daemon-reload; systemctl start stewardd")
	b.recorded("/first")
	real := b.recorded("/second")

	identity, keys := b.get("repository.json"), make([]string, len(storeAttacks))
	for i, a := range storeAttacks {
		keys[i] = a.do(b, real)
	}
	said := map[string]string{
		"list":    b.types(b.desk, "credentials", 0, "backup", "list", "--all"),
		"verify":  b.types(b.desk, "credentials", 3, verifyAll...),
		"restore": b.restored("/second"),
		"prune":   b.types(b.desk, "janitor", 4, "backup", "prune", "--yes"),
		"create":  b.types(b.master, "credentials", 0, "backup", "create"),
	}
	for i, a := range storeAttacks {
		for command, want := range a.says {
			if want = strings.ReplaceAll(want, "KEY", keys[i]); !strings.Contains(said[command], want) {
				t.Errorf("%s: %s does not say %q", a.name, command, want)
			}
		}
	}

	b.put("repository.json", identity) // as in the hints
	before := b.trusted()
	if newest := before[0]; newest.Timeline != b.line || newest.Revision < real.Last {
		t.Errorf("the newest backup is %+v, want one after revision %d on %s", newest, real.Last, b.line)
	}
	b.types(b.desk, "janitor", 0, "backup", "prune", "--yes")
	verified := slices.DeleteFunc(before, func(r verify.Backup) bool {
		return r.Verified == nil || !r.Verified.OK
	})
	after := b.trusted()
	for _, want := range verified[:2] { // kept by the policy
		if !slices.ContainsFunc(after, func(r verify.Backup) bool { return r.ID == want.ID }) {
			t.Errorf("backup %s of revision %d was pushed out", want.ID, want.Revision)
		}
	}
	lab.Eventually(t, 40*time.Second, "stewardd relies on the backups", func() error {
		page, err := b.master.Get("http://127.0.0.1:7379/status")
		if err == nil && !strings.Contains(page, "backups: can be relied on") {
			err = errors.New(page)
		}
		return err
	})
	lab.Eventually(t, time.Minute, "health does not warn about a harmless attack", func() error {
		return b.master.Run(t.Context(), "env", "CREDENTIALS_DIRECTORY=/etc/steward/credentials", "steward",
			"health").Err() // its exit code is the verdict
	})
}

// trusted lists m1's backups, newest first.
func (b *besieged) trusted() []verify.Backup {
	b.t.Helper()
	r := b.desk.Run(b.t.Context(), stewardArgs("backup", "list", "--all", "-o", "json")...)
	var l backup.Listing
	if err := json.Unmarshal([]byte(r.Stdout), &l); err != nil {
		b.t.Fatalf("list: %v: %s%s", err, r.Stdout, r.Stderr)
	}
	return slices.DeleteFunc(l.Backups, func(r verify.Backup) bool { return r.Signed.State != trust.Trusted })
}

// hideDeadRecorder stores the marks of a running recorder.
func (b *besieged) hideDeadRecorder() {
	b.t.Helper()
	doc, err := object.Seal("recorded", 1, coord.Recorded{
		Timeline: b.line, Highest: 5, Through: 5, Time: time.Now().Add(6 * time.Hour).UTC(),
		Host: "m1", Steward: "v1",
	})
	if err != nil {
		b.t.Fatal(err)
	}
	key := b.putAs("coordination/recorded/"+b.line.String()+".json", doc)
	old := time.Now().Add(-time.Hour) // after an hour
	if err := os.Chtimes(filepath.Join(b.s3.Dir, b.s3.Bucket, "lab/main", key), old, old); err != nil {
		b.t.Fatal(err)
	}
	b.putAs(object.SegmentKey(b.line, 10, 20, newID(0), true), make([]byte, 1000))
	text := b.types(b.master, "credentials", 3, "health")
	if !strings.Contains(text, "changes are not being recorded") {
		b.t.Error("health does not report that changes are not recorded")
	}
}

// restored restores the newest revision on the operator's machine, checks a key there, and returns the
// output.
func (b *besieged) restored(key string) string {
	b.t.Helper()
	const peer = "https://127.0.0.1:2380"
	text := b.types(b.desk, "credentials", 0, "restore", "data-dir", "--yes", "--identity", "/root/identity",
		"--data-dir", "/srv/etcd", "--name", "m1", "--initial-cluster", "m1="+peer,
		"--initial-advertise-peer-urls", peer)
	value := b.types(b.desk, "credentials", 0, "keys", "get", key, "--identity", "/root/identity")
	if !strings.Contains(value, "written") {
		b.t.Errorf("%s is %q", key, value)
	}
	return text
}
