package remote

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/internal/fail"
)

// login is an ssh that runs the command on this machine.
const login = `for last; do :; done; echo "a login script"; exec sh -c "$last"`

// standIns is a directory of programs, which comes first in PATH.
type standIns struct {
	t   *testing.T
	dir string
}

func newStandIns(t *testing.T) standIns {
	dir := t.TempDir()
	t.Setenv("PATH", dir+":/usr/bin:/bin")
	return standIns{t, dir}
}

func (s standIns) install(name, text string) {
	err := os.WriteFile(filepath.Join(s.dir, name), []byte("#!/bin/sh\n"+text+"\n"), 0o700)
	if err != nil {
		s.t.Fatal(err)
	}
}

// installSSH makes one that fails for -G.
func (s standIns) installSSH(text string) { s.install("ssh", `[ "$1" != -G ] || exit 255; `+text) }

// TestFailedLogins runs the real script below a stand-in for ssh. The machines' tests use the real one.
func TestFailedLogins(t *testing.T) {
	s := newStandIns(t)
	s.install("id", "echo 1000")
	s.install("sudo", `printf %s "$3" >&2; read password; [ "$password" = secret ] || exit 1; shift 3; exec "$@"`)
	greets := func(number int) string { return fmt.Sprint("echo ", greetingPrefix, number, "; cat >/dev/null") }
	for _, c := range []struct {
		ssh, steward string
		want         error
	}{
		{"echo No route to host >&2; exit 255", "", ErrUnreachable},
		{"exit 111", "", ErrNoSteward},
		{login, "echo unknown command >&2; exit 2", ErrOlderRelease},
		{login, greets(protocol - 1), ErrOlderRelease},
		{login, greets(protocol + 1), ErrNewerRelease},
		{login, greets(protocol), nil},
	} {
		s.installSSH(c.ssh)
		s.install("steward", c.steward)
		person := new(listener)
		h, err := Dial(t.Context(), "m2", Options{Person: person})
		if !errors.Is(err, c.want) {
			t.Errorf("with %q and %q: got %v, want %v", c.ssh, c.steward, err, c.want)
		}
		if err == nil {
			h.Close()
		}
		if err == nil && person.heard != nil {
			t.Errorf("a plain login shows %q", person.heard)
		}
	}
}

// TestOwnLimitsStay has the real ssh read each configuration. It connects to nothing.
func TestOwnLimitsStay(t *testing.T) {
	ssh, err := exec.LookPath("ssh")
	if err != nil {
		t.Skip(err)
	}
	const connect, alive = "-o ConnectTimeout=15 ", "-o ServerAliveInterval=15 "
	s := newStandIns(t)
	for setting, want := range map[string]string{
		"User=ops":               connect + alive,
		"NoSuchSetting=1":        connect + alive,
		"ProxyCommand=none":      connect + alive,
		"ConnectTimeout=120":     alive,
		"ProxyJump=bastion":      alive,
		"ProxyCommand=false":     alive,
		"ServerAliveInterval=60": connect,
	} {
		s.install("ssh", `[ "$1" != -G ] || exec `+ssh+` -F /dev/null -o `+setting+` "$@"; `+
			`echo "$@" | cut -c-70 >&2; exit 1`)
		_, err = Dial(t.Context(), "m2", Options{Person: new(listener)})
		if err == nil || !strings.Contains(err.Error(), "-T "+want+"-- m2") {
			t.Errorf("%s: got %.100v, want the options %q", setting, err, want)
		}
	}
}

// confirming is a person who does what the last line of a login asks for.
type confirming struct {
	listener
	confirm func()
}

func (c *confirming) Show(host, line string) {
	c.listener.Show(host, line)
	if line == "confirm it:" {
		c.confirm()
	}
}

func TestMessagesComeAtOnce(t *testing.T) {
	s := newStandIns(t)
	s.installSSH(`printf "open the browser\r\nconfirm it: " >&2; ` +
		`for _ in $(seq 100); do [ -e "$0.done" ] && exit 111; sleep 0.1; done; exit 255`)
	person := &confirming{confirm: func() { s.install("ssh.done", "") }}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err := Dial(ctx, "m2", Options{Person: person})
	want := []string{"m2: open the browser", "m2: confirm it:"}
	if !errors.Is(err, ErrNoSteward) || !slices.Equal(person.heard, want) {
		t.Errorf("got %v after %q, want a login after %q", err, person.heard, want)
	}
}

func TestAdvice(t *testing.T) {
	s := newStandIns(t)
	s.install("steward", "exit 1")
	const unreachable = "exit 255"
	for _, c := range []struct{ name, ssh, uid, sudo, want string }{
		{"m2", login, "1000", "ops is not in the sudoers file", "ssh -t m2 sudo " + s.dir + "/steward version"},
		{"m2", login, "0", "", "ssh -t m2 " + s.dir + "/steward version"},
		{"m2", "echo This account is not available; exit 1", "", "", "ssh -t m2 true"},
		{"m2", login, "1000", "sudo: sorry, you must have a tty to run sudo", "!requiretty"},
		{"m2:2222", unreachable, "", "", "ssh://m2:2222"},
		{"ops@10.0.0.1:22", unreachable, "", "", "ssh://ops@10.0.0.1:22"},
		{"[fd00::1]:22", unreachable, "", "", "ssh://[fd00::1]:22"},
		{"fd00::1", unreachable, "", "", ""},
		{"ssh://m2:2222", unreachable, "", "", ""},
		{"ssh://ops@m2:2222", unreachable, "", "", ""},
	} {
		s.installSSH(c.ssh)
		s.install("id", "echo "+c.uid)
		s.install("sudo", "echo "+c.sudo+" >&2; exit 1")
		_, err := Dial(t.Context(), c.name, Options{Person: new(listener)})
		isSilent := errors.Is(err, ErrUnreachable)
		isAdvised := fail.ExitCode(err) == fail.Usage && strings.Contains(fail.AdviceOf(err).String(), c.want)
		if isSilent != (c.want == "") || (!isSilent && !isAdvised) {
			t.Errorf("%s: got %v with the hint %q, want %q", c.name, err, fail.AdviceOf(err).String(), c.want)
		}
	}
}
