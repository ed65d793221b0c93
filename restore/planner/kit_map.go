package planner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/membership/pki"
	"etcd-steward/restore/install"
)

// resolveMap takes the old addresses from the newest backup that has the map's members. It tries each
// timeline, as the cluster may have moved already.
func resolveMap(ctx context.Context, r *repo.Repo, m *install.AddressMap) error {
	inv, err := timeline.InventoryOfBackups(ctx, r)
	if err != nil {
		return err
	}
	backups, first := inv.PerTimeline(ctx)
	if errors.Is(first, timeline.ErrNoBackup) {
		return fail.Hint(fmt.Errorf("--map needs the old addresses: %w", first), hint.F("{steward backup list}"))
	}
	for _, b := range backups {
		members, _ := timeline.MembersAt(ctx, r, b, object.RevisionMax, time.Time{}) // or else the snapshot's
		err := m.Resolve(members)
		if err != nil && m.Resolve(b.Source.Members) == nil { // a map for an earlier point
			err = nil
		}
		if err == nil {
			return nil
		}
		first = cmp.Or(first, err)
	}
	return first
}

// StoredMembers returns the cluster's members as the store has last seen them; nil if it cannot tell.
func StoredMembers(ctx context.Context, r *repo.Repo) []object.ClusterMember {
	inv, err := timeline.InventoryOfBackups(ctx, r)
	if err != nil {
		return nil
	}
	newest, err := inv.Default(ctx)
	if err != nil || newest.Problem != nil {
		return nil
	}
	members, _ := timeline.MembersAt(ctx, r, newest.Manifest, object.RevisionMax, time.Time{})
	return members
}

// chooseHost returns the host whose kit is restored. With a map it is that of the member which moves to this
// machine.
func (k *RestoredKit) chooseHost(ctx context.Context, n *Node) (string, error) {
	if k.Map == nil {
		return cmp.Or(n.Kit.Host, n.Hostname), nil
	}
	err := resolveMap(ctx, k.repo, k.Map)
	if n.Kit.OthersStay {
		k.Map.LeftOut = nil
		if from, refusal := k.resolveRemoved(ctx, n, err); from != "" {
			return from, refusal
		}
		entry := k.Map.Members[0]
		if entry.Old == entry.New && fail.ExitCode(err) == fail.Usage { // no backup has that member
			return "", fail.Mark(err, ErrNoKit)
		}
	}
	if err != nil || n.Kit.Host != "" {
		return n.Kit.Host, err
	}
	i := slices.IndexFunc(k.Map.Members,
		func(m install.MappedMember) bool { return address.IsHere("//" + net.JoinHostPort(m.IP, "0")) })
	if i < 0 {
		return "", fail.Refused(errors.New("no member in the map has an address of this machine"),
			hint.F("run it on the new machines, or pass --host NAME --to DIR to steward restore kit"))
	}
	member := k.Map.Members[i].Old
	return hostOfMember(ctx, kit.StoreOf(k.repo.Documents()), k.identities, member, ownedBy(k.Map, member))
}

// resolveRemoved takes the old address from the kit of a host whose member was removed, since the backups may
// no longer have that member. unresolved is the error of resolveMap. It returns "" if no kit applies.
func (k *RestoredKit) resolveRemoved(ctx context.Context, n *Node, unresolved error) (string, error) {
	entry := k.Map.Members[0]
	from := cmp.Or(n.Kit.Host, entry.Old)
	_, content, err := readKit(ctx, kit.StoreOf(k.repo.Documents()), from, "", k.identities)
	if err != nil {
		return "", nil //nolint:nilerr // another host's kit may have the member; loadKit reports this one's error
	}
	if entry.Old == entry.New && from == n.Hostname && checkKitAddress(content) == nil { // nothing has moved
		k.Map = nil
		return from, nil
	}
	if unresolved == nil {
		return "", nil
	}
	isListed := slices.ContainsFunc(StoredMembers(ctx, k.repo), func(m object.ClusterMember) bool {
		return address.In(content.Peers, cmp.Or(m.PeerURLs...))
	})
	if isListed {
		return from, fail.Refused(fmt.Errorf("the member of %s is still in the cluster", from),
			"name the master that was removed")
	}
	return from, k.Map.Resolve([]object.ClusterMember{{Name: entry.Old, PeerURLs: content.Peers}})
}

// ErrNoKit says that no host's kit has a member.
var ErrNoKit = errors.New("no node kit of a pinned host has its address")

// ownedBy returns a function that reports whether a kit has an old member of a map.
func ownedBy(m *install.AddressMap, member string) func(*kit.Kit) bool {
	return func(k *kit.Kit) bool {
		found, _ := m.MemberAt(k.Peers)
		return found.Old == member
	}
}

// hostOfMember returns the host that is named like a member, or else the only one whose kit has the member.
// Hosts that are not pinned are ignored: whoever can write to the store can invent them.
func hostOfMember(ctx context.Context, all kit.Store, ids []age.Identity, member string,
	has func(*kit.Kit) bool,
) (string, error) {
	hosts, err := all.Hosts(ctx)
	named := slices.Contains(hosts, member)
	if err != nil || named && all.Trusts(member) {
		return member, err
	}
	var claiming []string // any host can claim a member, so one of several is not chosen
	for _, host := range hosts {
		if !all.Trusts(host) {
			continue
		}
		_, content, unread := readKit(ctx, all, host, "", ids)
		if unread != nil {
			err = cmp.Or(err, unread)
		} else if has(content) {
			claiming = append(claiming, host)
		}
	}
	if named && len(claiming) == 0 {
		return member, nil // its kit is refused, with the key to pin
	}
	if err == nil && len(claiming) == 0 {
		err = ErrNoKit
	}
	if err != nil || len(claiming) != 1 {
		return "", fail.New(fail.Usage, fmt.Errorf("cannot determine the host of member %s: %w", member,
			cmp.Or(err, fmt.Errorf("%d kits of pinned hosts have its address", len(claiming)))),
			hint.F(`pin it with --trust "HOST KEY", or pass --host NAME to steward restore kit; hosts with kits: %s`,
				hosts))
	}
	return claiming[0], nil
}

// adaptKit gives a kit the names and addresses of the map, and valid certificates.
func (k *RestoredKit) adaptKit(n *Node, content *kit.Kit) (err error) {
	o := kit.RenewOptions{Now: time.Now()}
	if o.PEM, err = n.readIssuers(k.identities); err != nil {
		return err
	}
	if k.Map != nil {
		m := install.TargetMachine{Map: k.Map, OldHost: content.Host, NewHost: n.Hostname}
		if !n.Kit.ToMachine() { // it is for another machine
			member, _ := k.Map.MemberAt(content.Peers)
			m.NewHost = cmp.Or(member.New, content.Host)
		}
		k.Rewritten, err = m.Rewrite(content)
		_, isUnmapped := errors.AsType[*install.UnmappedHostsError](err)
		if err != nil && (!isUnmapped || !n.Kit.OthersStay) {
			return err
		}
		o.Rename = m.Rename
	}
	k.Renewals, k.Problems, err = content.RenewAndCheck(o)
	return err
}

// readIssuers returns the content of the files in --ca-key and --signed.
func (n *Node) readIssuers(ids []age.Identity) (all []byte, err error) {
	for i, file := range slices.Concat(n.Kit.CAKeys, n.Kit.Signed) {
		isKey, flag := i < len(n.Kit.CAKeys), "--signed"
		if isKey {
			flag = "--ca-key"
		}
		text, err := pki.ReadKeyPEM(pki.KeyOptions{
			Key: file, Identities: func() ([]age.Identity, error) { return ids, nil },
		})
		switch {
		case err != nil:
			return nil, n.Usage("%s: %v", flag, err)
		case isKey && len(kit.PublicKeys(text)) == 0:
			return nil, n.Usage("--ca-key: %s has no unencrypted key in PEM", file)
		case !isKey && len(kit.Certificates(text)) == 0:
			return nil, n.Usage("--signed: %s has no certificate in PEM", file)
		}
		all = append(append(all, text...), '\n')
	}
	return all, nil
}
