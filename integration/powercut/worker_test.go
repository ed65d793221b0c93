package powercut

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/integration/repotest"
)

const (
	jobVariable   = "STEWARD_POWERCUT_JOB"
	workerProgram = "/usr/local/bin/powercut"
	guestDisk     = "/data"
	// diskSize is that of a job's region of the disk. The first region holds only the latest mark.
	diskSize = 512 << 20
)

// A job is one run of a path in the guest.
type job struct {
	Path   string
	Site   site
	Store  string // name of its store on the site
	Offset int64  // of its region
	Mount  string // an option of ext4
	// Fault is on from the beginning of step From to that of step Until.
	Fault       string
	From, Until int
}

// A mark is an event in the guest. It is written to the disk past dm-flakey and without a flush, which gives
// it its place among the recorded writes.
type mark struct {
	Kind     string
	Name     string
	Revision object.Revision
	Data     []byte
	index    int
}

// The kinds of marks.
const (
	diskReady    = "ready"
	stepBegins   = "step"
	acknowledged = "acknowledged" // the product has reported success
	faultBegins  = "fault"
	workFails    = "error"
	objectStored = "stored"
	planMade     = "plan"
)

type marks []mark

// before returns the marks among the first n requests.
func (all marks) before(n int) marks {
	return slices.DeleteFunc(slices.Clone(all), func(m mark) bool { return m.index >= n })
}

func (all marks) named(kind string) (names []string) {
	for _, m := range all {
		if m.Kind == kind {
			names = append(names, m.Name)
		}
	}
	return names
}

func (all marks) has(kind, name string) bool { return slices.Contains(all.named(kind), name) }

// last returns the newest mark of a kind; the zero mark if there is none.
func (all marks) last(kind string) mark {
	for _, m := range slices.Backward(all) {
		if m.Kind == kind {
			return m
		}
	}
	return mark{}
}

// A worker runs a job.
type worker struct {
	job
	ctx   context.Context
	steps int

	mu     sync.Mutex
	raw    *os.File
	buffer []byte // aligned, for O_DIRECT
}

// TestWorker is the process in the guest.
func TestWorker(t *testing.T) {
	text := os.Getenv(jobVariable)
	if text == "" {
		t.Skip("TestPowerCuts runs it in a guest")
	}
	w := &worker{
		ctx: t.Context(), raw: must(os.OpenFile("/dev/vdb", os.O_WRONLY|unix.O_DIRECT, 0)),
		buffer: must(unix.Mmap(-1, 0, 128<<10, unix.PROT_READ|unix.PROT_WRITE,
			unix.MAP_ANON|unix.MAP_SHARED)),
	}
	if err := json.Unmarshal([]byte(text), &w.job); err != nil {
		t.Fatal(err)
	}
	// As on the guest's own disk, there is no periodic commit, and no flush of a file that replaces another.
	shell(`dmsetup create data --noudevsync --table "%s"; dmsetup mknodes
		mke2fs -q -t ext4 -b 4096 -N 512 -J size=4 -E nodiscard,lazy_itable_init,lazy_journal_init $DISK
		mkdir -p $DIR; mount -o commit=3600,noauto_da_alloc,noatime,noinit_itable,%s $DISK $DIR
		mkdir $DIR/%[3]s; mount --bind $DIR/%[3]s $DIR/%[3]s`, w.table(""), w.Mount, mountPoint)
	defer shell("umount -R $DIR; dmsetup remove --noudevsync data")
	if err := errors.Join(writeData(guestDisk+"/"+plainDir, "old"),
		writeData(guestDisk+"/"+mountPoint, "old")); err != nil {
		t.Fatal(err)
	}
	shell("sync -f $DIR")
	w.note(mark{Kind: diskReady})
	p := paths[slices.IndexFunc(paths, func(p path) bool { return p.name == w.Path })]
	if err := p.work(w); err != nil {
		w.note(mark{Kind: workFails, Name: err.Error()})
	}
}

func shell(format string, a ...any) {
	cmd := exec.Command("sh", "-ec", fmt.Sprintf(format, a...))
	cmd.Env = append(os.Environ(), "DISK=/dev/mapper/data", "DIR="+guestDisk)
	if out, err := cmd.CombinedOutput(); err != nil {
		panic(fmt.Sprintf("%q: %v\n%s", cmd.Args, err, out))
	}
}

// table returns the device mapper's table of the job's region, with a fault or without.
func (w *worker) table(fault string) string {
	if fault == "" {
		return fmt.Sprintf("0 %d linear /dev/vdb %d", diskSize/512, w.Offset/512)
	}
	return fmt.Sprintf("0 %d flakey /dev/vdb %d 0 1 1 %s", diskSize/512, w.Offset/512, fault)
}

func (w *worker) note(m mark) {
	w.mu.Lock()
	defer w.mu.Unlock()
	text := must(json.Marshal(m))
	padded := w.buffer[:(len(text)+511)&^511]
	clear(padded[copy(padded, text):])
	must(w.raw.WriteAt(padded, 0))
}

// beginStep marks the beginning of a step, and switches the fault on or off.
func (w *worker) beginStep(name string) {
	const load = `dmsetup load data --table "%s"; dmsetup resume --noudevsync --noflush --nolockfs data`
	if w.Fault != "" && w.steps == w.From {
		shell(load, w.table(w.Fault))
		w.note(mark{Kind: faultBegins})
	} else if w.Fault != "" && w.steps == w.Until {
		shell(load, w.table(""))
	}
	w.steps++
	w.note(mark{Kind: stepBegins, Name: name})
}

// steward runs the real program with a configuration.
func (w *worker) steward(config string, args ...string) error {
	const file = "/run/steward.yaml"
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		return err
	}
	cmd := exec.CommandContext(w.ctx, stewardProgram, args...)
	cmd.Env = append(os.Environ(), "STEWARD_CONFIG="+file, "AWS_ACCESS_KEY_ID="+w.Site.Access,
		"AWS_SECRET_ACCESS_KEY="+w.Site.Secret)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// markedStore marks every object that S3 has accepted, so that the host knows the store of each cut.
type markedStore struct {
	store.Store
	w    *worker
	down atomic.Bool
}

func (w *worker) openMarked() (*repo.Repo, *markedStore) {
	st := &markedStore{Store: w.Site.openStore(w.ctx, w.Store), w: w}
	return must(repotest.TrustingAnybody(repo.Open(w.ctx, st, cluster))), st
}

func (s *markedStore) Put(ctx context.Context, key string, src store.Source, o store.PutOptions) (
	store.Info, error,
) {
	if s.down.Load() {
		return store.Info{}, errors.New("the store is down")
	}
	data, err := io.ReadAll(src.Reader)
	if err != nil {
		return store.Info{}, err
	}
	src.Reader = bytes.NewReader(data)
	info, err := s.Store.Put(ctx, key, src, o)
	if err == nil && !isLease(key) {
		s.w.note(mark{Kind: objectStored, Name: key, Data: data})
	}
	return info, err
}

// isLease reports whether an object is a lease. A recovery finds none, and so need not wait for its expiry.
func isLease(key string) bool {
	return strings.HasSuffix(key, ".lease.json") || strings.HasSuffix(key, "coordination/recorder.json")
}
