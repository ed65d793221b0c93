package examiner

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"

	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/probe"
)

// Limits of the search for earlier data: the entries of one directory, and the databases that are read.
const (
	maxEntries   = 1000
	maxDatabases = 16
)

// Earlier looks for this member's data of an earlier history, in the usual places and beside the data
// directory. founding is that of the cluster in the data directory, if there is one.
func Earlier(ctx context.Context, m *host.Machine, e *host.Workload, founding Founding) (d Doubt) {
	dataDir, err := e.DataDir()
	if err != nil {
		return d
	}
	for _, member := range memberDirectories(m, dataDir) {
		other := readFounding(m.Path(member), m.Path(path.Join(member, "wal")))
		// A later cluster is the accident that a person has just repaired.
		isCopy := other.Request == founding.Request && other.Request != 0
		if isCopy || !founding.At.IsZero() && other.At.After(founding.At) {
			continue
		}
		// A person names a data directory rather than its subdirectory.
		name := strings.TrimSuffix(member, "/member")
		r := Directory(ctx, Request{Dir: m.Path(name)})
		r.Dir = name
		if mayHaveKeys(r.Disk) && !isOfAnother(r.Disk, e) {
			d.Earlier = append(d.Earlier, EarlierData{Result: r, member: member})
		}
	}
	slices.SortStableFunc(d.Earlier, func(a, b EarlierData) int {
		return cmp.Compare(b.Revision, a.Revision)
	})
	d.Cause = describeEarlier(d.Earlier, dataDir)
	return d
}

// EarlierData is a directory that [Earlier] has found.
type EarlierData struct {
	Result
	// member is the path of the directory that etcd calls "member".
	member string
}

// describeEarlier returns nil for an empty list. Only a person knows which directory is right, so the text
// names all of them.
func describeEarlier(all []EarlierData, dataDir string) *recovery.Cause {
	if len(all) == 0 {
		return nil
	}
	c := &recovery.Cause{Kind: recovery.OfEarlierData}
	var texts []string
	for _, d := range all {
		text := fmt.Sprintf("%s has this member's earlier data, at revision %d", d.Dir, d.Revision)
		if d.State != probe.DataSound {
			text = fmt.Sprintf("%s has earlier data, which is %s", d.Dir, d.State)
		}
		texts, c.Remedy = append(texts, text), append(c.Remedy, d.wayBack(dataDir).String())
	}
	c.Text = strings.Join(texts, "; ")
	return c
}

func (d EarlierData) wayBack(dataDir string) hint.Text {
	own := path.Join(dataDir, "member")
	switch {
	case d.State != probe.DataSound:
		return hint.F("to save what it has: {steward restore survivor --from %s}", d.Dir)
	case len(d.Voters) < 2:
		return hint.F("to get that data back: {steward recover --from-file %s}", d.Dir)
	}
	// Another member's directory may go further, which a restore from this one would not see.
	swap := hint.F("{mv %s %s}", d.member, own)
	if disk.Exists(own) {
		swap = hint.Join("; ", hint.MoveAside(own), swap)
	}
	return hint.F("to get that data back, stop etcd on all masters, and put each one's directory back, here with: "+
		"%s; then on each: {steward recover}", swap)
}

// mayHaveKeys includes damaged data, which is the commonest reason to move a directory away.
func mayHaveKeys(d recovery.Disk) bool {
	return d.State != probe.DataEmpty && d.State != probe.DataInUse && d.Revision != 1
}

// isOfAnother reports whether a disk is known to be that of another etcd of the machine.
func isOfAnother(d recovery.Disk, e *host.Workload) bool {
	own, isListed := entryOf(d, d.Voters)
	return isListed && own.Name != e.Member() && !isOf(d, e)
}

// memberDirectories returns those with a database, except the running one and those that steward has set
// aside. It finds etcd.bak beside etcd, etcd.bak/default beside etcd/default, and member.old beside member.
func memberDirectories(m *host.Machine, dataDir string) (all []string) {
	dataDir = path.Clean(dataDir)
	var seen []os.FileInfo
	add := func(dir string) {
		info, err := os.Stat(m.Path(path.Join(dir, "snap", "db")))
		isSame := func(other os.FileInfo) bool { return os.SameFile(info, other) }
		if err == nil && len(seen) <= maxDatabases && !slices.ContainsFunc(seen, isSame) {
			seen, all = append(seen, info), append(all, dir)
		}
	}
	add(path.Join(dataDir, "member"))
	all = nil
	parent := path.Dir(dataDir)
	places := slices.Concat(usualDirectories, subdirectories(m, dataDir), subdirectories(m, parent))
	for _, dir := range subdirectories(m, path.Dir(parent)) {
		if strings.Contains(path.Base(dir), path.Base(parent)) {
			places = append(places, dir, path.Join(dir, path.Base(dataDir)))
		}
	}
	for _, dir := range places {
		add(path.Join(dir, "member"))
		add(dir)
	}
	return all
}

// subdirectories returns nothing for a directory that cannot be read. It leaves links out: they can lead to a
// share that hangs.
func subdirectories(m *host.Machine, dir string) (all []string) {
	entries, _ := os.ReadDir(m.Path(dir))
	for _, entry := range entries[:min(len(entries), maxEntries)] {
		if entry.IsDir() && !disk.IsNamedBySteward(entry.Name()) {
			all = append(all, path.Join(dir, entry.Name()))
		}
	}
	return all
}
