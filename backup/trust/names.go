package trust

import "slices"

// HasHost reports whether a host's key is pinned under a name. The key that only this machine trusts claims
// no name: a pod on the host's network has the same one.
func (r *Ring) HasHost(name string) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	for k, p := range r.keys {
		private := k == r.own && r.shared[k]&Host == 0 && !slices.Contains(r.roster, k)
		if p.Host == name && p.Roles&Host != 0 && !private {
			return true
		}
	}
	return false
}
