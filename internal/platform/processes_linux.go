//go:build !portable

package platform

import (
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Linux reports whether this build has what a master needs.
const Linux = true

// BootClock counts from the boot, and while the machine is suspended.
const BootClock = unix.CLOCK_BOOTTIME

// The namespaces that a child can get.
const (
	OwnNetwork = syscall.CLONE_NEWNET
	OwnUsers   = syscall.CLONE_NEWUSER
)

// Child returns the attributes of a process in its own group, which dies with the thread that starts it.
func Child(namespaces uintptr) *syscall.SysProcAttr {
	a := &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true, Cloneflags: namespaces}
	if namespaces&OwnUsers != 0 {
		id := func(n int) []syscall.SysProcIDMap {
			return []syscall.SysProcIDMap{{ContainerID: n, HostID: n, Size: 1}}
		}
		a.UidMappings, a.GidMappings = id(os.Getuid()), id(os.Getgid())
	}
	return a
}

// OpenProcess returns a descriptor that stays with a process when its number is reused.
func OpenProcess(pid int) (int, error) { return unix.PidfdOpen(pid, 0) }

// SignalProcess takes a descriptor of OpenProcess.
func SignalProcess(fd int, s unix.Signal) error { return unix.PidfdSendSignal(fd, s, nil, 0) }

// PeerUser returns the user at the other end of a Unix socket.
func PeerUser(socket uintptr) (int, error) {
	peer, err := unix.GetsockoptUcred(int(socket), unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err != nil {
		return -1, err
	}
	return int(peer.Uid), nil
}

// SetAckTimeout ends a TCP connection whose data stay unacknowledged for so long, if the kernel can.
func SetAckTimeout(socket syscall.RawConn, d time.Duration) error {
	return socket.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(d.Milliseconds()))
	})
}

// SocketPath returns a path of a socket in an open directory that is short enough for bind(2).
func SocketPath(dir *os.File, name string) string { return PathOf(dir) + "/" + name }
