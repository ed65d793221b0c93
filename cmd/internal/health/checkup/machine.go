package checkup

import (
	"slices"

	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/setup"
)

// untrustedKey returns this machine's key if it signs backups that other machines with the same configuration
// would not restore. A machine trusts its own key, so nothing else shows that here.
func (k *Checkup) untrustedKey(r reader) *health.UntrustedKey {
	p := r.repo.Trust()
	if !p.IsOutsider() {
		return nil
	}
	line, _ := k.Config.PublicKey()
	own, err := trust.ParsePin(line)
	if err != nil {
		return nil // this user has no key to sign with
	}
	scheduled := r.Memory.Store != "" && !k.Cluster.Schedules().Snapshot.IsNever()
	signs := scheduled || r.Newest != nil && r.Newest.Signed.Key == own.Key
	if !signs {
		return nil
	}
	return &health.UntrustedKey{
		Host: own.Host, Key: own.Key.String(),
		Roster: p.RosterKey != trust.Key{}, List: len(k.Config.Trust.Operators) > 0,
		Revoked: p.CheckOwnKey(),
	}
}

// addTrust adds the revocations, and the identity that setup has left on this master.
func (k *Checkup) addTrust(b *health.Backup, p *trust.Policy) {
	for _, u := range p.Unverified() {
		b.Unverified = append(b.Unverified, u.String())
	}
	pins := p.Pins()
	for _, pin := range pins {
		isLeft := func(o trust.Pinned) bool { return o.Host == pin.Host && o.Revoked.IsZero() }
		if !slices.ContainsFunc(pins, isLeft) {
			b.Revoked = append(b.Revoked, pin.Host)
		}
	}
	if k.StateDir == "" || k.Config.Trust.RosterKey == "" || k.masterName() == "" {
		return
	}
	for _, f := range setup.IdentitiesLeft(k.StateDir) {
		if !b.Rehearsal.IdentityOnMaster || f.Path != k.Config.Encryption.IdentityFile {
			b.Rehearsal.IdentityLeft, b.Rehearsal.IdentityWritten = f.Path, f.Written
		}
	}
}
