package cli

import (
	"errors"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// newFleetWithoutStore is newFleet where steward is only installed.
func newFleetWithoutStore(t *testing.T, count, members int, o machines.EtcdOptions) *fleet {
	t.Helper()
	f := &fleet{t: t, n: machines.Start(t, machines.Options{Count: count, IPv6: o.IPv6})}
	o.Machines = f.n.Machines[:members]
	f.c = machines.Etcd(t, f.n, o)
	for _, m := range f.n.Machines {
		m.InstallSteward(t)
	}
	return f
}

// A journey is a person who types only what screens and the runbook say. No command may fail.
type journey struct {
	f     *fleet
	typed []string
}

// journey begins one that may take so many commands, `steward health` included.
func (f *fleet) journey(most int) *journey {
	j := &journey{f: f}
	f.t.Cleanup(func() {
		f.t.Logf("the journey took %d commands:\n%s", len(j.typed), strings.Join(j.typed, "\n"))
		if len(j.typed) > most {
			f.t.Errorf("%d commands, want at most %d", len(j.typed), most)
		}
	})
	return j
}

// begins types a command at a terminal, and leaves its questions to the caller.
func (j *journey) begins(m *machines.Machine, command string) *attendant {
	j.f.t.Helper()
	a := j.f.types(m, command, false)
	j.typed = append(j.typed, a.command)
	return a
}

// types types a command, agrees to all that it asks, and returns its screen.
func (j *journey) types(m *machines.Machine, command string) string {
	t := j.f.t
	t.Helper()
	a, agreed := j.begins(m, command), 0
	lab.Eventually(t, 5*time.Minute, a.command+" ends", func() error {
		if len(a.done) > 0 {
			return nil
		}
		for ; agreed < strings.Count(a.seen(), "[y/N]"); agreed++ {
			a.keyboard.WriteString("y\n")
		}
		return errors.New(a.seen())
	})
	const end = "# end of the screen" // the terminal echoes it after the command's last output
	a.keyboard.WriteString(end + "\n")
	err := <-a.done
	a.awaits(end)
	screen, _, _ := strings.Cut(strings.ReplaceAll(a.seen(), "\r", ""), end)
	t.Logf("%s\n%s", a.command, screen)
	exit, _ := errors.AsType[*exec.ExitError](err)
	findings := exit != nil && exit.ExitCode() == 3 && strings.Contains(command, "steward health")
	if err != nil && !findings {
		t.Fatalf("%s: %v", a.command, err)
	}
	return screen
}

var continuedLine = regexp.MustCompile(` *\\\r?\n\s*`)

// reads returns the first command on a screen that begins with some words, as a shell gets it when pasted.
func (j *journey) reads(screen, words string) string {
	j.f.t.Helper()
	command := regexp.MustCompile(regexp.QuoteMeta(words) + `[^;\r\n]*`).
		FindString(continuedLine.ReplaceAllString(screen, " "))
	if command == "" {
		j.f.t.Fatalf("the screen does not say %q:\n%s", words, screen)
	}
	return strings.TrimSpace(command)
}
