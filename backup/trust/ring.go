package trust

import (
	"crypto/ed25519"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// State is the result of checking a signature.
type State string

// The states. Only a Trusted object is used without an override.
const (
	Trusted  State = "trusted"     // signed by a key that is pinned
	Unsigned State = "unsigned"    // written by an older program, or an attacker
	Unknown  State = "unknown key" // valid signature of a key that is not pinned
	Revoked  State = "revoked"     // signed by a pinned key after it was revoked
	Forged   State = "forged"      // signature of other bytes or another name
	Unread   State = "unreadable"  // the store does not return the object, so its signer is unknown
)

// Verdict is the result of checking an object's signature.
type Verdict struct {
	State State `json:"state"`
	// Host is the name pinned to the key, not the one in the object.
	Host string `json:"host,omitempty"`
	Key  Key    `json:"key,omitzero"`
}

// String returns the host of a trusted object, and otherwise the state.
func (v Verdict) String() string {
	switch {
	case v.State == Trusted:
		return v.Host
	case v.Host != "":
		return string(v.State) + " " + v.Host
	}
	return string(v.State)
}

// Role is what a pinned key may sign.
type Role int

// The roles; a key may have several.
const (
	Host     Role = 1 << iota // backups, the change log, and the recorders' marks
	Verifier                  // verifications
	Operator                  // lists of allowed signers
)

// Ring holds the pinned keys. The zero value trusts nobody. It is safe for concurrent use.
type Ring struct {
	mu        sync.RWMutex
	keys      map[Key]Pinned
	ids       map[KeyID]Key
	decided   bool
	shared    map[Key]Role // the roles that Add has pinned: other machines know them too
	verifiers bool         // only verifiers may sign verifications
	roster    []Key
	own       Key // zero until this machine has one

	unverified map[string][]Unverified // by repository
	newer      map[string]error        // by repository
	dismissed  map[string][]string     // likewise
	earlier    map[string]*earlier     // by name
}

// Add pins a key for a role.
func (r *Ring) Add(p Pin, role Role) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.decided = r.decided || role&(Host|Operator) != 0
	r.verifiers = r.verifiers || role&Verifier != 0
	if r.shared == nil {
		r.shared = map[Key]Role{}
	}
	r.shared[p.Key] |= role
	r.add(p, role)
}

// verifiesElsewhere reports whether the verifications of a key count on other machines with the same pins.
func (r *Ring) verifiesElsewhere(k Key) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return !r.decided || r.shared[k]&Verifier != 0 || !r.verifiers && r.shared[k]&Host != 0
}

// IsHostElsewhere reports whether the marks of a key count on other machines with the same pins.
func (r *Ring) IsHostElsewhere(k Key) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return !r.decided || r.shared[k]&Host != 0
}

// AddMore pins a key for backups. Other keys remain undecided: their newer objects are refused, not ignored.
func (r *Ring) AddMore(p Pin) { r.addSilently(p, Host) }

// AddRoster is AddMore for a key of the roster, which other machines know too.
func (r *Ring) AddRoster(p Pin) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !slices.Contains(r.roster, p.Key) {
		r.roster = append(r.roster, p.Key)
	}
	r.add(p, Host)
}

// AddOwn pins this machine's own key. Other keys remain undecided.
func (r *Ring) AddOwn(p Pin) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.own = p.Key
	r.add(p, Host|Verifier)
}

// sharesOwn reports whether pins, a list or the roster name the key of AddOwn as a host's.
func (r *Ring) sharesOwn() bool { return r.IsMaster() && !r.isOwnRevoked() }

// IsOwn reports whether a key is that of AddOwn.
func (r *Ring) IsOwn(k Key) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return k == r.own
}

// AddOwnOperator pins the operator's key on this machine. The lists that it has signed decide about hosts.
func (r *Ring) AddOwnOperator(p Pin) { r.addSilently(p, Operator) }

func (r *Ring) addSilently(p Pin, role Role) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.add(p, role)
}

func (r *Ring) add(p Pin, role Role) {
	if r.keys == nil {
		r.keys, r.ids = map[Key]Pinned{}, map[KeyID]Key{}
	}
	k, known := r.keys[p.Key]
	if !known {
		k.Pin = p
	}
	k.Roles |= role
	r.keys[p.Key], r.ids[p.Key.ID()] = k, p.Key
}

// Revoke ends the trust in a pinned key: objects that the store receives after that time do not count.
func (r *Ring) Revoke(k Key, at time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if p, ok := r.keys[k]; ok && (p.Revoked.IsZero() || at.Before(p.Revoked)) {
		p.Revoked = at
		r.keys[k] = p
	}
}

// Revoked reports whether the trust in a key has ended.
func (r *Ring) Revoked(k Key) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return !r.keys[k].Revoked.IsZero()
}

// Decided reports whether the pinned keys decide whose objects count. Otherwise, newer objects of other hosts
// cannot be ignored: they may be the best backups.
func (r *Ring) Decided() bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.decided
}

// Knows reports whether a key is pinned for a role.
func (r *Ring) Knows(role Role) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return slices.ContainsFunc(slices.Collect(maps.Values(r.keys)),
		func(p Pinned) bool { return p.Roles&role != 0 })
}

// ByID returns the pinned key of an ID.
func (r *Ring) ByID(id KeyID) (Key, bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	k, ok := r.ids[id]
	return k, ok
}

// Pinned is one key of a ring.
type Pinned struct {
	Pin
	Roles   Role
	Revoked time.Time // zero: not revoked
}

// Pins returns all pinned keys, sorted by host.
func (r *Ring) Pins() []Pinned {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return slices.SortedFunc(maps.Values(r.keys),
		func(a, b Pinned) int { return strings.Compare(a.String(), b.String()) })
}

// Judge checks the signature of a text in an object that the store received at the given time. Only a key
// with the role may sign it. Hosts may sign verifications as long as no verifier is pinned.
func (r *Ring) Judge(role Role, text []byte, s Signature, at time.Time) Verdict {
	if !ed25519.Verify(s.Key[:], text, s.Bytes[:]) {
		return Verdict{State: Forged, Key: s.Key}
	}
	r.mu.RLock()
	p, ok := r.keys[s.Key]
	if role == Verifier && !r.verifiers {
		role |= Host
	}
	r.mu.RUnlock()
	switch {
	case !ok:
		return Verdict{State: Unknown, Key: s.Key}
	case p.Roles&role == 0:
		return Verdict{State: Unknown, Key: s.Key, Host: p.Host}
	case !p.Revoked.IsZero() && at.After(p.Revoked) && !r.isEarlier(p, text):
		return Verdict{State: Revoked, Key: s.Key, Host: p.Host}
	}
	return Verdict{State: Trusted, Key: s.Key, Host: p.Host}
}

// HasVerifier reports whether a verifier is pinned, so that the verifications of other hosts do not count.
func (r *Ring) HasVerifier() bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.verifiers
}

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
