package standby_test

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/standby"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/host/disk"
)

// statusOf reads a state.json with these fields.
func statusOf(t *testing.T, fields string) standby.Status {
	dir := filepath.Join(t.TempDir(), "standby")
	if err := errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(dir+"/standby.db", nil, 0o600),
		os.WriteFile(dir+"/state.json", []byte(`{"format":1,`+fields+`}`), 0o600)); err != nil {
		t.Fatal(err)
	}
	return must(standby.ReadStatus(dir))
}

// TestHostileTimes checks times that would stay fresh for ever, or that cannot be printed as JSON.
func TestHostileTimes(t *testing.T) {
	for at, known := range map[string]bool{
		"2020-01-01T00:00:00+24:00": true, "9999-01-01T00:00:00Z": false, "0000-01-01T00:00:00+01:00": false,
	} {
		s := statusOf(t, `"status":{"updated":"`+at+`","proven":"`+at+`","proven_revision":5}`)
		if _, err := json.Marshal(s); err != nil || s.Updated.IsZero() == known ||
			s.Proven.IsZero() == known || (s.ProvenRevision == 5) != known {
			t.Errorf("%s: %+v, %v", at, s, err)
		}
	}
}

// TestHostileLeases checks that the status costs little memory: `steward health` reads it unasked.
func TestHostileLeases(t *testing.T) {
	fields := `"database":{"head":{"leases_pending":[` + strings.Repeat("{},", 200_000) + `{}]}}`
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	statusOf(t, fields)
	runtime.ReadMemStats(&after)
	if used := after.TotalAlloc - before.TotalAlloc; used > 20*uint64(len(fields)) {
		t.Errorf("%d bytes allocated for a state of %d", used, len(fields))
	}
}

// TestImported checks that a file that no member was asked about is not called proven.
func TestImported(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.rec.Stop()
	file := filepath.Join(t.TempDir(), "saved.db")
	f, stream := must(os.Create(file)), must(r.cli.Snapshot(t.Context()))
	must(f.ReadFrom(stream))
	if err := errors.Join(f.Close(), stream.Close()); err != nil {
		t.Fatal(err)
	}
	r.Repo = must(repotest.TrustingAnybody(repo.Open(t.Context(), repotest.StoreOf(t), "main"))) // beside backups, no file is the default
	m := must(backup.Import(t.Context(), backup.ImportOptions{
		Repo: r.Repo, File: file, Recipients: r.create.Spool.Recipients, Scratch: t.TempDir(), Host: "h",
	}))
	if s := r.update(); standby.Check(r.Dir, m) != nil || !s.Proven.IsZero() || s.ProvenRevision != 0 {
		t.Errorf("%+v", s)
	}
}

// TestDiskLimit checks that a limit holds up both the fetch and an append, and that an update that is
// cancelled there leaves a standby from which the next one continues.
func TestDiskLimit(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	for _, step := range []string{"fetch", "append"} {
		must(r.cli.Put(t.Context(), step, step+strings.Repeat("x", 4*disk.WriteLimitStep)))
		head := r.write(1)
		if step == "fetch" {
			r.snapshot()
		}
		ctx, cancel := context.WithCancel(disk.WithWriteLimit(t.Context(), disk.NewWriteLimit(1)))
		done := make(chan error, 1)
		go func() {
			_, err := standby.Update(ctx, r.Options)
			done <- err
		}()
		lab.Eventually(t, time.Minute, "the first write", func() error {
			if data, _ := os.ReadFile(r.file("standby.db")); !strings.Contains(string(data), step+"xxx") {
				return errors.New("not yet")
			}
			return nil
		})
		select {
		case err := <-done:
			t.Fatalf("%s: finished at one byte a second: %v", step, err)
		case <-time.After(300 * time.Millisecond):
		}
		cancel()
		<-done
		if s := r.update(); s.Revision != head {
			t.Errorf("after a cancelled %s: %+v", step, s)
		}
		r.wantEqual(point.Point{})
	}
}
