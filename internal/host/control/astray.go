package control

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"etcd-steward/internal/host"
)

// databaseFile is etcd's database below its data directory.
const databaseFile = "/member/snap/db"

// Astray returns an error if an etcd that was started is not the intended member: if its process has the
// database of another data directory open, or if the WAL has other IDs. A process that has only begun does
// not contradict.
func (c *Control) Astray(ctx context.Context, e *host.Workload, want host.Identity) error {
	dir, err := e.DataDir()
	if err != nil {
		return err
	}
	if pid, err := c.Running(ctx, e); err == nil && pid > 0 {
		if other := otherDatabase(c.Machine.ProcDir(), pid, dir, c.Machine.Path(dir)); other != "" {
			return fmt.Errorf("%s uses data directory %s instead of %s", e.Label(),
				strings.TrimSuffix(other, databaseFile), dir)
		}
	}
	is, err := c.Machine.Whose(e)
	switch {
	case err != nil:
		return nil //nolint:nilerr // etcd may be writing it right now
	case is.Cluster != want.Cluster:
		return fmt.Errorf("%s is in cluster %x instead of %x", e.Label(), is.Cluster, want.Cluster)
	case is.Member != want.Member:
		return fmt.Errorf("%s is member %x instead of %x", e.Label(), is.Member, want.Member)
	}
	return nil
}

// otherDatabase returns the database that a process has open if it is not that of a data directory, which is
// called named on its machine, and dir here.
func otherDatabase(proc string, pid int, named, dir string) string {
	fds := filepath.Join(proc, strconv.Itoa(pid), "fd")
	names, _ := os.ReadDir(fds)
	for _, name := range names {
		file := filepath.Join(fds, name.Name())
		link, err := os.Readlink(file)
		if err != nil || !strings.HasSuffix(link, databaseFile) || link == named+databaseFile ||
			link == dir+databaseFile {
			continue // etcd may be about to replace it by the leader's
		}
		open, err1 := os.Stat(file)
		meant, err2 := os.Stat(dir + databaseFile)
		if err1 == nil && (errors.Is(err2, os.ErrNotExist) || err2 == nil && !os.SameFile(open, meant)) {
			return link
		}
	}
	return ""
}
