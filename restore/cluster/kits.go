package cluster

import "etcd-steward/backup/repo/object"

// The actions with which empty machines get their node kits. They come before all others.
const (
	Announce   = "announce"
	ShareKits  = "share-kits"
	InstallKit = "install-kit"
)

// Kit names the node kit that a party restores if its machine is empty.
type Kit struct {
	Host string            `json:"host"`
	ID   object.SnapshotID `json:"id"`
}

// addKitSteps lets the other machines restore their kits without the identity.
func (d *draft) addKitSteps(all []string) {
	if len(d.basis.Kits) == 0 {
		return
	}
	d.add(all, 0, Announce, "publish a one-time recipient", "") // the first step sets the first party
	d.add(all[:1], 0, ShareKits, "give the other masters the keys of their node kits", Announce)
	d.add(all, 0, InstallKit, "if the machine is empty, restore its node kit", ShareKits)
}
