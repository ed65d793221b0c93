package cli

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// terminal returns the two ends of a pseudo-terminal.
func terminal(t *testing.T) (screen, tty *os.File) {
	t.Helper()
	screen, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Skipf("no pseudo-terminals here: %v", err)
	}
	t.Cleanup(func() { _ = screen.Close() })
	fd := int(screen.Fd())
	if err := unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	n, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	if err := unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Row: 30, Col: 200}); err != nil {
		t.Fatal(err)
	}
	if tty, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|syscall.O_NOCTTY, 0); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = tty.Close() })
	return screen, tty
}

// Attended is a terminal with a keyboard, and everything that was written to it.
func Attended(t *testing.T) (screen *os.File, seen func() string, tty *os.File) {
	t.Helper()
	screen, tty = terminal(t)
	var mu sync.Mutex
	var drawn bytes.Buffer
	go func() {
		buf := make([]byte, 4096)
		for {
			n, err := screen.Read(buf)
			if err != nil {
				return
			}
			mu.Lock()
			drawn.Write(buf[:n])
			mu.Unlock()
		}
	}()
	return screen, func() string {
		mu.Lock()
		defer mu.Unlock()
		return drawn.String()
	}, tty
}

// CheckRolesPage checks the texts of an answer, wherever its lines break, and the width of a default page.
func CheckRolesPage(t *testing.T, command, stdout, stderr string, texts []string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(strings.Join(strings.Fields(stdout+stderr), " "), text) {
			t.Errorf("%s: %q is missing:\n%s%s", command, text, stdout, stderr)
		}
	}
	for line := range strings.Lines(stdout) {
		if len(line) > 81 && len(strings.Fields(line)) > 2 && strings.HasPrefix(command, "tls") &&
			!strings.Contains(command, " -o ") {
			t.Errorf("%s: line is too wide: %s", command, line)
		}
	}
}
