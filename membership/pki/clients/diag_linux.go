package clients

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"syscall"

	"golang.org/x/sys/unix"
)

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
