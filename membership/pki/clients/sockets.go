package clients

import (
	"bufio"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"etcd-steward/internal/address"
	"etcd-steward/internal/host"
)

// A socket is one end of an established TCP connection.
type socket struct {
	local, remote netip.AddrPort
	inode         string
	silent        bool // it is known to have received nothing
}

// ownSockets returns the sockets of this process's network namespace. Only sock_diag tells which are silent,
// but a kernel may lack it.
func ownSockets() ([]socket, error) {
	v4, err4 := diagSockets(unix.AF_INET)
	v6, err6 := diagSockets(unix.AF_INET6)
	if err4 != nil || err6 != nil {
		return procSockets("/proc/self")
	}
	return append(v4, v6...), nil
}

// procSockets returns the sockets in the network namespace of the process in a directory of /proc.
func procSockets(dir string) (all []socket, err error) {
	for _, table := range []string{"tcp", "tcp6"} {
		f, err := os.Open(filepath.Join(dir, "net", table))
		if table == "tcp6" && errors.Is(err, os.ErrNotExist) {
			break
		} else if err != nil {
			return nil, err
		}
		lines := bufio.NewScanner(f)
		for lines.Scan() {
			if w := strings.Fields(lines.Text()); len(w) > 9 && w[3] == "01" {
				all = append(all, socket{local: procAddress(w[1]), remote: procAddress(w[2]), inode: w[9]})
			}
		}
		if err := errors.Join(lines.Err(), f.Close()); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// procAddress parses "0100007F:094B". The address consists of words in the machine's byte order.
func procAddress(text string) netip.AddrPort {
	addr, port, _ := strings.Cut(text, ":")
	raw, _ := hex.DecodeString(addr)
	for i := 0; i+4 <= len(raw); i += 4 {
		binary.NativeEndian.PutUint32(raw[i:], binary.BigEndian.Uint32(raw[i:]))
	}
	ip, _ := netip.AddrFromSlice(raw)
	number, _ := strconv.ParseUint(port, 16, 16)
	return netip.AddrPortFrom(ip.Unmap(), uint16(number))
}

// processDirs returns the directories of all processes. Higher numbers come first: a short-lived client is
// usually the newest process.
func processDirs() (dirs []string) {
	entries, _ := os.ReadDir("/proc")
	var pids []int
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil {
			pids = append(pids, pid)
		}
	}
	slices.Sort(pids)
	for _, pid := range slices.Backward(pids) {
		dirs = append(dirs, "/proc/"+strconv.Itoa(pid))
	}
	return dirs
}

// programOf returns the name of a process. Its arguments are not read, since they can contain a password.
func programOf(dir string) string {
	name, _ := os.ReadFile(filepath.Join(dir, "comm"))
	return printable(strings.TrimSpace(string(name)))
}

// containerSockets returns the sockets of the other network namespaces in which a program runs; "" is any.
// Their loopback is not this machine's, and is left out.
func containerSockets(program string) (all []socket) {
	own, _ := os.Readlink("/proc/self/ns/net")
	done := map[string]bool{own: true}
	for _, dir := range processDirs() {
		ns, err := os.Readlink(filepath.Join(dir, "ns/net"))
		if err != nil || done[ns] || program != "" && programOf(dir) != program {
			continue
		}
		some, err := procSockets(dir) // the process may have exited
		all, done[ns] = append(all, some...), err == nil
	}
	return slices.DeleteFunc(all, func(s socket) bool { return s.local.Addr().IsLoopback() })
}

// publishedSockets returns the sockets of etcds in containers with their own network, as if they had the
// ports that the containers publish.
func publishedSockets(m *host.Machine) (all []socket) {
	for _, e := range m.Etcds {
		if len(e.Ports) == 0 || e.Network == "host" {
			continue
		}
		for _, s := range containerSockets("etcd") {
			published := e.Ports[strconv.Itoa(int(s.local.Port()))]
			if port, err := strconv.ParseUint(published, 10, 16); err == nil {
				s.local = netip.AddrPortFrom(s.local.Addr(), uint16(port))
				all = append(all, s)
			}
		}
	}
	return all
}

// nameProcesses sets the process of the flows whose client end is among the sockets.
func nameProcesses(m *host.Machine, flows map[flowKey]*flow, sockets []socket) {
	wanted := map[string]*flow{}
	for _, s := range sockets {
		if f := flows[flowKey{s.local, s.remote.Port()}]; f != nil {
			wanted["socket:["+s.inode+"]"] = f
		}
	}
	// This process is first: its children share its sockets until they execute their programs.
	for _, dir := range append([]string{"/proc/" + strconv.Itoa(os.Getpid())}, processDirs()...) {
		if len(wanted) == 0 {
			return
		}
		files, _ := os.ReadDir(filepath.Join(dir, "fd"))
		for _, file := range files {
			link, _ := os.Readlink(filepath.Join(dir, "fd", file.Name()))
			if f := wanted[link]; f != nil {
				f.PID, _ = strconv.Atoi(filepath.Base(dir))
				f.Process, f.Pod = programOf(dir), printable(host.PodOf(m, f.PID))
				delete(wanted, link)
			}
		}
	}
}

// Outbound returns the connections that processes of this machine, also in containers, have to any of the
// URLs. Their protocols are unknown.
func Outbound(m *host.Machine, urls []string) (all []Client, err error) {
	servers := map[netip.AddrPort]bool{}
	for _, raw := range urls {
		u, err := url.Parse(raw)
		if err != nil || u.Port() == "" {
			continue
		}
		ips, _ := address.Resolve(u.Hostname(), address.Lookup) // then no client finds it either
		for _, ip := range ips {
			if server, err := netip.ParseAddrPort(net.JoinHostPort(ip, u.Port())); err == nil {
				servers[server] = true
			}
		}
	}
	sockets, err := ownSockets()
	if err != nil {
		return nil, fmt.Errorf("list the connections to etcd: %w", err)
	}
	sockets = append(sockets, containerSockets("")...)
	own, flows := ownAddresses(), map[flowKey]*flow{}
	for _, s := range sockets {
		port := s.remote.Port()
		anywhere := servers[netip.AddrPortFrom(netip.IPv4Unspecified(), port)] ||
			servers[netip.AddrPortFrom(netip.IPv6Unspecified(), port)]
		if servers[s.remote] || anywhere && own[s.remote.Addr()] {
			flows[flowKey{s.local, port}] = &flow{Client: Client{
				Addr: s.local, Protocol: Unknown,
				Open: true,
			}}
		}
	}
	nameProcesses(m, flows, sockets)
	for _, f := range flows {
		if f.PID != 0 { // otherwise it was closed meanwhile
			all = append(all, f.Client)
		}
	}
	return all, nil
}
