package standby_test

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/standby"
	"etcd-steward/integration/lab"
)

// mountNew mounts a file system that the command makes.
func mountNew(t *testing.T, mkfs string) string {
	if _, err := exec.LookPath(strings.Fields(mkfs)[0]); err != nil || os.Geteuid() != 0 {
		lab.Unavailable(t, "needs root and "+mkfs, "sudo make setup test test-extended")
	}
	image, mount := filepath.Join(t.TempDir(), "image"), t.TempDir()
	if out, err := exec.Command("sh", "-ec", `truncate -s 320M "$0"; $2 -q "$0"; mount -o loop "$0" "$1"`,
		image, mount, mkfs).CombinedOutput(); err != nil {
		t.Skipf("cannot mount the result of %s: %v: %s", mkfs, err, out)
	}
	t.Cleanup(func() { syscall.Unmount(mount, syscall.MNT_DETACH) })
	return mount
}

// TestMove is not parallel: the child of another test has this one's files open between fork and exec.
func TestMove(t *testing.T) {
	lab.System(t)
	r := newRig(t)
	r.move = true
	for _, mkfs := range []string{"mkfs.ext4", "mkfs.xfs -m reflink=0"} {
		r.Dir = filepath.Join(mountNew(t, mkfs), "standby")
		early := r.write(20)
		for _, p := range []point.Point{{}, {Revision: early}, {ID: r.first.ID}, {}} {
			if head := r.write(20); r.update().Revision != head {
				t.Fatalf("%s: the standby was not rebuilt", mkfs)
			}
			r.write(20)
			if use := r.compareCopy(p, true); !use.Renamed || (use.Unread != nil) != (p == point.Point{}) {
				t.Errorf("%s: %+v", mkfs, use)
			}
			s := must(standby.ReadStatus(r.Dir))
			if s.Revision != 0 || !s.Proven.IsZero() || standby.Check(r.Dir, r.first) == nil {
				t.Errorf("%s: a standby without its database has %+v", mkfs, s)
			}
		}
		r.wantLossReported()
		r.wantOnlyCopyKept(early)
		r.wantUpdatesApart()
		r.wantAccessRespected()
		r.wantOwnerChanged()
		r.wantLateOpenFound()
	}
}

// wantAccessRespected checks that a file is copied if the daemon could reach it afterwards.
func (r *rig) wantAccessRespected() {
	r.update()
	db := r.file("standby.db")
	before := must(os.ReadFile(db))
	for name, keep := range standby.KeptAccess {
		release := keep(r.t, db)
		if use := r.compareCopy(point.Point{}, true); use.Renamed {
			r.t.Fatalf("renamed despite %s", name)
		}
		if release(); !bytes.Equal(before, must(os.ReadFile(db))) {
			r.t.Errorf("with %s, the standby was changed", name)
		}
	}
}

func (r *rig) wantOwnerChanged() {
	const daemon = 997
	db, to := r.file("standby.db"), point.MaterialiseOptions{Path: r.Dir + ".moved"}
	err := errors.Join(os.Chown(r.Dir, daemon, daemon), os.Chown(db, daemon, daemon), os.Chmod(db, 0o666))
	if err != nil {
		r.t.Fatal(err)
	}
	defer os.Chown(r.Dir, 0, 0)
	if _, use, err := standby.Move(r.t.Context(), r.Dir, r.locate(point.Point{}), to); err != nil ||
		!use.Renamed {
		r.t.Fatalf("%+v, %v", use, err)
	}
	st := must(os.Stat(to.Path))
	if sys := st.Sys().(*syscall.Stat_t); sys.Uid != 0 || sys.Gid != 0 || st.Mode() != 0o600 {
		r.t.Errorf("the moved file has the owner %d:%d and the mode %v", sys.Uid, sys.Gid, st.Mode())
	}
}

// wantLateOpenFound opens the file after the first checks, as an open(2) does that was under way.
func (r *rig) wantLateOpenFound() {
	r.update()
	to := point.MaterialiseOptions{Path: r.Dir + ".late"}
	to.Progress = func(stage string, done, total int64) {
		if stage == "fetch" && done == total {
			r.t.Cleanup(standby.KeptAccess["a writer"](r.t, to.Path))
		}
	}
	_, use, err := standby.Move(r.t.Context(), r.Dir, r.locate(point.Point{}), to)
	if _, left := os.Lstat(to.Path); !errors.Is(err, syscall.EAGAIN) || !errors.Is(left, fs.ErrNotExist) ||
		!use.Renamed {
		r.t.Errorf("got %+v, %v, and for the file %v", use, err, left)
	}
}

// wantLossReported checks that an update that cannot fetch the database does not report the former one.
func (r *rig) wantLossReported() {
	o := r.Options
	o.Identities = nil
	if s, err := standby.Update(r.t.Context(), o); err == nil || s.Revision != 0 {
		r.t.Errorf("without an identity: %+v, %v", s, err)
	}
}

// wantUpdatesApart holds the directory's lock as a move does, and then as an update does.
func (r *rig) wantUpdatesApart() {
	before, dir := r.update(), must(os.Open(r.Dir))
	defer dir.Close()
	r.write(1)
	syscall.Flock(int(dir.Fd()), syscall.LOCK_SH)
	if s := r.update(); s.Revision != before.Revision {
		r.t.Errorf("an update during a move: %+v", s)
	}
	syscall.Flock(int(dir.Fd()), syscall.LOCK_EX)
	l, to := r.locate(point.Point{}), point.MaterialiseOptions{Path: r.Dir + ".waits"}
	ctx, cancel := context.WithTimeout(r.t.Context(), 500*time.Millisecond)
	defer cancel()
	if _, use, err := standby.Move(ctx, r.Dir, l, to); err == nil || standby.Check(r.Dir, r.first) != nil {
		r.t.Errorf("a move during an update: %+v, %v", use, err)
	}
}

// wantOnlyCopyKept checks that a standby is copied while it has revisions that the store has lost.
func (r *rig) wantOnlyCopyKept(early object.Revision) {
	r.update()
	segs := r.locate(point.Point{}).Segments
	last, aside := filepath.Join(r.storeDir, "main", segs[len(segs)-1].Key), r.storeDir+"/aside"
	os.Rename(last, aside)
	defer os.Rename(aside, last)
	if use := r.compareCopy(point.Point{Revision: early}, true); use.Renamed {
		r.t.Error("the restore has taken the only copy of the last revisions")
	}
}
