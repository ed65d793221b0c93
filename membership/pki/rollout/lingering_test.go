package rollout

import (
	"net/netip"
	"testing"
	"time"

	"etcd-steward/internal/hint"
	"etcd-steward/membership/pki/clients"
)

// TestAdviceForLingering: only a client that is connected, or that keeps coming back, needs a person.
func TestAdviceForLingering(t *testing.T) {
	began, at := time.Now(), netip.MustParseAddrPort
	switched := clients.Client{Addr: at("192.0.2.1:1"), Process: "stewardd", Since: began.Add(-time.Minute)}
	unnamed := clients.Client{Addr: at("192.0.2.2:1")}
	open := clients.Client{Addr: at("192.0.2.3:1"), Open: true}
	job := clients.Client{Addr: at("192.0.2.4:1"), Since: began.Add(time.Second)}
	const advice = "; switch them, or repeat this command with --ignore-client "
	for want, left := range map[string][]clients.Client{
		"all have left; checking that none returns":        {switched, unnamed},
		"192.0.2.3 (1 connection)" + advice + "192.0.2.3":  {switched, open},
		"192.0.2.4 (seen recently)" + advice + "192.0.2.4": {switched, job},
	} {
		got := explainLingering(left, began, hint.Plain("switch them"))
		if got == nil || got.Error() != want {
			t.Errorf("got %v, want %s", got, want)
		}
	}
}
