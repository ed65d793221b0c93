package restore

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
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
