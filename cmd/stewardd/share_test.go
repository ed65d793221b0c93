package main

import (
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
	"etcd-steward/backup/verify"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
)

// TestShare checks that three daemons with one schedule take one backup per tick.
func TestShare(t *testing.T) {
	r := newRig(t, lab.S3Options{})
	const every = 3 * time.Second
	var all []*stewardd
	for i := range 3 {
		d := r.prepare(settings{name: fmt.Sprint("master", i), schedule: "@every 3s"})
		// A daemon that makes its key after another's first backup warns of that, and rightly.
		forge.Must(trust.LoadOrCreateSigner(d.state + "/signing-key"))
		d.run()
		all = append(all, d)
	}
	lab.Eventually(t, 60*time.Second, "eight backups", func() error {
		if n := len(r.catalog("").Backups()); n < 8 {
			return fmt.Errorf("%d", n)
		}
		return nil
	})
	for _, d := range all {
		d.term()
	}
	ticks := map[int64][]object.SnapshotID{}
	var first, last int64
	for _, e := range r.catalog("").Backups() {
		tick := e.ID.Time().Truncate(every).Unix()
		ticks[tick] = append(ticks[tick], e.ID)
		if last = tick; first == 0 {
			first = tick
		}
	}
	total, missed := 0, 0
	for tick := first; tick <= last; tick += int64(every / time.Second) {
		total++
		switch n := len(ticks[tick]); {
		case n == 0:
			missed++
		case n > 1:
			t.Errorf("tick %s has %d backups, want 1", time.Unix(tick, 0).UTC().Format(time.TimeOnly), n)
		}
	}
	// On a busy machine, a backup may take longer than the interval between two ticks.
	if missed > total/2 {
		t.Errorf("%d of %d ticks have no backup", missed, total)
	}
	// All daemons report the same, including those that took no backup.
	busy := 0
	for _, d := range all {
		if regexp.MustCompile(`backup done`).MatchString(d.log()) {
			busy++
		}
		for _, line := range regexp.MustCompile(`(?m)^.*level=(WARN|ERROR).*$`).FindAllString(d.log(), -1) {
			if !strings.Contains(line, "attempt failed, retrying") && !strings.Contains(line, "finding=") {
				t.Errorf("%s complains: %s", d.settings.name, line)
			}
		}
	}
	t.Logf("%d of 3 daemons took the %d backups", busy, len(ticks))
}

// stage is the moment of a SIGKILL: after the log line `at`, and before the line `end`.
type stage struct{ name, at, end string }

// stages are before the work, in each part of it, between the parts, and after it.
var stages = []stage{
	{"start", `msg=starting`, `msg=store `},
	{"store", `msg=store `, `msg="taking a backup"`},
	{"claimed", `msg="taking a backup"`, `stage=snapshot`},
	{"member", `msg=streaming`, `msg="stage ends".*stage=snapshot`},
	{"stream", `msg="stage begins".*stage=snapshot`, `msg="stage ends".*stage=snapshot`},
	{"spooled", `msg="stage ends".*stage=snapshot`, `msg="stage ends".*stage=upload`},
	{"upload", `msg="stage begins".*stage=upload`, `msg="backup done"`},
	{"uploaded", `msg="stage ends".*stage=upload`, `msg="backup done"`},
	{"done", `msg="backup done"`, `(?s)msg="backup done".*msg="taking a backup"`},
}

// killAt kills the daemon in a stage. It reads the log often enough to be rarely late, and returns false if
// it is.
func (d *stewardd) killAt(s stage) bool {
	d.t.Helper()
	at, end := regexp.MustCompile(s.at), regexp.MustCompile(s.end)
	deadline := time.Now().Add(lab.Busy(time.Minute))
	for ; !at.MatchString(d.log()); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			d.t.Fatalf("stage %s was never reached:\n%s", s.name, d.Tail(4<<10))
		}
	}
	d.Kill()
	return !end.MatchString(d.log())
}

// TestKill checks that the next run recovers from a SIGKILL at any stage: it takes its backup, only complete
// backups are listed, and the newest one is intact.
func TestKill(t *testing.T) {
	lab.System(t)
	r := newRig(t, lab.S3Options{})
	// Enough incompressible data to make every stage take a while.
	lab.Fill(t, r.etcd.Client(t), lab.FillOptions{Keys: 1000, ValueSize: 8 << 10, Prefix: "/large/"})
	for _, s := range stages {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			sub := *r
			sub.t = t
			sub.killAndGoOn(s)
		})
	}
}

func (r *rig) killAndGoOn(s stage) {
	d := r.prepare(settings{
		name: "kill-" + s.name, prefix: s.name, schedule: "@every 5s",
		prune: "@every 5s",
	})
	d.spawn()
	hit, tries := d.killAt(s), 1
	for ; !hit && tries < 20; tries++ {
		d.spawn()
		hit = d.killAt(s)
	}
	if !hit {
		r.t.Fatalf("stage %s was missed %d times", s.name, tries)
	}
	before := len(r.catalog(s.name).Backups())
	d.run()
	lab.Eventually(r.t, 2*time.Minute, "the next run takes a backup", func() error {
		if n := len(r.catalog(s.name).Backups()); n <= before {
			return fmt.Errorf("%d backups, %d before", n, before)
		}
		return nil
	})
	d.term()
	rep, err := verify.Run(r.t.Context(), verify.Options{
		Repo: r.repo(s.name), All: true, Identities: []age.Identity{r.identity}, Scratch: r.t.TempDir(),
		Host: "test",
	})
	if err != nil {
		r.t.Fatal(err)
	}
	if !rep.OK || len(rep.Backups) <= before || len(rep.Strange) != 0 {
		r.t.Errorf("after the kill: %+v", rep)
	}
	if len(rep.Unfinished) > tries {
		r.t.Errorf("%d unfinished uploads of %d kills", len(rep.Unfinished), tries)
	}
	if up := r.uploads(s.name); len(up) != 0 {
		r.t.Errorf("multipart uploads remain: %v", up)
	}
}

// uploads returns the unfinished multipart uploads below a prefix.
func (r *rig) uploads(prefix string) []string {
	var all []string
	for _, u := range r.s3.Uploads() {
		if len(u) > len(prefix) && u[:len(prefix)+1] == prefix+"/" {
			all = append(all, u)
		}
	}
	return all
}

// TestTakeover checks that another daemon does the tick of a dead one after its lease has expired.
func TestTakeover(t *testing.T) {
	lab.System(t)
	r := newRig(t, lab.S3Options{})
	resume := r.etcd.Pause(t, 0) // the first daemon's stream hangs
	a := r.start(settings{name: "a", schedule: yearly, more: "  dial_timeout: 60s"})
	a.awaitLog(30*time.Second, `msg="taking a backup"`)
	b := r.start(settings{name: "b", schedule: yearly})
	b.awaitLog(30*time.Second, `another daemon does this tick`)
	a.Kill()
	resume()
	if n := len(r.catalog("").Backups()); n != 0 {
		t.Fatalf("%d backups before the takeover", n)
	}
	lab.Eventually(t, 120*time.Second, "the other daemon takes over the tick", func() error {
		if n := len(r.catalog("").Backups()); n != 1 {
			return fmt.Errorf("%d backups", n)
		}
		return nil
	})
	b.awaitMetric(10*time.Second, "steward_repository_backups", is(1))
	if code, body, err := b.get("/readyz"); err != nil || code != http.StatusOK {
		t.Errorf("/readyz: %d %s %v", code, body, errors.Join(err))
	}
	b.term()
}
