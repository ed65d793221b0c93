package clients

import (
	"bytes"
	"encoding/binary"
	"net/netip"
	"regexp"
	"time"
)

// peek is how many bytes of a payload are read: the header of an HTTP/2 frame.
const peek = 9

const (
	ipv6Header = 40
	flagSYN    = 0x02
	flagACK    = 0x10
)

// A segment is the beginning of a TCP packet from a client.
type segment struct {
	from, to netip.AddrPort
	seq      uint32
	syn      bool
	size     int    // of the whole payload
	head     []byte // its first bytes
}

// parseSegment reads an IPv4 or IPv6 packet that the filter has passed and truncated.
func parseSegment(b []byte) (s segment, ok bool) {
	if len(b) < ipv6Header { // also the shortest segment in IPv4
		return s, false
	}
	be := binary.BigEndian
	header, total, addrs := int(b[0]&0xf)*4, int(be.Uint16(b[2:])), b[12:20]
	if b[0]>>4 == 6 {
		header, total, addrs = ipv6Header, ipv6Header+int(be.Uint16(b[4:])), b[8:40]
	}
	if len(b) < header+20 {
		return s, false
	}
	tcp := b[header:]
	start := header + int(tcp[12]>>4)*4
	if start > min(len(b), total) {
		return s, false
	}
	from, _ := netip.AddrFromSlice(addrs[:len(addrs)/2])
	to, _ := netip.AddrFromSlice(addrs[len(addrs)/2:])
	return segment{
		from: netip.AddrPortFrom(from, be.Uint16(tcp)), to: netip.AddrPortFrom(to, be.Uint16(tcp[2:])),
		seq: be.Uint32(tcp[4:]), syn: tcp[13]&(flagSYN|flagACK) == flagSYN,
		size: total - start, head: b[start:min(len(b), total)], // Ethernet pads short packets
	}, true
}

// A flow is what is known of one connection.
type flow struct {
	Client
	seen     time.Time
	spoke    bool   // it has sent a byte
	searches int    // for its process
	first    uint32 // sequence number of its first byte, if Since is set
	last     uint32 // that of the previous segment
	frames   int    // consecutive segments that looked like HTTP/2
}

const (
	tlsHandshake = 0x16
	// enoughFrames makes a false verdict less likely than 2^-60. Random bytes pass isFrame once in 2^20.
	enoughFrames = 3
)

// plainStart matches beginnings that are too long for chance: HTTP/2's preface, its PING and WINDOW_UPDATE
// for the connection, and requests for etcd's pages.
var plainStart = regexp.MustCompile(`^(PRI \* HTT|\x00\x00(\x08\x06[\x00\x01]|\x04\x08\x00)\x00{4}|` +
	`(GET|PUT|POST|HEAD) /(v[23]/|hea|met|liv|rea|ver))`)

// learnProtocol takes the evidence of a segment with a payload. The first byte of a connection is conclusive.
// A later segment can begin anywhere in a record or frame.
func (f *flow) learnProtocol(s segment) {
	repeated := f.spoke && s.seq == f.last
	f.spoke, f.last = true, s.seq
	opening := !f.Since.IsZero() && s.seq == f.first
	switch {
	case f.Protocol != Unknown, repeated:
	case opening && s.head[0] == tlsHandshake, isRecord(s):
		f.Protocol = TLS
	case opening, plainStart.Match(s.head):
		f.Protocol = Plaintext
	case !isFrame(s):
		f.frames = 0
	default:
		if f.frames++; f.frames == enoughFrames {
			f.Protocol = Plaintext
		}
	}
}

// isRecord reports whether a segment is exactly one TLS record of application data.
func isRecord(s segment) bool {
	return len(s.head) == peek && bytes.HasPrefix(s.head, []byte{0x17, 3, 3}) &&
		5+int(binary.BigEndian.Uint16(s.head[3:])) == s.size
}

// isFrame reports whether a segment begins with a whole HTTP/2 frame on a client's stream.
func isFrame(s segment) bool {
	if len(s.head) < peek {
		return false
	}
	length, kind, flags := int(binary.BigEndian.Uint32(s.head)>>8), s.head[3], s.head[4]
	return length <= min(1<<14, s.size-peek) && kind <= 9 && flags&^0x2d == 0 && s.head[5] < 0x80 &&
		s.head[8]%2 == 1
}
