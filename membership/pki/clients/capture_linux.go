package clients

import (
	"encoding/binary"
	"errors"

	"golang.org/x/sys/unix"
)

// A capture is a packet socket on all interfaces. etcd serves http and https on one port, so only packets
// show the protocol of a client.
type capture struct {
	fd    int
	ports []uint16
}

// openCapture needs CAP_NET_RAW.
func openCapture(ports []uint16) (*capture, error) {
	// Without a protocol it receives nothing, until it has its filter.
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	// These only make it cheaper, and losses rarer.
	_ = unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_IGNORE_OUTGOING, 1)
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, 2<<20)
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 2<<20)
	c := &capture{fd, ports}
	if err = c.followPorts(nil); err == nil {
		all := binary.NativeEndian.Uint16([]byte{0, unix.ETH_P_ALL})
		err = unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: all})
	}
	if err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return c, nil
}

// followPorts sets the client ports of which every payload passes the filter.
func (c *capture) followPorts(followed []uint16) error {
	code := buildFilter(c.ports, followed)
	prog := unix.SockFprog{Len: uint16(len(code)), Filter: &code[0]} //nolint:gosec // see maxFollowed
	return unix.SetsockoptSockFprog(c.fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &prog)
}

// readQueued passes the queued segments to visit. It also returns during a flood.
func (c *capture) readQueued(visit func(segment)) {
	var buf [60 + 60 + peek]byte // the longest headers
	for range 10_000 {
		n, err := unix.Read(c.fd, buf[:])
		if err != nil {
			return
		}
		if s, ok := parseSegment(buf[:n]); ok {
			visit(s)
		}
	}
}

// maxFollowed keeps the filter within the kernel's limit for a socket's options.
const maxFollowed = 128

// openings begin a TLS handshake, HTTP/2's preface and HTTP's requests. Two bytes of each are compared.
var openings = []string{"\x16\x03", "PRI", "GET", "POST", "HEAD", "PUT", "DELETE", "OPTIONS", "PATCH"}

// Offsets at which classic BPF reads a packet's metadata: SKF_AD_PROTOCOL and SKF_AD_PKTTYPE.
const (
	atProtocol = 0xfffff000
	atType     = atProtocol + 4
)

// buildFilter returns a filter for incoming TCP to some ports. It passes SYNs, payloads that begin like a
// connection, and payloads from followed ports. So the traffic of known connections stays in the kernel.
// Reading past the end of a packet drops it.
func buildFilter(ports, followed []uint16) []unix.SockFilter {
	const word, half, octet = unix.BPF_LD | unix.BPF_W, unix.BPF_LD | unix.BPF_H, unix.BPF_LD | unix.BPF_B
	p := program{jumps: map[string][]int{}}
	p.addCode(word|unix.BPF_ABS, atType)
	p.dropUnless(unix.PACKET_HOST)
	p.addCode(word|unix.BPF_ABS, atProtocol)
	p.jumpIfAny("ipv4", unix.ETH_P_IP)
	p.dropUnless(unix.ETH_P_IPV6)
	p.addCode(unix.BPF_LDX|unix.BPF_IMM, ipv6Header)
	p.addCode(octet|unix.BPF_ABS, 6)
	p.jumpToLabel("transport")

	p.placeLabel("ipv4")
	p.addCode(half|unix.BPF_ABS, 6)
	p.addCode(unix.BPF_ALU|unix.BPF_AND, 0x1fff) // the offset of a fragment
	p.dropUnless(0)
	p.addCode(unix.BPF_LDX|unix.BPF_B|unix.BPF_MSH, 0)
	p.addCode(octet|unix.BPF_ABS, 9)

	p.placeLabel("transport") // A is the protocol, X the offset of its header
	p.dropUnless(unix.IPPROTO_TCP)
	p.addCode(half|unix.BPF_IND, 2)
	p.jumpIfAny("etcd", ports...)
	p.addCode(unix.BPF_RET, 0)

	p.placeLabel("etcd")
	p.addCode(half|unix.BPF_IND, 0)
	p.addCode(unix.BPF_ST, 0) // M[0] is the client's port
	p.addCode(octet|unix.BPF_IND, 12)
	p.addCode(unix.BPF_ALU|unix.BPF_RSH, 4)
	p.addCode(unix.BPF_ALU|unix.BPF_LSH, 2)
	p.addCode(unix.BPF_ALU|unix.BPF_ADD|unix.BPF_X, 0)
	p.addCode(unix.BPF_ST, 1) // M[1] is the offset of the payload
	p.addCode(octet|unix.BPF_IND, 13)
	p.addCode(unix.BPF_ALU|unix.BPF_AND, flagSYN|flagACK)
	p.jumpIfAny("pass", flagSYN)
	p.addCode(unix.BPF_LDX|unix.BPF_MEM, 1)
	p.addCode(half|unix.BPF_IND, 0)
	for _, text := range openings {
		p.jumpIfAny("pass", binary.BigEndian.Uint16([]byte(text)))
	}
	p.addCode(unix.BPF_LD|unix.BPF_MEM, 0)
	p.jumpIfAny("pass", followed[:min(len(followed), maxFollowed)]...)
	p.addCode(unix.BPF_RET, 0)

	p.placeLabel("pass")
	p.addCode(unix.BPF_LD|unix.BPF_MEM, 1)
	p.addCode(unix.BPF_ALU|unix.BPF_ADD, peek)
	p.addCode(unix.BPF_RET|unix.BPF_A, 0)
	return p.code
}

// A program assembles classic BPF with jumps to later labels.
type program struct {
	code  []unix.SockFilter
	jumps map[string][]int
}

func (p *program) addCode(code uint16, k uint32) {
	p.code = append(p.code, unix.SockFilter{Code: code, K: k})
}

func (p *program) dropUnless(value uint32) {
	p.code = append(p.code, unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ, K: value, Jt: 1})
	p.addCode(unix.BPF_RET, 0)
}

func (p *program) jumpIfAny(label string, values ...uint16) {
	for _, v := range values {
		p.code = append(p.code, unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ, K: uint32(v), Jf: 1})
		p.jumpToLabel(label)
	}
}

func (p *program) jumpToLabel(label string) {
	p.jumps[label] = append(p.jumps[label], len(p.code))
	p.addCode(unix.BPF_JMP|unix.BPF_JA, 0)
}

func (p *program) placeLabel(label string) {
	for _, at := range p.jumps[label] {
		p.code[at].K = uint32(len(p.code) - at - 1) //nolint:gosec // jumps go forward
	}
}
