package clients

import (
	"bufio"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"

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
