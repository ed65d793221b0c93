package local

import (
	"context"
	"encoding/json"
	"errors"
	"net/url"
	"time"

	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/internal/address"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/restore/install"
)

// A newAddress is the content of addressMark: Kubernetes' only master is changing its address.
type newAddress struct {
	Member  string    `json:"member"`
	Old     string    `json:"old"`
	PeerURL string    `json:"peer_url"`
	Began   time.Time `json:"began"`
	// Updated reports that `member update` has ended.
	Updated bool `json:"updated,omitempty"`
}

// newAddress returns nil without the mark, and if the machine has lost that address again.
func (m marks) newAddress() *newAddress {
	var a newAddress
	text, _ := m.read(addressMark)
	if json.Unmarshal([]byte(text), &a) != nil || !address.IsHere(a.PeerURL) {
		return nil
	}
	return &a
}

func (m marks) noteAddress(a *newAddress) error {
	return errors.Join(m.noteChange(byOther), atomicfile.WriteState(m.dir, addressMark, a))
}

func (a *newAddress) siteMap() *install.AddressMap {
	u, _ := url.Parse(a.PeerURL) // address.IsHere has parsed it
	return &install.AddressMap{
		Members: []install.MappedMember{{Old: a.Member, New: a.Member, IP: u.Hostname()}},
		Hosts:   map[string]string{a.Old: u.Hostname()},
	}
}

// findNewAddress continues a change that was interrupted after the settings were written. They alone would
// suggest that the cluster must be restored to its new address.
func (l *look) findNewAddress() {
	a, f := marksOf(l.Session).newAddress(), &l.facts
	if a == nil {
		return
	}
	f.Unfinished.Verify = true
	if !a.Updated && f.NewPeerURL == "" {
		f.NewPeerURL = a.PeerURL
	}
}

func (j *job) readdress(ctx context.Context) error {
	s, _, e, err := j.ownEtcd()
	if err != nil {
		return err
	}
	m, marks := s.Machine(), marksOf(j.Base)
	gone, a := install.FindNewAddress(m, e), marks.newAddress()
	switch {
	case gone != nil && len(m.Part("kube-apiserver")) > 0:
		a = &newAddress{Member: j.Member.Name, Old: gone.Old, PeerURL: j.Member.PeerURL, Began: time.Now()}
		err = marks.noteAddress(a)
	case a != nil: // the settings have the address, and etcd is yet to start
		err = j.start(ctx)
	default:
		return j.take(ctx, j.call())
	}
	if err != nil {
		return err
	}
	return j.updateMember(ctx, a)
}

func (j *job) updateMember(ctx context.Context, a *newAddress) error {
	j.Action, j.Member.Name, j.Member.PeerURL = recovery.Readdress, a.Member, a.PeerURL
	err := j.take(ctx, j.call())
	if err != nil {
		return err
	}
	a.Updated = true
	return marksOf(j.Base).noteAddress(a)
}

// restart also does what an interruption has left of a change of address.
func (j *job) restart(ctx context.Context) error {
	if by, _ := marksOf(j.Base).read(changedMark); by == byCard {
		return nil
	}
	err := j.restartKubelet(ctx)
	a := marksOf(j.Base).newAddress()
	if err != nil || a == nil {
		return err
	}
	err = install.RestartStaleControlPlane(ctx, j.Base.Machine(), j.Base.Note)
	if err != nil || a.Updated {
		return err
	}
	return j.updateMember(ctx, a)
}
