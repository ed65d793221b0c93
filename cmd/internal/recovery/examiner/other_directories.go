package examiner

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"

	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/internal/address"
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
// directory. founding is that of the cluster in the data directory, if there is one. h can be nil.
func Earlier(ctx context.Context, m *host.Machine, e *host.Workload, founding Founding, h *timeline.History,
) (d Doubt) {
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
		// The store has what a rehearsal has made since, and shows a break if the cluster lacks that.
		isRehearsal := h.RestoredAt(r.Cluster).After(founding.At) && !founding.At.IsZero()
		if mayHaveKeys(r.Disk) && !isOfAnother(r.Disk, e) && !isRehearsal {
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
func describeEarlier(all []EarlierData, dataDir string) *host.Cause {
	if len(all) == 0 {
		return nil
	}
	c := &host.Cause{Kind: host.OfEarlierData, Holds: true}
	var texts []string
	for _, d := range all {
		text := fmt.Sprintf("%s has this member's earlier data, at revision %d", d.Dir, d.Revision)
		if d.State != probe.DataSound {
			text = fmt.Sprintf("%s has earlier data, which is %s", d.Dir, d.State)
		}
		texts, c.Remedy = append(texts, text), append(c.Remedy, d.wayBack(dataDir))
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

// usualDirectories are where kubeadm, kubespray and the packages of Debian and Red Hat keep the data.
var usualDirectories = []string{"/var/lib/etcd", "/var/lib/etcd/default", "/var/lib/etcd/default.etcd"}

// Misplaced looks for a member's sound data where its settings do not lead. That tells a master which has
// lost its unit, or has a wrong path, from one that has lost its data. The settings must lead to no key, or
// to a doubted cluster; e is nil if the machine has none.
func Misplaced(ctx context.Context, m *host.Machine, e *host.Workload, known recovery.Master,
) *host.Cause {
	find := func(cause host.Cause, dirs ...string) *host.Cause {
		for _, dir := range dirs {
			d := Directory(ctx, Request{Dir: m.Path(dir)}).Disk
			if d.State == probe.DataSound && d.Revision > 1 && isOf(d, e) && isCurrent(d, known) {
				cause.Kind, cause.Holds = host.OfSettings, true
				cause.Text = fmt.Sprintf("%s has sound data at revision %d, but %s", dir, d.Revision, cause.Text)
				return &cause
			}
		}
		return nil
	}
	if e == nil {
		cause := host.Cause{
			Text:   "no unit or static pod runs etcd",
			Remedy: []hint.Text{hint.F("put etcd's unit back, or its manifest into %s", m.Manifests)},
		}
		for _, p := range m.Problems {
			cause.File, cause.Likely = p.Path, p.Err.Error()
		}
		return find(cause, usualDirectories...)
	}
	dir, err := e.DataDir()
	switch {
	case err != nil:
		return nil
	case e.Value("wal-dir") != "" && known.Disk.State != recovery.InUse:
		return find(host.Cause{
			Text: "etcd's wal-dir has no log", File: e.Settings["wal-dir"].Source,
			Remedy: []hint.Text{hint.Plain("remove that setting, or move member/wal there")},
		}, dir)
	}
	cause := host.Cause{
		Text: "etcd's data-dir is the empty " + dir, File: e.Settings["data-dir"].Source,
		Remedy: []hint.Text{hint.Plain("correct that setting and restart etcd, or move the data there")},
	}
	if known.Disk.Revision > 1 {
		cause.Text = "etcd's data-dir is " + dir + ", where a cluster has begun anew"
	}
	if e.Value("data-dir") == "" {
		cause.File, cause.Remedy = e.File(), hint.List("put etcd's settings back, and restart etcd")
	}
	others := slices.DeleteFunc(slices.Clone(usualDirectories), func(d string) bool { return d == dir })
	return find(cause, others...)
}

// isOf reports whether a disk is that of an etcd's member. Without settings, any member of this machine is.
func isOf(d recovery.Disk, e *host.Workload) bool {
	const setting = "initial-advertise-peer-urls"
	if e == nil {
		return true
	}
	own, isListed := entryOf(d, d.Voters)
	if e.Settings[setting].Value == "" && e.Value("data-dir") == "" {
		return isListed && address.CheckHere(own.PeerURL) == nil
	}
	return isListed && slices.Contains(e.URLs(setting), own.PeerURL)
}

// entryOf returns the member of a disk as a list has it, and whether the list has it.
func entryOf(d recovery.Disk, list []recovery.Member) (recovery.Member, bool) {
	i := slices.IndexFunc(list, func(m recovery.Member) bool { return m.ID == d.Member })
	if i < 0 || d.Member == "" {
		return recovery.Member{}, false
	}
	return list[i], true
}

// isCurrent reports whether a disk is of use: a quorum with keys lists its member, or else the store has no
// later write.
func isCurrent(d recovery.Disk, known recovery.Master) bool {
	i := slices.IndexFunc(known.Sides, func(s recovery.Side) bool { return s.Quorum && s.Revision > 1 })
	if i >= 0 {
		_, isListed := entryOf(d, known.Sides[i].Voters)
		return isListed && d.Cluster == known.Sides[i].Cluster
	}
	return probe.DiskAgainstStore(d.Reach, known.Store.Revision, probe.ContentNotCompared) != probe.DiskBehind
}

// Unreachable returns nil unless an etcd listens only on loopback, while its data says that other members
// reach it at another address. That is how etcd starts without its settings.
func Unreachable(e *host.Workload, d recovery.Disk, voters []recovery.Member) *host.Cause {
	urls := slices.Concat(e.URLs("listen-peer-urls"), e.URLs("initial-advertise-peer-urls"))
	own, isListed := entryOf(d, voters)
	isOutside := func(url string) bool { return !address.IsLoopback(url) }
	if len(voters) < 2 || !isListed || !isOutside(own.PeerURL) || slices.ContainsFunc(urls, isOutside) {
		return nil
	}
	return &host.Cause{
		Kind: host.OfSettings, File: e.File(), Remedy: []hint.Text{hint.Plain("put etcd's settings back, and restart etcd")},
		Text: "etcd listens only on localhost, but the other members expect it at " + own.PeerURL, Holds: true,
	}
}
