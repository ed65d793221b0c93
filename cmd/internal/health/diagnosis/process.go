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

	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/internal/wait"
)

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
func (s Start) saturation() *recovery.Cause {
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
			cause := causeOf(openFiles)
			cause.ID = recovery.Saturated
			cause.Text = fmt.Sprintf("etcd accepts no more clients: it has %d open files of %d, and %d connections wait",
				len(files), limit, waiting)
			return cause
		}
	}
	return nil
}
