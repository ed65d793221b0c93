package checkup

import (
	"etcd-steward/backup/trust"
	"etcd-steward/membership/health"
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
	if !signs || p.Ring.Revoked(own.Key) { // a revoked key's backups do not count here either
		return nil
	}
	return &health.UntrustedKey{
		Host: own.Host, Key: own.Key.String(),
		Roster: p.RosterKey != trust.Key{}, List: len(k.Config.Trust.Operators) > 0,
	}
}
