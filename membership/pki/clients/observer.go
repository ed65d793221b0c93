package clients

import (
	"fmt"
	"maps"
	"net"
	"net/netip"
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
