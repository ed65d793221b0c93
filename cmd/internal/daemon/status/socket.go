package status

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net"
	"os"
	"os/user"
	"strconv"

	"etcd-steward/internal/platform"
)

// socketName returns the abstract Unix socket of the daemon that listens at an address. Like a port, it
// belongs to a network namespace and disappears with the process. A host name could be too long for it.
func socketName(listen string) string {
	return fmt.Sprintf("@stewardd/%.8x", sha256.Sum256([]byte(listen)))
}

// Listen opens the socket through which Ask reaches the daemon that is configured to listen at an address.
// Ask thus needs no secret, and works when certificates have expired. Only root and the daemon's own user are
// accepted.
func Listen(listen string) (net.Listener, error) {
	l, err := net.ListenUnix("unix", &net.UnixAddr{Net: "unix", Name: socketName(listen)})
	if err != nil {
		return nil, err
	}
	return privateListener{l}, nil
}

type privateListener struct{ *net.UnixListener }

// Accept implements net.Listener.
func (l privateListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.AcceptUnix()
		if err != nil {
			return nil, err
		}
		if isTrusted(conn) {
			return conn, nil
		}
		_ = conn.Close()
	}
}

// daemonUser is User= of stewardd.service.
const daemonUser = "steward"

// isTrusted reports whether the other end of a connection is root, this user or the daemon's.
func isTrusted(conn *net.UnixConn) bool {
	raw, err := conn.SyscallConn()
	if err != nil {
		return false
	}
	var peer int
	closed := raw.Control(func(fd uintptr) { peer, err = platform.PeerUser(fd) })
	if closed != nil || err != nil {
		return false
	}
	if peer == 0 || peer == os.Geteuid() {
		return true
	}
	daemon, err := user.Lookup(daemonUser)
	return err == nil && daemon.Uid == strconv.Itoa(peer)
}

// dialDaemon refuses the socket of another user, since anybody can bind an abstract name.
func dialDaemon(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := (&net.Dialer{}).DialContext(ctx, network, addr)
	if local, ok := conn.(*net.UnixConn); ok && !isTrusted(local) {
		_ = conn.Close()
		return nil, fmt.Errorf("socket %s belongs to another user", addr)
	}
	return conn, err
}

// Ask reads the document of this machine's stewardd: over plain HTTP at the address, or else through the
// socket of Listen. It returns nil if neither responds.
func Ask(ctx context.Context, listen string) *Document {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	if d := fetchDocument(ctx, "tcp", listen); d != nil {
		return d
	}
	return fetchDocument(ctx, "unix", socketName(listen))
}
