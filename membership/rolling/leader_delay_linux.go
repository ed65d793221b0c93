package rolling

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// A delay drops the TCP segments that carry data to some ports. The clients' kernels send them again, so
// requests arrive late but intact. Answers and acknowledgments pass.
//
// It is an nftables table of its own. The rules apply only to the ports in a set, whose elements expire.
type delay struct{ table *nftables.Table }

func tablePrefix(port int) string { return fmt.Sprintf("steward-quiet-%d-", port) }

// startDelay delays all requests to these ports of the machine, except those from the exempt sources.
func startDelay(ports []int, exempt ...netip.AddrPort) (delay, error) {
	if len(ports) == 0 {
		return delay{}, errors.New("the member has no TCP port for clients")
	}
	var c nftables.Conn
	table := c.AddTable(&nftables.Table{
		Family: nftables.TableFamilyINet, Name: tablePrefix(ports[0]) + rand.Text()[:8],
	})
	set := &nftables.Set{
		ID:    1, // otherwise the library increments a global counter, without a lock
		Table: table, Name: "ports", KeyType: nftables.TypeInetService, HasTimeout: true,
	}
	var elements []nftables.SetElement
	for _, p := range ports {
		elements = append(elements, nftables.SetElement{Key: encodePort(uint16(p)), Timeout: delayExpiry})
	}
	if err := c.AddSet(set, elements); err != nil {
		return delay{}, err
	}
	input := c.AddChain(&nftables.Chain{
		Table: table, Name: "input", Type: nftables.ChainTypeFilter,
		Hooknum: nftables.ChainHookInput, Priority: nftables.ChainPriorityFilter,
	})
	clients := c.AddChain(&nftables.Chain{Table: table, Name: "clients"})
	add := func(chain *nftables.Chain, match []expr.Any, then ...expr.Any) {
		c.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: slices.Concat(matchTCP(), match, then)})
	}
	add(input, matchDestination(set), &expr.Verdict{Kind: expr.VerdictJump, Chain: clients.Name})
	for _, source := range exempt {
		add(clients, matchSource(source), &expr.Verdict{Kind: expr.VerdictReturn})
	}
	for words := byte(5); words <= 15; words++ {
		add(clients, matchData(words), &expr.Verdict{Kind: expr.VerdictDrop})
	}
	return delay{table}, c.Flush()
}

// release ends the delay. If it fails, the delay expires.
func (d delay) release() {
	var c nftables.Conn
	c.DelTable(d.table)
	_ = c.Flush()
}

// removeLeftovers removes the tables that a killed process has left for these ports.
func removeLeftovers(ports []int) {
	var c nftables.Conn
	tables, _ := c.ListTablesOfFamily(nftables.TableFamilyINet) // without nftables, there are none
	for _, t := range tables {
		if len(ports) > 0 && strings.HasPrefix(t.Name, tablePrefix(ports[0])) {
			delay{t}.release()
		}
	}
}

func encodePort(port uint16) []byte { return binary.BigEndian.AppendUint16(nil, port) }

func equalTo(data ...byte) expr.Any { return &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: data} }

func loadTCP(offset, size uint32) expr.Any {
	return &expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: offset, Len: size}
}

func matchTCP() []expr.Any {
	return []expr.Any{&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1}, equalTo(unix.IPPROTO_TCP)}
}

func matchDestination(ports *nftables.Set) []expr.Any {
	return []expr.Any{loadTCP(2, 2), &expr.Lookup{SourceRegister: 1, SetName: ports.Name, SetID: ports.ID}}
}

func matchSource(a netip.AddrPort) []expr.Any {
	family, offset, size := byte(unix.NFPROTO_IPV4), uint32(12), uint32(4)
	if a.Addr().Is6() {
		family, offset, size = unix.NFPROTO_IPV6, 8, 16
	}
	return []expr.Any{
		loadTCP(0, 2), equalTo(encodePort(a.Port())...),
		&expr.Meta{Key: expr.MetaKeyNFPROTO, Register: 1}, equalTo(family),
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: size},
		equalTo(a.Addr().AsSlice()...),
	}
}

// matchData matches the segments that have data after a header of so many words. nftables cannot compute the
// length of the data, but a rule does not match if it reads beyond the packet.
func matchData(words byte) []expr.Any {
	return []expr.Any{
		loadTCP(12, 1),
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 1, Mask: []byte{0xf0}, Xor: []byte{0}},
		equalTo(words << 4),
		loadTCP(4*uint32(words), 1), &expr.Cmp{Op: expr.CmpOpGte, Register: 1, Data: []byte{0}},
	}
}
