package status

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net"
	"os"

	"golang.org/x/sys/unix"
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
		if isRootOrSelf(conn) {
			return conn, nil
		}
		_ = conn.Close()
	}
}

func isRootOrSelf(conn *net.UnixConn) (ok bool) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return false
	}
	err = raw.Control(func(fd uintptr) {
		peer, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
		ok = err == nil && (peer.Uid == 0 || int(peer.Uid) == os.Geteuid())
	})
	return err == nil && ok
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
