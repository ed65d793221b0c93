package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// withDefaults fills in what the options leave open from the configuration of this machine's etcd. The note
// says where it came from; it is "" if nothing was missing.
func (o Options) withDefaults() (Options, string) {
	e := o.Etcd
	if e != nil && o.WALDir == "" && (o.DataDir == "" || filepath.Clean(o.DataDir) == e.DataDir) {
		o.WALDir = e.WALDir // etcd would not find a log anywhere else, and start as a new member
	}
	if e == nil || o.DataDir != "" && o.Name != "" && len(o.InitialAdvertisePeerURLs) > 0 {
		return o, ""
	}
	if o.DataDir == "" {
		o.DataDir = e.DataDir
	}
	if o.Name == "" {
		o.Name = e.Name
	}
	if len(o.InitialAdvertisePeerURLs) == 0 {
		o.InitialAdvertisePeerURLs = e.PeerURLs
	}
	return o, "name, directories and peer URLs are those of " + e.Label
}

// withMembers chooses the members of the new cluster if the options do not name them: those that the
// backed-up cluster had, or else those in the configuration of this machine's etcd. It refuses a list without
// this member. The note says where the members came from.
func (o Options) withMembers(m *object.Manifest) (Options, string, error) {
	self := initialMember(o.Name, o.InitialAdvertisePeerURLs)
	var moved []object.ClusterMember
	if m != nil && o.Move != nil {
		var err error
		if moved, err = o.Move(m.Source.Members); err != nil {
			return o, "", err
		}
	}
	switch {
	case o.InitialCluster != "":
		return o, "", nil
	case o.Single:
		o.InitialCluster = self
		return o, "", nil
	case moved != nil:
		o.InitialCluster = membersOf(moved)
		return o, "the members are those of the map", nil
	}
	if m != nil {
		if list := membersOf(m.Source.Members); hasMember(list, o.Name, o.InitialAdvertisePeerURLs) {
			o.InitialCluster = list
			return o, "the members are those of the backed-up cluster", nil
		}
	}
	if o.Etcd != nil && hasMember(o.Etcd.InitialCluster, o.Name, o.InitialAdvertisePeerURLs) {
		o.InitialCluster = o.Etcd.InitialCluster
		return o, "the members are those in the configuration of " + o.Etcd.Label, nil
	}
	return o, "", fail.New(fail.Usage,
		fmt.Errorf("the members of the new cluster are unknown: the backup does not list %s", self),
		"--single for a cluster of this member alone; or name all: --initial-cluster "+self+",NAME=URL")
}

// withPointMembers returns the manifest of a point's snapshot with the members of the point; nil for a file.
func withPointMembers(l *point.Located) *object.Manifest {
	if l == nil {
		return nil
	}
	m := *l.Snapshot
	m.Source.Members = l.Members()
	return &m
}

func initialMember(name string, urls []string) string {
	pairs := make([]string, len(urls))
	for i, u := range urls {
		pairs[i] = name + "=" + u
	}
	return strings.Join(pairs, ",")
}

// membersOf returns members as an initial cluster; "" if one of them is incomplete.
func membersOf(members []object.ClusterMember) string {
	all := make([]string, 0, len(members))
	for _, member := range members {
		if member.Name == "" || len(member.PeerURLs) == 0 {
			return ""
		}
		all = append(all, initialMember(member.Name, member.PeerURLs))
	}
	return strings.Join(all, ",")
}

// hasMember reports whether an initial cluster has a member of that name at one of the URLs.
func hasMember(list, name string, urls []string) bool {
	return slices.ContainsFunc(strings.Split(list, ","), func(pair string) bool {
		member, url, ok := strings.Cut(pair, "=")
		return ok && strings.TrimSpace(member) == name && address.In(urls, url)
	})
}

// withBackedUpMember takes from the backup what neither the options nor this machine say about the member.
// Its error names everything that is still missing. The note is "" if nothing was taken.
func (o Options) withBackedUpMember(ctx context.Context) (Options, string, error) {
	if o.DataDir != "" && o.Name != "" && len(o.InitialAdvertisePeerURLs) > 0 {
		return o, "", nil
	}
	m := &object.Manifest{} // a file lists no members
	if o.Repo != nil {
		l, err := point.Locate(ctx, o.Repo, o.Point, point.Options{Identities: o.Identities})
		if err != nil && o.InitialCluster != "" { // no backup would supply the member
			return o, "", o.checkComplete(m)
		}
		if err != nil && o.DataDir == "" { // the usage is wrong, whatever the store holds
			advice := hint.Join("; ", hint.F("{steward restore data-dir --help}"), fail.AdviceOf(err))
			return o, "", fail.New(fail.Usage, errors.Join(errors.New("--data-dir is required"), err), advice)
		}
		if err != nil {
			return o, "", err
		}
		l.ReadMembers(ctx)
		m = withPointMembers(l)
	}
	o = o.withMemberOf(m.Source.Members)
	taken := fmt.Sprintf("the name and the peer URL come from the backup, whose member is called %q", o.Name)
	return o, taken, o.checkComplete(m)
}

// withMemberOf completes the name and the peer URLs if exactly one member agrees with the options.
func (o Options) withMemberOf(members []object.ClusterMember) Options {
	if o.InitialCluster != "" || o.Move != nil { // the old addresses may not apply
		return o
	}
	urls := o.InitialAdvertisePeerURLs
	var found []object.ClusterMember
	for _, m := range members {
		if (o.Name == "" || o.Name == m.Name) && (len(urls) == 0 || address.In(m.PeerURLs, urls[0])) {
			found = append(found, m)
		}
	}
	if len(found) == 1 {
		if o.Name = found[0].Name; len(urls) == 0 {
			o.InitialAdvertisePeerURLs = found[0].PeerURLs
		}
	}
	return o
}

// checkComplete returns a fail.Missing if the directory or the member is unknown.
func (o Options) checkComplete(m *object.Manifest) error {
	var missing fail.Missing
	require := func(flag, example string) {
		missing = append(missing, fail.Need{Problem: flag + " is required", Flag: flag, Example: example})
	}
	if o.DataDir == "" {
		require("--data-dir", "")
	}
	list := membersOf(m.Source.Members)
	name, url := o.exampleMember(list)
	if o.Name == "" {
		o.Name = name
		require("--name", name)
	}
	if len(o.InitialAdvertisePeerURLs) == 0 {
		o.InitialAdvertisePeerURLs = strings.Split(url, ",")
		require("--initial-advertise-peer-urls", url)
	}
	if len(missing) == 0 {
		return nil
	}
	missing[0].Problem += ": no single etcd was found on this machine"
	if !o.Single && o.InitialCluster == "" && !hasMember(list, o.Name, o.InitialAdvertisePeerURLs) {
		missing = append(missing,
			fail.Need{Problem: "--single or --initial-cluster is required", Flag: "--single"})
	}
	if m.Object.Encrypted() && len(o.Identities) == 0 {
		missing = append(missing, needIdentity(m))
	}
	advice := "add the missing flags"
	if list != "" && len(m.Source.Members) > 1 {
		advice += " for one member of " + list + ", and --single if it is to run alone"
	}
	return fail.New(fail.Usage, missing, advice)
}

// exampleMember returns the first member of the new cluster that agrees with the options, or else etcd's
// defaults.
func (o Options) exampleMember(backedUp string) (name, urls string) {
	var found []string
	name, given := o.Name, o.InitialAdvertisePeerURLs
	for pair := range strings.SplitSeq(cmp.Or(o.InitialCluster, backedUp), ",") {
		member, url, ok := strings.Cut(pair, "=")
		if ok && (name == "" || name == member) && (len(given) == 0 || address.In(given, url)) {
			name, found = member, append(found, url)
		}
	}
	return cmp.Or(name, "default"), cmp.Or(strings.Join(found, ","), "http://localhost:2380")
}

func needIdentity(m *object.Manifest) fail.Need {
	return fail.Need{Flag: "--identity", Problem: fmt.Sprintf(
		"backup %s is encrypted to %v, and no identity was given", m.ID, m.Object.Recipients)}
}
