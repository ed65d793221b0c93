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

	"etcd-steward/cmd/internal/incident"
	"etcd-steward/cmd/steward/internal/command"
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
func Find(c *command.Call) (*Running, error) {
	dirs, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
	var found []*Running
	var names []string
	for _, dir := range dirs {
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
func inspect(c *command.Call, dir string) *Running {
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
	args, environ := readWords(filepath.Join(dir, "cmdline")), readWords(filepath.Join(dir, "environ"))
	r := &Running{isEtcd: slices.Contains(environ, mark)}
	end := slices.Index(args, "--")
	isWaiting := end > 2 && filepath.Base(args[0]) == "steward" && args[1] == "member" && args[2] == "start"
	if isWaiting {
		args = args[end+1:]
	}
	if len(args) == 0 || (!isWaiting && !r.isEtcd) {
		return nil
	}
	workDir, _ := os.Readlink(filepath.Join(dir, "cwd")) // it matters only for relative paths
	e, err := readEtcd(args, environ, workDir)
	if err != nil {
		return nil
	}
	r.pid, _ = strconv.Atoi(filepath.Base(dir)) // the pattern begins with a digit
	r.member = &member{Call: c, options: new(options), etcd: e}
	return r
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

// Look returns what this member knows. It changes nothing.
func (r *Running) Look(ctx context.Context) (_ incident.Pod, err error) {
	m := r.member
	m.disk = incident.Disk{State: incident.InUse, Dir: m.etcd.dir}
	if !r.isEtcd {
		m.disk, err = m.etcd.readDisk(ctx)
	}
	if err != nil {
		return incident.Pod{}, err
	}
	p := m.lookTwice(ctx, true)
	p.Running = r.isEtcd
	for _, side := range p.Sides {
		isOwn := func(listed incident.Member) bool { return m.etcd.isOwn(listed.PeerURL) }
		i := slices.IndexFunc(side.Members, isOwn)
		if i < 0 || !r.isEtcd {
			continue
		}
		own := side.Members[i]
		p.Self.ID = own.ID
		p.Disk = incident.Disk{
			State: incident.InUse, Dir: m.etcd.dir, Cluster: side.Cluster, Member: own.ID,
			Voters: side.Voters, Revision: side.Revision, Reach: side.Revision, Index: own.Committed,
		}
	}
	return p, ctx.Err()
}

// IsBusy reports whether the member has yet to do what was requested before.
func (r *Running) IsBusy() bool { return r.member.etcd.readRequest() != nil }

// Name returns that of the member.
func (r *Running) Name() string { return r.member.etcd.name }

// Request has the next start take a step. It stops an etcd that runs, so that its container starts again.
func (r *Running) Request(a incident.Action, w incident.Wishes) error {
	agreed := request{At: time.Now().UTC(), Action: a, Gone: w.Gone, Wiped: w.Wiped, Use: w.Use}
	err := r.member.etcd.writeRequest(agreed)
	if err != nil || !r.isEtcd {
		return err
	}
	return syscall.Kill(r.pid, syscall.SIGTERM)
}
