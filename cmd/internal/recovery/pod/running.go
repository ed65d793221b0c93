package pod

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fact"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/input"
)

// A Running is the process of `steward member start` in this container, or the etcd that it has become.
type Running struct {
	member *member
	pid    int
	isEtcd bool
}

// Find returns nil if this container has no such process. --etcd chooses among several.
func Find(c *session.Session) (*Running, error) {
	var found []*Running
	var names []string
	for _, dir := range processDirs() {
		r := inspect(c, dir)
		if r != nil && (c.EtcdName() == "" || c.EtcdName() == r.member.etcd.name) {
			found = append(found, r)
			names = append(names, r.member.etcd.name)
		}
	}
	switch len(found) {
	case 0:
		return nil, nil
	case 1:
		return found[0], nil
	}
	return nil, fail.New(fail.Usage, fmt.Errorf("several members run here: %s", strings.Join(names, ", ")),
		"name one with --etcd NAME")
}

// inspect returns nil for any other process. Its settings name files, so it must be of this very user.
func inspect(c *session.Session, dir string) *Running {
	info, err := os.Stat(dir)
	if err != nil || int(info.Sys().(*syscall.Stat_t).Uid) != os.Geteuid() { //nolint:forcetypeassert // on Unix
		return nil
	}
	for _, kind := range []string{"ns/mnt", "ns/net"} {
		its, _ := os.Readlink(filepath.Join(dir, kind))
		ours, err := os.Readlink(filepath.Join("/proc/self", kind))
		if err != nil || its != ours {
			return nil
		}
	}
	p := readProcess(dir)
	args := p.args
	r := &Running{isEtcd: slices.Contains(p.environ, mark)}
	end := slices.Index(args, "--")
	isWaiting := end > 2 && filepath.Base(args[0]) == "steward" && args[1] == "member" && args[2] == "start"
	if isWaiting {
		args = args[end+1:]
	}
	if len(args) == 0 || (!isWaiting && !r.isEtcd) || slices.Contains(p.environ, firstBackupMark) {
		return nil
	}
	e, err := readEtcd(args, p.environ, p.workDir)
	if err != nil {
		return nil
	}
	_ = e.findProgram() // without it, only etcd's version is unknown
	for _, pair := range p.environ {
		wrapper, isWrapped := strings.CutPrefix(pair, wrapperMark)
		if isWrapped {
			e.route, e.wrapper = untried, wrapper
		}
	}
	r.pid = pidOf(dir)
	r.member = &member{Session: c, etcd: e}
	return r
}

// Look returns what this member knows. It changes nothing.
func (r *Running) Look(ctx context.Context) (_ recovery.Pod, err error) {
	m := r.member
	m.disk = recovery.Disk{State: recovery.InUse, Dir: m.etcd.dir}
	m.memory = m.etcd.readMemory(m.disk)
	if !r.isEtcd {
		err = m.readDisk(ctx)
	}
	if err != nil {
		return recovery.Pod{}, err
	}
	p := m.lookTwice(ctx, true).Pod
	p.Running = r.isEtcd
	for _, side := range p.Sides {
		isOwn := func(listed recovery.Member) bool { return m.etcd.isOwn(listed.PeerURL) }
		i := slices.IndexFunc(side.Members, isOwn)
		if i < 0 || !r.isEtcd {
			continue
		}
		own := side.Members[i]
		p.Self.ID = own.ID
		p.Disk = recovery.Disk{
			State: recovery.InUse, Dir: m.etcd.dir, Cluster: side.Cluster, Member: own.ID,
			Voters: side.Voters, Revision: side.Revision, Reach: side.Revision, Index: own.Committed,
			SurplusStatus: fact.Found(false),
		}
	}
	return p, ctx.Err()
}

// IsBusy reports whether the member has yet to do what was requested before.
func (r *Running) IsBusy() bool { return r.member.etcd.readRequest() != nil }

// RestoredTo returns when this member's data was restored to a point; zero unless that was within the hour.
func (r *Running) RestoredTo(point string) time.Time {
	done := r.member.etcd.readMemory(recovery.Disk{}).Restored
	revision := func(text string) string { // the time that follows it moves as the store learns more
		before, _, _ := strings.Cut(text, ",")
		return before
	}
	if !r.isEtcd || point == "" || revision(done.Point) != revision(point) || time.Since(done.At) > time.Hour {
		return time.Time{}
	}
	return done.At
}

// Session returns the member's configuration.
func (r *Running) Session() (*session.Session, error) { return r.member.session() }

// Name returns that of the member.
func (r *Running) Name() string { return r.member.etcd.name }

// Request has the next start take a step. It stops an etcd that runs, so that its container starts again.
func (r *Running) Request(a recovery.Action, w recovery.Wishes) error {
	err := r.member.etcd.writeRequest(request{
		At: time.Now().UTC(), Action: a, Gone: w.Gone, Wiped: w.Wiped, Use: w.Use,
		point: requestedPoint{Text: w.Point, Flags: w.PointFlags},
	})
	if err != nil || !r.isEtcd {
		return err
	}
	return syscall.Kill(r.pid, syscall.SIGTERM)
}

// A process is a command line with its surroundings.
type process struct {
	program       string
	args, environ []string
	workDir       string
}

func processDirs() []string {
	dirs, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
	return dirs
}

func pidOf(dir string) int {
	pid, _ := strconv.Atoi(filepath.Base(dir)) // the pattern begins with a digit
	return pid
}

// readProcess leaves out what cannot be read, and the program.
func readProcess(dir string) process {
	workDir, _ := os.Readlink(filepath.Join(dir, "cwd")) // it matters only for relative paths
	return process{
		args: readWords(filepath.Join(dir, "cmdline")), environ: readWords(filepath.Join(dir, "environ")), workDir: workDir,
	}
}

func readWords(file string) []string {
	f, err := os.Open(file)
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }() // it was only read
	text, err := input.ReadAll(f, input.MaxFile)
	if err != nil || len(text) == 0 {
		return nil
	}
	return strings.Split(strings.TrimSuffix(string(text), "\x00"), "\x00")
}
