package trust

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// AllowedSigners is an operator's list of the hosts whose signatures count. Every change is a new list, and
// the highest serial number applies.
type AllowedSigners struct {
	Serial  int             `json:"serial"`
	Issued  time.Time       `json:"issued"`
	Signers []AllowedSigner `json:"signers"`
}

// AllowedSigner is one host's key and what it may sign.
type AllowedSigner struct {
	Host string `json:"host"`
	Key  Key    `json:"key"`
	// Verifier is set if the host may sign verifications, Backups if it may sign backups and the change log.
	Backups  bool      `json:"backups"`
	Verifier bool      `json:"verifier"`
	Added    time.Time `json:"added"`
	// Revoked is the time after which objects that the store receives do not count; zero: the key is good.
	Revoked time.Time `json:"revoked,omitzero"`
}

// maxSigners bounds a list.
const maxSigners = 1000

// Validate returns an error for an invalid list.
func (a *AllowedSigners) Validate() error {
	if a.Serial < 1 || len(a.Signers) > maxSigners {
		return fmt.Errorf("list of allowed signers: serial %d, %d signers", a.Serial, len(a.Signers))
	}
	seen := map[Key]bool{}
	for _, s := range a.Signers {
		if err := ValidateHost(s.Host); err != nil {
			return fmt.Errorf("list of allowed signers: %w", err)
		}
		if seen[s.Key] {
			return fmt.Errorf("list of allowed signers: duplicate key %s", s.Key)
		}
		seen[s.Key] = true
	}
	return nil
}

// ErrRevoked is returned for a key that cannot be allowed again.
var ErrRevoked = errors.New("key was revoked")

// Allow adds a host's key, or roles to a key that is listed. It reports whether that changed anything.
func (a *AllowedSigners) Allow(p Pin, roles Role, now time.Time) (changed bool, err error) {
	i := slices.IndexFunc(a.Signers, func(s AllowedSigner) bool { return s.Key == p.Key })
	if i < 0 {
		a.Signers = append(a.Signers, AllowedSigner{
			Host: p.Host, Key: p.Key,
			Added: now.UTC().Truncate(time.Second),
		})
		i = len(a.Signers) - 1
		changed = true
	}
	s := &a.Signers[i]
	switch {
	case !s.Revoked.IsZero():
		return false, fmt.Errorf("%w: %s on %s", ErrRevoked, p, s.Revoked.Format(time.RFC3339))
	case s.Host != p.Host:
		return false, fmt.Errorf("key %s belongs to host %s in the list of allowed signers", p.Key, s.Host)
	}
	before := *s
	s.Backups = s.Backups || roles&Host != 0
	s.Verifier = s.Verifier || roles&Verifier != 0
	return changed || *s != before, nil
}

// Revoke ends the trust in a key from a time on. It adds a key that is pinned elsewhere, such as in a
// configuration.
func (a *AllowedSigners) Revoke(p Pin, from time.Time) {
	from = from.UTC().Truncate(time.Second)
	for i := range a.Signers {
		if s := &a.Signers[i]; s.Key == p.Key {
			if s.Revoked.IsZero() || from.Before(s.Revoked) {
				s.Revoked = from
			}
			return
		}
	}
	a.Signers = append(a.Signers, AllowedSigner{Host: p.Host, Key: p.Key, Added: from, Revoked: from})
}

// Revokes reports whether the trust in a key has ended by a time.
func (a *AllowedSigners) Revokes(k Key, by time.Time) bool {
	return slices.ContainsFunc(a.Signers,
		func(s AllowedSigner) bool { return s.Key == k && !s.Revoked.IsZero() && !s.Revoked.After(by) })
}

// Apply pins the keys of a list, and revokes its revoked keys, also if they are pinned elsewhere.
func (a *AllowedSigners) Apply(r *Ring) {
	for _, s := range a.Signers {
		var roles Role
		if s.Backups {
			roles |= Host
		}
		if s.Verifier {
			roles |= Verifier
		}
		if roles != 0 {
			r.Add(Pin{Host: s.Host, Key: s.Key}, roles)
		}
		if !s.Revoked.IsZero() {
			r.Revoke(s.Key, s.Revoked)
		}
	}
}
