package status

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// TestSocketIsPrivate checks that root is served, and another user is not.
func TestSocketIsPrivate(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: run `sudo make test test-extended`")
	}
	name := t.TempDir() // unique
	l, err := Listen(name)
	if err != nil {
		t.Fatal(err)
	}
	s := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.NotFoundHandler()}}
	s.Start()
	defer s.Close()
	for uid, served := range map[uintptr]bool{0: true, 65534: false} {
		runtime.LockOSThread() // the raw call changes only this thread
		_, _, errno := unix.RawSyscall(unix.SYS_SETRESUID, 0, uid, 0)
		conn, err := net.Dial("unix", socketName(name))
		_, _, _ = unix.RawSyscall(unix.SYS_SETRESUID, 0, 0, 0)
		runtime.UnlockOSThread()
		if err != nil || errno != 0 {
			t.Fatal(err, errno)
		}
		_, _ = io.WriteString(conn, "GET / HTTP/1.0\r\n\r\n")
		if answer, _ := io.ReadAll(conn); len(answer) > 0 != served {
			t.Errorf("user %d got %q", uid, answer)
		}
		_ = conn.Close()
	}
}

func TestImpostorIsNotAsked(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: run `sudo make test test-extended`")
	}
	for uid, asked := range map[uintptr]bool{0: true, 65534: false} {
		name := socketName(t.TempDir())
		runtime.LockOSThread()
		_, _, errno := unix.RawSyscall(unix.SYS_SETRESUID, 0, uid, 0)
		l, err := net.Listen("unix", name)
		_, _, _ = unix.RawSyscall(unix.SYS_SETRESUID, 0, 0, 0)
		runtime.UnlockOSThread()
		if err != nil || errno != 0 {
			t.Fatal(err, errno)
		}
		answer := func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "{}") }
		s := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.HandlerFunc(answer)}}
		s.Start()
		if d := fetchDocument(t.Context(), "unix", name); (d != nil) != asked {
			t.Errorf("the socket of user %d returned %v", uid, d)
		}
		s.Close()
	}
}
