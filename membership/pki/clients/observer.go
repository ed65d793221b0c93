package clients

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"etcd-steward/internal/host"
)

const (
	// scanEvery is the interval at which established connections are listed.
	scanEvery = time.Second
	// maxFlows bounds the connections that packets add. Established ones are always known.
	maxFlows = 1 << 15
	// maxClosed bounds the clients that are remembered after they have disconnected.
	maxClosed = 1 << 12
	// searchShare limits the search for short-lived processes to a twentieth of the time.
	searchShare = 20
)

// A flowKey lacks the server's address, which NAT can change between the packet and the socket.
type flowKey struct {
	client netip.AddrPort
	port   uint16
}

// A closedKey groups closed connections. Only the last one of a group is remembered.
type closedKey struct {
	addr     netip.Addr
	protocol Protocol
	pid      int
}

// An Observer watches the connections to some ports in this process's network namespace.
type Observer struct {
	machine *host.Machine
	ports   []uint16
	stop    func()

	mu       sync.Mutex
	capture  *capture // nil without the privilege, and after Close
	flows    map[flowKey]*flow
	closed   map[closedKey]*flow
	own      map[netip.Addr]bool // addresses of this machine
	scanned  time.Time
	searchAt time.Time // the earliest time of the next search for short-lived processes
}

// Observe watches the clients of some ports until Close. If packets cannot be captured, it finds only
// established connections, and their protocols are unknown.
func Observe(m *host.Machine, ports []int) *Observer {
	o := &Observer{machine: m, flows: map[flowKey]*flow{}, closed: map[closedKey]*flow{}}
	for _, port := range ports {
		o.ports = append(o.ports, uint16(port)) //nolint:gosec // a port
	}
	var wait []unix.PollFd
	if c, err := openCapture(o.ports); err == nil {
		o.capture = c
		wait = []unix.PollFd{{Fd: int32(c.fd), Events: unix.POLLIN}} //nolint:gosec // a descriptor
	}
	o.catchUp()
	quit, done := make(chan struct{}), make(chan struct{})
	o.stop = sync.OnceFunc(func() {
		close(quit)
		<-done
	})
	go func() {
		defer close(done)
		for {
			select {
			case <-quit:
				return
			default:
				_, _ = unix.Poll(wait, 200) // an interruption only ends the wait early
				o.catchUp()
			}
		}
	}()
	return o
}

// Close ends the observation. It can be called more than once.
func (o *Observer) Close() {
	o.stop()
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.capture != nil {
		_ = unix.Close(o.capture.fd)
		o.capture = nil
	}
}

// Clients returns the connections that are established now, or were seen at any time since, by address. Of
// the closed connections of one address, process and protocol, it returns only the last.
func (o *Observer) Clients(since time.Time) ([]Client, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if err := o.scanSockets(true); err != nil {
		return nil, fmt.Errorf("list the connections to etcd: %w", err)
	}
	var all []Client
	for _, f := range slices.AppendSeq(slices.Collect(maps.Values(o.flows)), maps.Values(o.closed)) {
		if f.spoke && (f.Open || !f.seen.Before(since)) {
			all = append(all, f.Client)
		}
	}
	slices.SortFunc(all, func(a, b Client) int { return a.Addr.Compare(b.Addr) })
	return all, nil
}

// catchUp reads the captured packets. It lists the sockets when that is due, or to name a new plaintext
// client of this machine before it disconnects.
func (o *Observer) catchUp() {
	o.mu.Lock()
	defer o.mu.Unlock()
	urgent, now := o.own != nil && o.readPackets(), time.Now()
	if urgent && now.After(o.searchAt) || now.Sub(o.scanned) >= scanEvery {
		_ = o.scanSockets(false) // Clients reports the error
		if urgent {
			o.searchAt = now.Add(searchShare * time.Since(now))
		}
	}
}

func (o *Observer) isOwnAddress(addr netip.Addr) bool { return addr.IsLoopback() || o.own[addr] }

// readPackets reports whether a process of this machine has begun to speak plaintext.
func (o *Observer) readPackets() (urgent bool) {
	if o.capture == nil {
		return false
	}
	o.capture.readQueued(func(s segment) {
		key := flowKey{s.from, s.to.Port()}
		f := o.flows[key]
		if f == nil || s.syn && f.first != s.seq+1 {
			if !o.isOwnAddress(s.to.Addr()) || len(o.flows) >= maxFlows { // others are only routed here
				return
			}
			o.retireFlow(key)
			f = o.flowOf(key)
		}
		if f.seen = time.Now(); s.syn {
			f.Since, f.first = f.seen, s.seq+1
		} else if len(s.head) > 0 {
			f.learnProtocol(s)
		}
		urgent = urgent || f.Protocol == Plaintext && f.searches == 0 && o.isOwnAddress(s.from.Addr())
	})
	return urgent
}

func (o *Observer) flowOf(key flowKey) *flow {
	if o.flows[key] == nil {
		o.flows[key] = &flow{Client: Client{Addr: key.client, Protocol: Unknown}}
	}
	return o.flows[key]
}

// retireFlow moves a connection to the closed ones. If those are too many, the older half is forgotten.
func (o *Observer) retireFlow(key flowKey) {
	f := o.flows[key]
	delete(o.flows, key)
	if f == nil || !f.spoke {
		return
	}
	f.Open = false
	group := closedKey{f.Addr.Addr(), f.Protocol, f.PID}
	if last := o.closed[group]; last == nil || last.seen.Before(f.seen) {
		o.closed[group] = f
	}
	if len(o.closed) > maxClosed {
		byAge := slices.SortedFunc(maps.Keys(o.closed),
			func(a, b closedKey) int { return o.closed[a].seen.Compare(o.closed[b].seen) })
		for _, old := range byAge[:maxClosed/2] {
			delete(o.closed, old)
		}
	}
}

// scanSockets compares the flows with the established connections. If thorough, it also searches containers
// for their processes.
func (o *Observer) scanSockets(thorough bool) error {
	o.scanned, o.own = time.Now(), ownAddresses()
	sockets, err := ownSockets()
	if err != nil {
		return err
	}
	sockets = append(sockets, publishedSockets(o.machine)...)
	o.readPackets() // those of every listed socket have arrived by now
	for _, f := range o.flows {
		f.Open = false
	}
	for _, s := range sockets {
		if slices.Contains(o.ports, s.local.Port()) {
			f := o.flowOf(flowKey{s.remote, s.local.Port()})
			f.Open, f.seen, f.spoke = true, o.scanned, f.spoke || !s.silent
		}
	}
	o.searchProcesses(sockets, thorough)
	var unknown []uint16 // in random order, so that each has its turn
	for key, f := range o.flows {
		if f.Open && f.Protocol == Unknown {
			unknown = append(unknown, key.client.Port())
		} else if !f.Open && o.scanned.Sub(f.seen) > 2*scanEvery { // a listing can miss a socket
			o.retireFlow(key)
		}
	}
	if o.capture == nil {
		return nil
	}
	return o.capture.followPorts(unknown)
}

// searchProcesses searches for the process of each open connection, at most twice. The kernel lists sockets
// one after the other, so the first listing can have only the server's end of a new connection.
func (o *Observer) searchProcesses(sockets []socket, thorough bool) {
	unnamed, elsewhere := map[flowKey]*flow{}, false
	for key, f := range o.flows {
		own := o.isOwnAddress(key.client.Addr())
		if f.Open && f.PID == 0 && f.searches < 2 && (own || thorough) {
			unnamed[key], f.searches, elsewhere = f, f.searches+1, elsewhere || !own
		}
	}
	if elsewhere {
		sockets = append(sockets, containerSockets("")...)
	}
	if len(unnamed) > 0 {
		nameProcesses(o.machine, unnamed, sockets)
	}
}

func ownAddresses() map[netip.Addr]bool {
	own := map[netip.Addr]bool{}
	all, _ := net.InterfaceAddrs() // without them, sockets still show the connections
	for _, a := range all {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil {
			own[prefix.Addr()] = true
		}
	}
	return own
}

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
