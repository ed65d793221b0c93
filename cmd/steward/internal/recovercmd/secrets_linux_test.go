package recovercmd

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
)

func TestJoinCodeIsHidden(t *testing.T) {
	screen, device, err := lab.OpenTerminal(120, 40)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = errors.Join(screen.Close(), device.Close()) }()
	call := &command.Call{Session: session.New(session.Env{Stdin: device, Stderr: device})}
	r := &run{Call: call, options: &options{}, person: &person{Call: call}}
	isLost := make(chan bool, 1)
	go func() {
		lost, _ := r.askJoinCode(t.Context())
		isLost <- lost
	}()
	lab.Eventually(t, 10*time.Second, "the terminal does not echo", func() error {
		modes, err := unix.IoctlGetTermios(int(device.Fd()), unix.TCGETS) //nolint:gosec // a descriptor
		if err == nil && modes.Lflag&unix.ECHO != 0 {
			return errors.New("it echoes")
		}
		return err
	})
	forge.Must(fmt.Fprintln(screen, "lost"))
	if !<-isLost {
		t.Error("the answer was not read")
	}
}
