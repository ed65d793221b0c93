package main

import (
	"bytes"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/synthetic"
)

// storeDelay is the distance of a store in the same region.
const storeDelay = 30 * time.Millisecond

// The figures of the two sizes differ only in their targets. A limit of 0 is no target.
func (b *bench) mediumCluster() { b.realSize(synthetic.Medium(), 1.1, 0) }
func (b *bench) largeCluster()  { b.realSize(synthetic.Large(), 0, 300) }

// restoreCosts has one value for each round of one program.
type restoreCosts struct {
	seconds, cpu, anonMB, diskMB, sizeMB, downloads, perSegment []float64
}

// realSize compares `restore data-dir` with that of the previous release, on a generated repository: six
// hours after its newest snapshot, and right after it. With a cpuLimit, it also restores a point just before.
func (b *bench) realSize(o synthetic.Options, cpuLimit, anonLimit float64) {
	o.Nodes, o.History = o.Nodes/b.shrink, (o.History / time.Duration(b.shrink)).Truncate(time.Minute)
	o.SnapshotAge = (6 * time.Hour / time.Duration(b.shrink)).Truncate(time.Minute)
	fmt.Fprintf(os.Stderr, "bench: preparing %v of %d nodes\n", o.History, o.Nodes)
	r, err := synthetic.Cached(b.Context(), o)
	if err != nil {
		b.Fatalf("%v", err)
	}
	s := r.Serve(b, storeDelay)
	now, previous := lab.Path("bin/steward"), lab.Path(previousPrograms+"/steward")
	var ours, theirs, oursEarly, theirsEarly restoreCosts
	early := []string{"--to-revision", fmt.Sprint(int64(r.Newest().Database.Revision) + 100)}
	b.measureRestore(s, now, &restoreCosts{}, early...) // warms the page cache
	b.inTurn(
		func() { b.measureRestore(s, now, &oursEarly, early...) },
		func() { b.measureRestore(s, previous, &theirsEarly, early...) })
	b.inTurn(func() { b.measureRestore(s, now, &ours) }, func() { b.measureRestore(s, previous, &theirs) })

	add := func(what, format string, limit float64, of func([]float64) float64, a, c []float64) {
		b.cell(what, format, limit, of, a)
		b.figures[len(b.figures)-1].detail += "; the previous release: " + list(c)
	}
	source, stored := float64(r.DatabaseSize)/1e6, float64(r.Needed.StoredBytes)/1e6
	b.cell(fmt.Sprintf("the database of %s nodes", number(float64(o.Nodes))), "%.0f MB", 0, median, []float64{source})
	b.cell(fmt.Sprintf("the log of %s hours since its snapshot, as stored", number(o.SnapshotAge.Hours())),
		"%.0f MB", 0, median, []float64{stored})
	add("time of `restore data-dir`", "%.0f s", 0, median, ours.seconds, theirs.seconds)
	add("time right after the snapshot", "%.1f s", 0, median, oursEarly.seconds, theirsEarly.seconds)
	add("restored size against the source's", "%.2f", 1.1, slices.Max,
		divided(ours.sizeMB, source), divided(theirs.sizeMB, source))
	// The segments at both ends may be read again, which stays below the second decimal.
	needed := float64(r.Needed.Segments)
	add("downloads of each needed segment", "%.2f", 1.005, slices.Max,
		divided(ours.downloads, needed), divided(theirs.downloads, needed))
	add("memory", "%.0f MB", anonLimit, slices.Max, ours.anonMB, theirs.anonMB)
	add("peak use of the disk", "%.0f MB", 0, slices.Max, ours.diskMB, theirs.diskMB)
	b.ratio("CPU for the newest point, against the previous release", 0, "now", ours.cpu, "previous", theirs.cpu)
	b.ratio("right after the snapshot, against the previous release", 1.1,
		"now", oursEarly.seconds, "previous", theirsEarly.seconds)
	b.beforeExtraSnapshot(s, o.SnapshotAge, ours)
	if cpuLimit == 0 {
		return
	}
	// Going back in time also has the checks that read what follows the point.
	var oursBack, theirsBack restoreCosts
	back := []string{"--to-time", r.Newest().ID.Time().Add(-time.Minute).UTC().Format(time.RFC3339)}
	b.inTurn(
		func() { b.measureRestore(s, now, &oursBack, back...) },
		func() { b.measureRestore(s, previous, &theirsBack, back...) })
	add("downloads of each segment, for a point just before the newest snapshot", "%.2f", 1.005, slices.Max,
		oursBack.perSegment, theirsBack.perSegment)
	b.ratio("CPU for that point, against the previous release", cpuLimit, "now", oursBack.cpu, "previous",
		theirsBack.cpu)
}

// beforeExtraSnapshot restores the last point before stewardd would have taken an extra snapshot.
func (b *bench) beforeExtraSnapshot(s *synthetic.Server, age time.Duration, without restoreCosts) {
	const smallLog = 256 << 20 // as in cmd/internal/daemon, which cannot be imported from here
	base := s.Newest().Database
	share := float64(max(base.Size, smallLog)) / float64(s.Needed.RawBytes)
	share = min(1, max(share, time.Hour.Seconds()/age.Seconds()))
	at := fmt.Sprint(int64(base.Revision) + int64(share*float64(s.Revision-base.Revision)))
	var c restoreCosts
	b.inTurn(func() { b.measureRestore(s, lab.Path("bin/steward"), &c, "--to-revision", at) })
	b.cell("with extra snapshots: the time between two", "%.0f min", 0, median, []float64{share * age.Minutes()})
	b.cell("with extra snapshots: the longest restore", "%.0f s", 0, median, c.seconds)
	b.cell("with extra snapshots: its peak on the disk", "%.0f MB", 0, slices.Max, c.diskMB)
	b.ratio("that restore against the longest without them", 0, "with", c.seconds, "without", without.seconds)
	b.ratioIn("MB", "its disk against the same", 0, "with", c.diskMB, "without", without.diskMB)
}

func divided(values []float64, by float64) (parts []float64) {
	for _, v := range values {
		parts = append(parts, v/by)
	}
	return parts
}

// measureRestore runs one restore. Without flags, the result must have the source's content.
func (b *bench) measureRestore(s *synthetic.Server, program string, c *restoreCosts, flags ...string) {
	dir := b.TempDir()
	defer b.remove(dir)
	cmd, db := s.Restore(program, dir, flags...)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	s.TakeTraffic()
	syscall.Sync()
	start := time.Now()
	if err := cmd.Start(); err != nil {
		b.Fatalf("%v: %v", cmd, err)
	}
	stop, anon, disk := make(chan struct{}), make(chan float64, 1), make(chan float64, 1)
	go func() { anon <- watchAnon(cmd.Process.Pid, stop) }()
	go func() { disk <- watchDisk(cmd.Process.Pid, dir, stop) }()
	err := cmd.Wait()
	c.seconds = append(c.seconds, time.Since(start).Seconds())
	close(stop)
	file, missing := os.Stat(db)
	if err != nil || missing != nil {
		b.Fatalf("%v: %v, %v: %s", cmd, err, missing, &out)
	}
	c.cpu = append(c.cpu, (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds())
	c.anonMB, c.diskMB = append(c.anonMB, <-anon), append(c.diskMB, <-disk)
	c.sizeMB = append(c.sizeMB, float64(file.Size())/1e6)
	traffic := s.TakeTraffic()
	c.downloads = append(c.downloads, float64(traffic.Downloads))
	c.perSegment = append(c.perSegment, float64(traffic.Downloads)/float64(len(traffic.Segments)))
	if len(flags) > 0 {
		return
	}
	got, err := synthetic.ReadContent(b.Context(), db)
	want, unread := synthetic.ReadContent(b.Context(), s.Database())
	if err != nil || unread != nil || !maps.Equal(got.Keys, want.Keys) ||
		!maps.Equal(got.Leases, want.Leases) {
		b.Fatalf("%v has not restored the source's keys and leases: %v, %v", cmd, err, unread)
	}
}

// watchDisk samples the space of the files below dir until stop, and returns the highest, in MB. It includes
// the open files of a process that have no name.
func watchDisk(pid int, dir string, stop <-chan struct{}) (peak float64) {
	for isLast := false; !isLast; {
		select {
		case <-stop:
			isLast = true
		case <-time.After(50 * time.Millisecond):
		}
		blocks := map[uint64]int64{} // by inode, since a file can be renamed meanwhile
		count := func(path string, isNamed bool) {
			var st syscall.Stat_t
			if syscall.Stat(path, &st) == nil && (isNamed || st.Nlink == 0) {
				blocks[st.Ino] = st.Blocks
			}
		}
		_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
			count(path, true)
			return nil
		})
		open, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
		for _, path := range open {
			count(path, false)
		}
		var sum int64
		for _, n := range blocks {
			sum += n
		}
		peak = max(peak, float64(sum)*512/1e6)
	}
	return peak
}
