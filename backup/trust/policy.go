package trust

import (
	"errors"
	"fmt"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// ErrUntrusted is returned for an object that is not used because of who signed it.
var ErrUntrusted = errors.New("not trusted")

// Policy is the key with which a program signs, and the keys that it accepts. A nil Policy signs nothing and
// accepts every signature. A repository hands out data with it only after repo.Repo.TrustingAnybody.
type Policy struct {
	// Signer returns this machine's key, which it creates at the first call if necessary.
	Signer func() (*Signer, error)
	Ring   *Ring
	// AllowUnsigned is the reason for using objects that are not trusted; if empty, they are refused.
	AllowUnsigned string
	// Caretaker uses all backups until keys are pinned: the masters of a cluster verify, copy and prune each
	// other's backups.
	Caretaker bool
	// StateDir remembers the newest list of allowed signers, so that deleting it from the store does not
	// restore an older one. If empty, it is not remembered.
	StateDir string
	// FirstStore is set if the store is a copy of the one with this URL, as its String method returns it. A
	// copy lags, so the list that is remembered for the first store applies to it too.
	FirstStore string
	// RosterKey signs the roster of the masters that `steward setup` has joined; zero without one.
	RosterKey Key
	// RosterCluster names the repository with that roster, if the masters have several. If it is empty, each
	// repository has its own.
	RosterCluster string
	// IgnoreUnverified restores as if the revocations that this machine cannot verify were dismissed.
	IgnoreUnverified bool
}

// OnlyRevoked is the value of AllowUnsigned that accepts what revoked hosts have signed, and nothing else. As
// a reason, it reaches the other hosts of a plan and the record of the restore.
const OnlyRevoked = "chosen despite a revocation"

func (p *Policy) allowsAny() bool { return p.AllowUnsigned != "" && p.AllowUnsigned != OnlyRevoked }

// Accept returns nil if an object may be used, and otherwise ErrUntrusted with exit code Unsafe. The object's
// own host name is only for the hint.
func (p *Policy) Accept(what string, v Verdict, host string) error {
	if p.Uses(v) {
		return nil
	}
	return fail.Refused(&untrusted{what: what, host: host, verdict: v}, overrideHint(v, host))
}

// Uses reports whether an object may be used.
func (p *Policy) Uses(v Verdict) bool {
	switch {
	case p == nil || v.State == Trusted || p.allowsAny():
		return true
	case v.State == Revoked:
		return p.AllowUnsigned == OnlyRevoked
	}
	return p.Caretaker && !p.Ring.Decided()
}

// Obeys reports whether a document can hold back a job or a notification. It is Believes, except that a
// roster counts like pinned keys: ignoring an unknown master costs at most a backup or a message too many.
func (p *Policy) Obeys(v Verdict) bool {
	return p == nil || v.State == Trusted || p.RosterKey == (Key{}) && p.Believes(v)
}

// Believes reports whether a mark counts: a verification, a recorder's progress or the record of a restore.
// Until keys are pinned, every mark counts that is not forged. AllowUnsigned applies only to backups.
func (p *Policy) Believes(v Verdict) bool {
	return p == nil || v.State == Trusted || !p.Ring.Decided() && v.State != Forged && v.State != Revoked
}

// PassOver reports whether an object that is not trusted is ignored. Otherwise it may come from a good host
// that is not pinned yet, and the user must decide.
func (p *Policy) PassOver(v Verdict) bool {
	return p != nil && (v.State == Forged || v.State == Revoked || p.Ring.Decided())
}

// PassOverError is PassOver for the object that Accept refused with err.
func (p *Policy) PassOverError(err error) bool {
	v, ok := VerdictOf(err)
	return ok && p.PassOver(v)
}

// Decides reports whether an object with this verdict can end a timeline or begin one.
func (p *Policy) Decides(v Verdict) bool { return v.State == Trusted || !p.PassOver(v) }

// Decided reports whether keys are pinned, so that only their signatures count.
func (p *Policy) Decided() bool { return p != nil && p.Ring.Decided() }

// Override returns the reason that was given for using objects that are not trusted; "" if none was.
func (p *Policy) Override() string {
	if p == nil {
		return ""
	}
	return p.AllowUnsigned
}

// Pins returns the keys whose signatures count.
func (p *Policy) Pins() []Pinned {
	if p == nil {
		return nil
	}
	return p.Ring.Pins()
}

// IgnoredElsewhere returns this machine's key if its verifications and drills count only here.
func (p *Policy) IgnoredElsewhere() (Key, bool) {
	if p == nil {
		return Key{}, false
	}
	s, err := p.Signer()
	if err != nil {
		return Key{}, false
	}
	return s.Key(), !p.Ring.verifiesElsewhere(s.Key())
}

// IsOutsider reports whether other machines with the same pins or roster ignore the records of this one,
// which trusts its own key (Ring.AddOwn) in any case. It creates no key: a new one would be unknown to them.
func (p *Policy) IsOutsider() bool {
	return p != nil && (p.Decided() || p.RosterKey != Key{}) && !p.Ring.sharesOwn()
}

// overrideHint returns the command that pins the key, if there is one, and the override.
func overrideHint(v Verdict, host string) hint.Text {
	override := `to use it anyway: --allow-unsigned "REASON"`
	if v.State == Unsigned {
		return hint.F("if a release without signatures wrote it: {steward backup trust adopt}; %s", override)
	}
	if v.State != Unknown || v.Host != "" {
		return hint.Plain(override)
	}
	if ValidateHost(host) != nil {
		host = "HOST"
	}
	return hint.F("compare the key with what `{steward config show}` prints on %s, then: --trust %q; %s",
		host, Pin{Host: host, Key: v.Key}, override).Elsewhere()
}

type untrusted struct {
	what    string
	host    string
	verdict Verdict
}

func (u *untrusted) Error() string {
	switch v := u.verdict; {
	case v.State == Unsigned:
		return u.what + " is not signed"
	case v.State == Unread:
		return u.what + " cannot be checked for a signature"
	case v.State == Unknown && v.Host != "":
		return fmt.Sprintf("%s is signed by %s, which is not trusted with it", u.what, v.Host)
	case v.State == Unknown:
		return fmt.Sprintf("%s is signed by an unknown key, %s", u.what, v.Key)
	case v.State == Revoked:
		return fmt.Sprintf("%s is signed by %s after its key was revoked", u.what, v.Host)
	}
	return u.what + " has a forged signature"
}

func (u *untrusted) Unwrap() error { return ErrUntrusted }

// ClaimedHost returns the host that a refused object names as its maker; "" if it names no valid one.
func ClaimedHost(err error) string {
	if u, ok := errors.AsType[*untrusted](err); ok && ValidateHost(u.host) == nil {
		return u.host
	}
	return ""
}

// VerdictOf returns the verdict for which an object was refused.
func VerdictOf(err error) (Verdict, bool) {
	if u, ok := errors.AsType[*untrusted](err); ok {
		return u.verdict, true
	}
	return Verdict{}, false
}
