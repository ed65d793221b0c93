package planner

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"

	"filippo.io/age"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/term"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/install"
)

// offerKits adds the kits of the members that may be on new machines to the plan. If this machine is new,
// all others may be.
func (r *Restoration) offerKits(ctx context.Context) error {
	r.basis.Map = r.siteMap
	isNew := install.CheckNoData(r.site.Machine) == nil
	maybeNew := slices.DeleteFunc(slices.Clone(r.basis.Members[1:]), func(m cluster.Member) bool {
		return !isNew && (!r.ExpectsNewMachines || r.present.answersAt(m.PeerURLs))
	})
	if len(r.ids) == 0 || r.AllowUnsigned || (!isNew && len(maybeNew) == 0) {
		return nil
	}
	all := kit.StoreOf(r.site.Repo.Documents())
	if hosts, err := all.Hosts(ctx); err != nil || len(hosts) == 0 {
		return err
	}
	r.basis.Kits = map[string]cluster.Kit{}
	for _, m := range maybeNew {
		if err := r.offerKit(ctx, all, m); err != nil {
			r.warn("if %s is empty, it needs steward restore kit first: %.300v", m.Name, err)
			if advice := fail.AdviceOf(hintKitTrust(err)); !advice.IsZero() {
				r.warn("hint for %s: %.300s", m.Name, advice)
			}
		}
	}
	return ctx.Err()
}

func (r *Restoration) offerKit(ctx context.Context, all kit.Store, m cluster.Member) error {
	name := m.Name
	owns := func(k *kit.Kit) bool { return address.In(k.Peers, m.PeerURLs[0]) }
	if r.siteMap != nil {
		name = r.siteMap.OldName(name)
		owns = ownedBy(r.siteMap, name)
	}
	from, err := hostOfMember(ctx, all, r.ids, name, owns)
	if err != nil {
		return err
	}
	id, err := r.matchingVersion(ctx, all, from)
	if err != nil {
		return err
	}
	found, content, err := readKit(ctx, all, from, id, []age.Identity{r.keys})
	if err == nil && !owns(content) {
		err = fmt.Errorf("node kit %s of %s is for another address", id, from)
	}
	if err == nil && r.siteMap != nil {
		_, err = install.TargetMachine{Map: r.siteMap}.Rewrite(content)
	}
	if err != nil {
		return err
	}
	image := olderImage(content, cmp.Or(r.basis.ServerVersion, r.basis.EtcdVersion))
	if image != "" {
		r.warn("if %s is empty, the restore will stop there before it changes any data: its node kit runs %.200s, "+
			"which is older than the data. Then change the image in etcd's manifest, and repeat the command",
			m.Name, image)
	}
	r.basis.Kits[r.basis.Party(m)] = cluster.Kit{Host: found.Host, ID: found.ID}
	r.secondaryObjects = append(r.secondaryObjects, r.site.Repo.Cluster()+"/"+found.Object.Key)
	return nil
}

// etcdImage matches etcd's image in a manifest. Its second group is the minor version.
var etcdImage = regexp.MustCompile(`(?m)^[\s-]*image:\s*["']?(\S*etcd:v?3\.(\d+)\.[^\s"']+)`)

// olderImage returns the image of a kit's etcd if that cannot run data that is made for a version; else "".
func olderImage(k *kit.Kit, madeFor string) string {
	var want int
	_, _ = fmt.Sscanf(madeFor, "3.%d", &want) // no image is older than an unknown version
	for _, e := range k.Entries {
		found := etcdImage.FindSubmatch(e.Data)
		if found == nil || host.PodInManifest(e.Data) == "" {
			continue
		}
		have, err := strconv.Atoi(string(found[2]))
		if err == nil && have < want {
			return string(found[1])
		}
	}
	return ""
}

// matchingVersion returns a host's newest kit that has this machine's encryption configuration: API servers
// must read each other's Secrets. It prefers one with the same CA.
// The keys of the kits that it opens are not shared.
func (r *Restoration) matchingVersion(ctx context.Context, all kit.Store, from string) (object.SnapshotID,
	error,
) {
	newest, content, err := readKit(ctx, all, from, "", r.ids)
	if err != nil {
		return "", err
	}
	own := keysOfMachine(r.site.Machine)
	var encryptsAlike object.SnapshotID // the newest
	fits := func(id object.SnapshotID, k *kit.Kit) bool {
		if !k.EncryptsLike(r.site.Machine) {
			return false
		}
		encryptsAlike = cmp.Or(encryptsAlike, id)
		return !own.differsFrom(keysOfKit(k))
	}
	if fits(newest.ID, content) {
		return newest.ID, nil
	}
	versions, err := all.History(ctx, from)
	if err != nil {
		return "", err
	}
	for _, k := range versions {
		if k.ID >= newest.ID || k.Signed.State != trust.Trusted {
			continue
		}
		if _, content, err = readKit(ctx, all, from, k.ID, r.ids); err != nil {
			term.Warn(r.Note, "%v", err)
		} else if fits(k.ID, content) {
			return k.ID, nil
		}
	}
	if encryptsAlike != "" {
		return encryptsAlike, nil // this master may be the one with other keys, which compareKeys says
	}
	return "", fail.Hint(
		fmt.Errorf("no node kit of %s has the encryption configuration of %s", from, r.Hostname),
		"afterwards, copy the file in the API server's --encryption-provider-config there")
}
