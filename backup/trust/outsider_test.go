package trust

import (
	"testing"
	"time"
)

func TestIsOutsider(t *testing.T) {
	own, other := Pin{Host: "own", Key: Key{1}}, Pin{Host: "other", Key: Key{2}}
	for name, tc := range map[string]struct {
		pin  func(*Policy)
		want bool
	}{
		"nothing is pinned": {func(*Policy) {}, false},
		"pinned":            {func(p *Policy) { p.Ring.Add(own, Host) }, false},
		"on the roster":     {func(p *Policy) { p.RosterKey = Key{3}; p.Ring.AddRoster(own) }, false},
		"not on the roster": {func(p *Policy) { p.RosterKey = Key{3}; p.Ring.AddRoster(other) }, true},
		"only a verifier":   {func(p *Policy) { p.Ring.Add(other, Host); p.Ring.Add(own, Verifier) }, true},
		"only for this run": {func(p *Policy) { p.Ring.Add(other, Host); p.Ring.AddMore(own) }, true},
		"revoked":           {func(p *Policy) { p.Ring.Add(own, Host); p.Ring.Revoke(own.Key, time.Now()) }, true},
	} {
		p := &Policy{Ring: &Ring{}}
		p.Ring.AddOwn(own)
		tc.pin(p)
		if got := p.IsOutsider(); got != tc.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
