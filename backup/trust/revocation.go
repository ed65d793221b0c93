package trust

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// Unverified is a revocation in the store that this machine cannot verify. It may be a colleague's or an
// intruder's, so it changes no verdict. A restore asks a person about it.
type Unverified struct {
	// List is the key of its document.
	List string `json:"list"`
	// Pin and Since are zero if the list cannot be read.
	Pin   Pin       `json:"pin,omitzero"`
	Since time.Time `json:"since,omitzero"`
}

// IsUnread reports whether it is unknown what the list revokes.
func (u Unverified) IsUnread() bool { return u.Since.IsZero() }

// Covers reports whether the revocation may exclude what a key has signed, and the store received at a time.
func (u Unverified) Covers(k Key, stored time.Time) bool {
	return u.IsUnread() || k == u.Pin.Key && stored.After(u.Since)
}

// IsPartOf reports whether it says nothing that another one does not.
func (u Unverified) IsPartOf(o Unverified) bool {
	return o == u || !o.IsUnread() && !u.IsUnread() && o.Pin.Key == u.Pin.Key && !o.Since.After(u.Since)
}

func (u Unverified) String() string {
	if u.IsUnread() {
		return u.List + " cannot be read, and may revoke any host"
	}
	return fmt.Sprintf("%s revokes %s since %s, which cannot be verified here", u.List, u.Pin.Host,
		u.Since.UTC().Format(time.RFC3339))
}

// Confirmation returns the command that makes a verified revocation of it.
func (u Unverified) Confirmation() hint.Text {
	return hint.F("{steward backup trust revoke %s %s --since %s}", u.Pin.Host, u.Pin.Key,
		u.Since.UTC().Format(time.RFC3339))
}

// SetUnverified replaces the unverified revocations of one repository, and the keys of its dismissed lists.
// Copies share a ring.
func (r *Ring) SetUnverified(repository string, all []Unverified, dismissed ...string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.unverified == nil {
		r.unverified, r.dismissed = map[string][]Unverified{}, map[string][]string{}
	}
	r.unverified[repository], r.dismissed[repository] = all, dismissed
}

// IsDismissed reports whether a person has rejected the list with a key. It is then no damage either.
func (p *Policy) IsDismissed(key string) bool {
	if p == nil {
		return false
	}
	p.Ring.mu.RLock()
	defer p.Ring.mu.RUnlock()
	return slices.ContainsFunc(slices.Collect(maps.Values(p.Ring.dismissed)),
		func(keys []string) bool { return slices.Contains(keys, key) })
}

// Unverified returns the revocations that a person has yet to decide about: those that are not dismissed,
// and go further than the verified ones.
func (p *Policy) Unverified() (all []Unverified) {
	if p == nil || p.IgnoreUnverified || p.allowsAny() {
		return nil
	}
	r := p.Ring
	r.mu.RLock()
	defer r.mu.RUnlock()
	for _, repository := range slices.Sorted(maps.Keys(r.unverified)) {
		for _, u := range r.unverified[repository] {
			pinned, isPinned := r.keys[u.Pin.Key]
			if isPinned {
				u.Pin = pinned.Pin // the list may call the key anything
			}
			goesFurther := pinned.Revoked.IsZero() || u.Since.Before(pinned.Revoked)
			if goesFurther && !slices.ContainsFunc(all, u.IsPartOf) {
				all = append(all, u)
			}
		}
	}
	return all
}

// WithUnverified returns a policy that also applies the unverified revocations.
func (p *Policy) WithUnverified() *Policy {
	strict, r := *p, p.Ring
	r.mu.RLock()
	strict.Ring = &Ring{
		keys: maps.Clone(r.keys), ids: maps.Clone(r.ids), shared: maps.Clone(r.shared), roster: r.roster,
		earlier: maps.Clone(r.earlier), decided: r.decided, verifiers: r.verifiers, own: r.own,
	}
	r.mu.RUnlock()
	for _, u := range p.Unverified() {
		strict.Ring.Revoke(u.Pin.Key, u.Since)
	}
	return &strict
}

// WithRevoked returns a policy that also uses revoked objects, to find out what a revocation excludes.
func (p *Policy) WithRevoked() *Policy {
	lenient := *p
	lenient.AllowUnsigned = OnlyRevoked
	return &lenient
}

// A Digest identifies a signed text.
type Digest [16]byte

// DigestOf returns the first half of the text's SHA-256.
func DigestOf(text []byte) Digest {
	sum := sha256.Sum256(text)
	return Digest(sum[:len(Digest{})])
}

// earlier are texts that a key had signed, and the store had received, until a time.
type earlier struct {
	key     Key
	until   time.Time
	digests func() map[Digest]bool
	isRead  atomic.Bool
}

// AddEarlier lets the texts of a named set count if their key is revoked at until, or later, whenever the
// store has received them: a copy gives every object a new time. read is called when the first such object is
// met. If it returns nil, none counts before the set is added again.
func (r *Ring) AddEarlier(name string, k Key, until time.Time, read func() map[Digest]bool) {
	e := &earlier{key: k, until: until}
	e.digests = sync.OnceValue(func() map[Digest]bool {
		set := read()
		e.isRead.Store(set != nil)
		return set
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.earlier == nil {
		r.earlier = map[string]*earlier{}
	}
	if old := r.earlier[name]; old == nil || !old.isRead.Load() {
		r.earlier[name] = e
	}
}

func (r *Ring) isEarlier(p Pinned, text []byte) bool {
	r.mu.RLock()
	sets := slices.Collect(maps.Values(r.earlier))
	r.mu.RUnlock()
	return slices.ContainsFunc(sets, func(e *earlier) bool {
		return e.key == p.Key && !e.until.After(p.Revoked) && e.digests()[DigestOf(text)]
	})
}

// CheckOwnKey refuses if this machine's key is revoked: nobody would restore what it stores.
func (p *Policy) CheckOwnKey() error {
	if p == nil || !p.Ring.isOwnRevoked() {
		return nil
	}
	return fail.Refused(errors.New("this machine's signing key is revoked"),
		hint.F("once this master is clean, rename the file that trust.key_file names; then: {steward setup --join}"))
}

func (r *Ring) isOwnRevoked() bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return !r.keys[r.own].Revoked.IsZero()
}

// IsMaster reports whether pins, a list or the roster name this machine's key as a host's.
func (r *Ring) IsMaster() bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.shared[r.own]&Host != 0 || slices.Contains(r.roster, r.own)
}

// Operators returns the operators' keys that are pinned for all machines, which AddOwnOperator's is not.
func (r *Ring) Operators() (all []Key) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	for k, roles := range r.shared {
		if roles&Operator != 0 {
			all = append(all, k)
		}
	}
	return all
}

// HasAuthority reports whether there is a join code or an operator that all machines know.
func (p *Policy) HasAuthority() bool { return p.RosterKey != Key{} || len(p.Ring.Operators()) > 0 }

// SetNewer notes the refusal of a repository's list of a newer version; nil if it has none.
func (r *Ring) SetNewer(repository string, refusal error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.newer == nil {
		r.newer = map[string]error{}
	}
	r.newer[repository] = refusal
}

// Newer returns the refusal of a list of a newer version, or nil. That list may allow or revoke any key, so
// nothing is restored or removed by the others. A person who overrides all signatures needs no list.
func (p *Policy) Newer() (refusal error) {
	if p == nil || p.allowsAny() {
		return nil
	}
	p.Ring.mu.RLock()
	defer p.Ring.mu.RUnlock()
	for _, repository := range slices.Sorted(maps.Keys(p.Ring.newer)) {
		refusal = cmp.Or(refusal, p.Ring.newer[repository])
	}
	return refusal
}
