package recorder

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lab"
)

// TestDamagedSpool: a spooled segment that is damaged, missing or unreadable is never stored and blocks
// nothing. It becomes a gap in the mark before the mark covers later revisions, and a full snapshot is
// demanded. That takes no longer because the store was away before.
func TestDamagedSpool(t *testing.T) {
	for name, spoil := range map[string]func(t *testing.T, path string){
		"damaged": func(t *testing.T, path string) {
			b, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			b[len(b)/2] ^= 1
			if err := os.WriteFile(path, b, 0o600); err != nil {
				t.Fatal(err)
			}
		},
		"cut": func(t *testing.T, path string) {
			if err := os.Truncate(path, 10); err != nil {
				t.Fatal(err)
			}
		},
		"gone": func(t *testing.T, path string) {
			if err := os.Remove(path); err != nil {
				t.Fatal(err)
			}
		},
		// reading a directory is an error, as of a broken disk
		"unreadable": func(t *testing.T, path string) {
			if err := errors.Join(os.Remove(path), os.Mkdir(path, 0o700)); err != nil {
				t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) { testDamagedSpool(t, spoil, name != "gone") })
	}
}

func testDamagedSpool(t *testing.T, spoil func(*testing.T, string), kept bool) {
	r := newRig(t, lab.EtcdOptions{})
	o := r.options()
	run := r.start(o)
	run.has(SignalFirst)
	run.waitStored(r.put(5))
	r.down.Store(true)
	first, last := r.put(1), r.put(4)
	var path string
	lab.Eventually(t, 20*time.Second, "a segment is spooled", func() error {
		files, err := filepath.Glob(filepath.Join(o.SpoolDir, "*~*"))
		if s := run.Status(); err != nil || len(files) == 0 || s.Received < object.Revision(last) {
			return errors.Join(err, errors.New(s.Received.Hex()))
		}
		path = files[0]
		return nil
	})
	lab.Eventually(t, 20*time.Second, "the pauses between uploads have grown", func() error {
		if n := run.Status().UploadFailures; n < 3 {
			return fmt.Errorf("%d failures", n)
		}
		return nil
	})
	spoil(t, path)
	behind := r.put(5)
	r.down.Store(false)
	s := run.has(SignalDamaged)
	if !s.NeedFull || s.From != object.Revision(first) || s.To < s.From || s.To > object.Revision(last) {
		t.Fatalf("got %+v", s)
	}
	run.waitStored(behind)
	_ = run.stop()
	rec, _, err := r.repo.Marks().Recorded(t.Context(), run.timeline())
	if err != nil || len(rec.Gaps) != 1 || rec.Gaps[0].From != s.From || rec.Gaps[0].To != s.To ||
		!strings.Contains(rec.Gaps[0].Reason, "spool") || rec.Through < object.Revision(behind) {
		t.Fatalf("mark %+v (%v)", rec, err)
	}
	if _, err := os.Stat(path + damagedEnding); kept != (err == nil) {
		t.Fatalf("the damaged file: %v", err)
	}
	l := r.segmentsFrom(run.timeline(), s.To+1)
	r.mustEqual(l, int64(s.To)+1, behind)
}

// TestSpoolWriteFails checks that a segment stays good in memory if the disk is full when it is spooled.
func TestSpoolWriteFails(t *testing.T) {
	data := []byte("a segment")
	s := &pending{data: data, sum: sha256.Sum256(data), seg: object.Segment{Key: "k", Size: int64(len(data))}}
	err := s.writeFile(t.TempDir(), func(w io.Writer) error {
		_, err := w.Write(data[:4])
		return errors.Join(err, syscall.ENOSPC)
	})
	intact, damage := s.intact()
	if !errors.Is(err, syscall.ENOSPC) || !intact || damage != nil || s.path != "" {
		t.Errorf("%v, then intact: %v, %v, in file %q", err, intact, damage, s.path)
	}
}
