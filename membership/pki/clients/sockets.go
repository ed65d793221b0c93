package clients

import (
	"bufio"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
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

// From sock_diag(7) and tcp(7).
const (
	established   = 1
	diagRequest   = 56  // size of inet_diag_req_v2
	diagMessage   = 72  // size of inet_diag_msg
	diagInfo      = 2   // INET_DIAG_INFO
	bytesReceived = 128 // offset in tcp_info
)

func diagSockets(family byte) (all []socket, err error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return nil, err
	}
	defer func() { _ = unix.Close(fd) }()
	ne, req := binary.NativeEndian, make([]byte, unix.NLMSG_HDRLEN+diagRequest)
	ne.PutUint32(req, unix.NLMSG_HDRLEN+diagRequest)
	ne.PutUint16(req[4:], unix.SOCK_DIAG_BY_FAMILY)
	ne.PutUint16(req[6:], unix.NLM_F_REQUEST|unix.NLM_F_DUMP)
	copy(req[unix.NLMSG_HDRLEN:], []byte{family, unix.IPPROTO_TCP, 1 << (diagInfo - 1)})
	ne.PutUint32(req[unix.NLMSG_HDRLEN+4:], 1<<established)
	if _, err := unix.Write(fd, req); err != nil {
		return nil, err
	}
	for buf := make([]byte, 32<<10); ; {
		n, err := unix.Read(fd, buf)
		if err != nil {
			return nil, err
		}
		messages, err := syscall.ParseNetlinkMessage(buf[:n])
		if err != nil {
			return nil, err
		}
		for _, m := range messages {
			switch {
			case m.Header.Type == unix.NLMSG_DONE && len(m.Data) >= 4 && ne.Uint32(m.Data) == 0:
				return all, nil
			case m.Header.Type != unix.SOCK_DIAG_BY_FAMILY || len(m.Data) < diagMessage:
				return nil, errors.ErrUnsupported
			}
			all = append(all, parseDiag(m.Data))
		}
	}
}

func parseDiag(b []byte) socket {
	ne, size := binary.NativeEndian, 16
	if b[0] == unix.AF_INET {
		size = 4
	}
	end := func(addr, port int) netip.AddrPort {
		ip, _ := netip.AddrFromSlice(b[addr : addr+size])
		return netip.AddrPortFrom(ip.Unmap(), binary.BigEndian.Uint16(b[port:]))
	}
	s := socket{local: end(8, 4), remote: end(24, 6), inode: fmt.Sprint(ne.Uint32(b[68:]))}
	for attrs := b[diagMessage:]; len(attrs) >= 4; {
		length := min(len(attrs), max(4, int(ne.Uint16(attrs))))
		if value := attrs[4:length]; ne.Uint16(attrs[2:]) == diagInfo && len(value) >= bytesReceived+8 {
			s.silent = ne.Uint64(value[bytesReceived:]) == 0
		}
		attrs = attrs[min(len(attrs), (length+3)&^3):]
	}
	return s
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
