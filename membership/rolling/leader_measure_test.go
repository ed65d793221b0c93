package rolling

import (
	"errors"
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
)

var (
	rounds = flag.Int("rounds", 24, "how often TestMeasureMove repeats each operation")
	rate   = flag.Int("rate", 200, "writes per second of each client in TestMeasureMove")
)

// TestMeasureMove counts the moves of the leader in which a write fails.
func TestMeasureMove(t *testing.T) {
	lab.Soak(t)
	for _, version := range []string{"3.5", "3.6", "3.7"} {
		for _, c := range []struct {
			name, serves string
			operation    func(*rig)
		}{
			{"move", "plaintext", (*rig).moveLeader},
			{"move-unprotected", "plaintext", (*rig).moveLeader},
			{"tls-no-gateway", "tls", (*rig).restartFollower},
			{"single", "tls", func(r *rig) { r.restart(0); time.Sleep(3 * time.Second) }}, // as plans do
			{"plaintext", "plaintext", (*rig).restartFollower},
			{"plaintext-watched", "plaintext", (*rig).restartWatched},
			{"mixed", "mixed", (*rig).restartFollower},
			{"mixed-watched", "mixed", (*rig).restartWatched},
			{"tls", "tls", (*rig).restartFollower},
			{"tls-watched", "tls", (*rig).restartWatched},
			{"peer-scheme", "plaintext", func(r *rig) { r.switchPeerURL(false) }},
			{"peer-port", "plaintext", func(r *rig) { r.switchPeerURL(true) }},
		} {
			t.Run(version+"/"+c.name, func(t *testing.T) {
				members, gateway, off := 3, c.name != "tls-no-gateway", c.name == "move-unprotected"
				if c.name == "single" {
					members = 1
				}
				r := newRig(t, version, c.serves, members, fmt.Sprint("--enable-grpc-gateway=", gateway))
				r.startSessions(off)
				n := r.underLoad(t.Name(), *rounds, *rate, func() { c.operation(r) })
				if n > 0 && gateway && !off {
					t.Errorf("failed writes: %d", n)
				}
			})
		}
	}
}

// switchPeerURL updates the peer URL of a running follower to https or back, and restarts it.
func (r *rig) switchPeerURL(secondPort bool) {
	i := r.follower()
	urls := []string{r.PeerURL(i)}
	if r.peerTLS[i] = !r.peerTLS[i]; r.peerTLS[i] && secondPort {
		urls = append(urls, "https://"+lab.FreeAddr(r.t))
	} else if r.peerTLS[i] {
		urls[0] = strings.Replace(urls[0], "http:", "https:", 1)
	}
	cli := r.connect(r.schemes[0])
	_, err := cli.MemberUpdate(r.t.Context(), r.ids[i], urls)
	r.must(errors.Join(err, cli.Close()))
	time.Sleep(200 * time.Millisecond) // as long as it takes to edit and reload a unit
	list := strings.Join(urls, ",")
	r.restart(i, "--listen-peer-urls", list, "--initial-advertise-peer-urls", list)
}
