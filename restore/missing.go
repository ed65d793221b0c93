package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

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
