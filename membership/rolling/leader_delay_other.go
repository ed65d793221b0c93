//go:build !linux

package rolling

import (
	"errors"
	"net/netip"
)

// A delay needs nftables.
type delay struct{}

func startDelay([]int, ...netip.AddrPort) (delay, error) { return delay{}, errors.ErrUnsupported }
func (delay) release()                                   {}
func removeLeftovers([]int)                              {}
