package diagnosis

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/doctor"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
)

const (
	// Present is how old a line of etcd may be to count. etcd repeats a complaint whose cause lasts.
	Present = 2 * time.Minute
	// restartsWithin is the time in which two restarts count. The kubelet's pause grows to five minutes.
	restartsWithin = 6 * time.Minute
	// startsWithin is how long the kubelet takes to start a pod after a change, and servesWithin how long
	// etcd takes to refuse its settings or its port.
	startsWithin = 20 * time.Second
	servesWithin = 10 * time.Second
)

// Faults returns what an etcd's recent output and its restarts show. isStalled says that it runs, and serves
// no request.
func (s Start) Faults(ctx context.Context, c *control.Control, isStalled bool) (all []host.Cause) {
	if isStalled && s.hangsInSync(ctx) {
		hang := s.slowDisk("a write to etcd's disk has been hanging for over a second")
		hang.Holds = true
		all = append(all, *hang)
	}
	if full := s.saturation(); full != nil {
		all = append(all, *full)
	}
	if !s.Down {
		all = append(all, s.complaints(s.since(ctx, time.Now().Add(-Present)).Complaints(ctx))...)
	}
	restarts := s.unitRestarts(ctx)
	if s.etcd.Kind == host.StaticPod {
		restarts = s.podRestarts(ctx, c)
	}
	if restarts != nil {
		all = append(all, *restarts)
	}
	return all
}

// complaints completes the table's words with what is known of this machine.
func (s Start) complaints(all []host.Cause) []host.Cause {
	for i, c := range all {
		if c.ID == host.SlowDisk {
			all[i] = *s.slowDisk(c.Text)
			all[i].Output, all[i].Seen = c.Output, c.Seen
		}
		s.nameDataDir(&all[i])
	}
	return all
}

func (s Start) slowDisk(text string) *host.Cause {
	cause := causeOf(host.SlowDisk)
	cause.Text = text
	cause.Remedy = []hint.Text{
		hint.Plain("stop whatever else writes to the disk of DATA_DIR, or give etcd a disk of its own, an SSD"),
		hint.F("for errors of that disk: {dmesg -T}"),
	}
	s.nameDataDir(cause)
	return cause
}

// Complaints returns the problems of an etcd that runs, the worst first.
func (o Output) Complaints(ctx context.Context) (all []host.Cause) {
	for _, f := range o.problems(ctx) {
		cause := o.explain(f)
		switch f.ID {
		case doctor.UnknownID:
			continue
		case host.SlowDisk:
			if f.Lines < 2 { // every disk has a slow moment
				continue
			}
			cause.Text = fmt.Sprintf("the disk is slow: %d writes to etcd's log took over a second within two minutes", f.Lines)
		case host.Plaintext:
			i := slices.IndexFunc(o, plaintextPeer.MatchString)
			if i < 0 { // a port scanner or a mistyped client
				continue
			}
			cause.Output = Quote(o[i])
		case host.LeaderChanges, host.PeerSilent:
		default:
			if f.Severity < doctor.Serious {
				continue
			}
		}
		all = append(all, *cause)
	}
	return all
}

var plaintextPeer = regexp.MustCompile(`(rafthttp/|peer endpoint).*(TLS handshake|HTTP response to HTTPS)`)

var systemdEvent = regexp.MustCompile(`^\S+ \S+ systemd\[1\]: (?:\S+\.service: )?(.*)`)

// unitEnds counts how often an etcd that served has ended, and systemd has started it again. A stop that
// somebody has asked for begins the count anew.
type unitEnds struct {
	count         int
	isStarting    bool
	isOutOfMemory bool
	// isScheduled reports that systemd is restarting the unit, for which it may log a stop too.
	isScheduled bool
	// reason is systemd's line about the last counted end, and pending that about the present one.
	reason, pending string
}

func (u *unitEnds) read(line []byte) {
	m := systemdEvent.FindSubmatch(line)
	if m == nil {
		u.isStarting = u.isStarting && !bytes.Contains(line, []byte("ready to serve client requests"))
		return
	}
	event, wasScheduled := string(m[1]), u.isScheduled
	u.isScheduled = strings.HasPrefix(event, "Scheduled restart job")
	switch {
	case strings.HasPrefix(event, "Stopping "), strings.HasPrefix(event, "Stopped ") && !wasScheduled:
		*u = unitEnds{isStarting: true}
	case strings.HasPrefix(event, "Main process exited"), strings.HasPrefix(event, "Deactivated successfully"),
		strings.Contains(event, "'oom-kill'"):
		u.pending = event
	case u.isScheduled && !u.isStarting:
		u.count++
		u.isStarting, u.reason = true, u.pending
		u.isOutOfMemory = u.isOutOfMemory || strings.Contains(u.pending, "'oom-kill'")
	case strings.HasPrefix(event, "Starting "):
		u.isStarting = true
	}
}

func (s Start) unitRestarts(ctx context.Context) *host.Cause {
	if s.etcd.Kind != host.Unit || time.Since(s.At) > restartsWithin {
		return nil
	}
	var ends unitEnds
	readUnit(ctx, s.machine, s.etcd.Unit, restartsWithin, ends.read)
	if ends.count < 2 && !ends.isOutOfMemory {
		return nil
	}
	cause := s.restarted(ends.isOutOfMemory, term.Clean(ends.reason), s.At)
	if !ends.isOutOfMemory {
		cause.Likely = "a watchdog or another tool ends etcd, or etcd crashes"
		cause.Remedy = []hint.Text{hint.F("read what precedes each end: {journalctl -u %s --since -10m}", s.etcd.Unit)}
	}
	return cause
}

func (s Start) podRestarts(ctx context.Context, c *control.Control) *host.Cause {
	exit := LastContainerExit(ctx, s.machine, s.etcd)
	if exit == nil || !keepsEnding(*exit, Changed(ctx, c, s.etcd), time.Now()) {
		return nil
	}
	cause := s.restarted(exit.IsOutOfMemory(), term.Clean(exit.String()), exit.Finished)
	if !exit.IsOutOfMemory() {
		cause.Likely = "a failing liveness probe, a kubelet and a runtime with different cgroup drivers, or another tool"
		cause.Remedy = []hint.Text{hint.F("see who ends etcd: {journalctl -u %s --since -10m}", KubeletUnit(s.machine))}
	}
	return cause
}

// keepsEnding reports whether a container's end is the second of late, or was for lack of memory. changed is
// when somebody has last asked for a restart.
func keepsEnding(exit ContainerExit, changed, now time.Time) bool {
	const signalled = 128
	isRecent := now.Sub(exit.Finished) < restartsWithin && exit.Finished.After(changed)
	wasRestart := exit.Attempt > 0 && now.Sub(exit.Started) < restartsWithin &&
		exit.Started.After(changed.Add(startsWithin))
	hasServed := exit.Code == 0 || exit.Code > signalled || exit.Finished.Sub(exit.Started) > servesWithin
	return isRecent && (exit.IsOutOfMemory() || (wasRestart && hasServed))
}

func (s Start) restarted(isOutOfMemory bool, reason string, seen time.Time) *host.Cause {
	cause := &host.Cause{Kind: host.OfSurroundings, Text: "etcd has ended at least twice within minutes"}
	if isOutOfMemory {
		cause = s.outOfMemory()
	}
	cause.ID, cause.Output, cause.Seen = host.Restarts, reason, seen
	return cause
}

func (s Start) outOfMemory() *host.Cause {
	cause := causeOf(killed)
	cause.File = s.etcd.File()
	cause.Likely = "the memory limit in this file, or the machine's memory, is too small for the database"
	cause.Remedy = []hint.Text{hint.Plain("raise that limit: etcd needs several times the database's size")}
	return cause
}

// proc returns a path below the directory of etcd's process.
func (s Start) proc(names ...string) string {
	return filepath.Join(append([]string{s.machine.ProcDir(), strconv.Itoa(s.PID)}, names...)...)
}

// hangsInSync reports whether a thread of etcd stays in one sync for over a second. etcd logs a slow write
// only once that has ended. Only root can see system calls.
func (s Start) hangsInSync(ctx context.Context) bool {
	before := s.syncs()
	if len(before) == 0 || wait.Sleep(ctx, time.Second+100*time.Millisecond) != nil {
		return false
	}
	return slices.ContainsFunc(s.syncs(), func(sync string) bool { return slices.Contains(before, sync) })
}

// syncs identifies each sync under way by its thread, and by how often that has run.
func (s Start) syncs() (all []string) {
	threads, _ := filepath.Glob(s.proc("task", "*"))
	for _, thread := range threads {
		call, _ := os.ReadFile(filepath.Join(thread, "syscall"))
		number, _, _ := strings.Cut(string(call), " ")
		if number == strconv.Itoa(unix.SYS_FDATASYNC) || number == strconv.Itoa(unix.SYS_FSYNC) {
			status, _ := os.ReadFile(filepath.Join(thread, "status"))
			_, switches, _ := bytes.Cut(status, []byte("\nvoluntary_ctxt_switches:"))
			all = append(all, thread+string(switches))
		}
	}
	return all
}

// reservedFiles is how many open files etcd keeps for itself. Each client port accepts as many connections
// as the rest of the limit allows.
const reservedFiles = 150

var (
	filesLimit = regexp.MustCompile(`Max open files +(\d+)`)
	// listener matches a listening socket in /proc/net/tcp. Its groups are the port and the connections that
	// wait for it, in hex.
	listener = regexp.MustCompile(`(?m)^ *\d+: \w+:(\w{4}) \S+ 0A \w+:(\w+) `)
)

// saturation returns nil unless clients wait at a port that has all its connections. etcd logs nothing then,
// and still answers on its other addresses.
func (s Start) saturation() *host.Cause {
	limits, _ := os.ReadFile(s.proc("limits")) // only root can read all of these
	files, _ := os.ReadDir(s.proc("fd"))
	m := filesLimit.FindSubmatch(limits)
	if m == nil {
		return nil
	}
	limit, _ := strconv.Atoi(string(m[1]))
	if len(files) == 0 || len(files) < limit-reservedFiles {
		return nil
	}
	v4, _ := os.ReadFile(s.proc("net", "tcp"))
	v6, _ := os.ReadFile(s.proc("net", "tcp6"))
	for _, socket := range listener.FindAllStringSubmatch(string(v4)+string(v6), -1) {
		port, _ := strconv.ParseUint(socket[1], 16, 16)
		waiting, _ := strconv.ParseUint(socket[2], 16, 32)
		isAtPort := func(url string) bool { return strings.HasSuffix(url, fmt.Sprint(":", port)) }
		if waiting > 0 && slices.ContainsFunc(s.etcd.URLs("listen-client-urls"), isAtPort) {
			cause := causeOf(host.OpenFiles)
			cause.ID, cause.Holds = host.Saturated, true
			cause.Text = fmt.Sprintf("etcd accepts no more clients: it has %d open files of %d, and %d connections wait",
				len(files), limit, waiting)
			return cause
		}
	}
	return nil
}
