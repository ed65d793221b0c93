package examiner

import (
	"context"
	"fmt"
	"slices"

	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/internal/address"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
)

// usualDirectories are where kubeadm, kubespray and the packages of Debian and Red Hat keep the data.
var usualDirectories = []string{"/var/lib/etcd", "/var/lib/etcd/default", "/var/lib/etcd/default.etcd"}

// Misplaced looks for a member's sound data where its settings do not lead. That tells a master which has
// lost its unit, or has a wrong path, from one that has lost its data. The settings must lead to no key, or
// to a doubted cluster; e is nil if the machine has none.
func Misplaced(ctx context.Context, m *host.Machine, e *host.Workload, known recovery.Master,
) *recovery.Cause {
	find := func(cause recovery.Cause, dirs ...string) *recovery.Cause {
		for _, dir := range dirs {
			d := Directory(ctx, Request{Dir: m.Path(dir)}).Disk
			if d.State == probe.DataSound && d.Revision > 1 && isOf(d, e) && isCurrent(d, known) {
				cause.Kind = recovery.OfSettings
				cause.Text = fmt.Sprintf("%s has sound data at revision %d, but %s", dir, d.Revision, cause.Text)
				return &cause
			}
		}
		return nil
	}
	if e == nil {
		cause := recovery.Cause{
			Text:   "no unit or static pod runs etcd",
			Remedy: []string{"put etcd's unit back, or its manifest into " + m.Manifests},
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
		return find(recovery.Cause{
			Text: "etcd's wal-dir has no log", File: e.Settings["wal-dir"].Source,
			Remedy: []string{"remove that setting, or move member/wal there"},
		}, dir)
	}
	cause := recovery.Cause{
		Text: "etcd's data-dir is the empty " + dir, File: e.Settings["data-dir"].Source,
		Remedy: []string{"correct that setting and restart etcd, or move the data there"},
	}
	if known.Disk.Revision > 1 {
		cause.Text = "etcd's data-dir is " + dir + ", where a cluster has begun anew"
	}
	if e.Value("data-dir") == "" {
		cause.File, cause.Remedy = e.File(), []string{"put etcd's settings back, and restart etcd"}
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
func Unreachable(e *host.Workload, d recovery.Disk, voters []recovery.Member) *recovery.Cause {
	urls := slices.Concat(e.URLs("listen-peer-urls"), e.URLs("initial-advertise-peer-urls"))
	own, isListed := entryOf(d, voters)
	isOutside := func(url string) bool { return !address.IsLoopback(url) }
	if len(voters) < 2 || !isListed || !isOutside(own.PeerURL) || slices.ContainsFunc(urls, isOutside) {
		return nil
	}
	return &recovery.Cause{
		Kind: recovery.OfSettings, File: e.File(), Remedy: []string{"put etcd's settings back, and restart etcd"},
		Text: "etcd listens only on localhost, but the other members expect it at " + own.PeerURL,
	}
}
