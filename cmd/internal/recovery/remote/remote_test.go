package remote

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"filippo.io/age"

	"etcd-steward/cmd/internal/operation/restores"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/recovery/local"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/integration/forge"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// listener is a person who agrees to everything.
type listener struct{ heard []string }

func (l *listener) Show(host, line string) { l.heard = append(l.heard, host+": "+line) }

func (l *listener) Ask(_ context.Context, host, question string) (string, error) {
	l.Show(host, question)
	return "y", nil
}

func (*listener) Password(context.Context, string, bool) (string, error) { return "secret", nil }

// asking is a machine whose step asks a question, and then fails. With waits, it only waits.
type asking struct {
	person      io.ReadWriter
	waits       bool
	got         local.Secrets
	interrupted chan struct{}
}

func (*asking) Look(context.Context, local.Secrets) (recovery.Master, error) {
	disk := recovery.Disk{State: recovery.Sound, Index: 1<<63 + 1}
	return recovery.Master{Disk: disk}, nil
}

func (a *asking) Do(ctx context.Context, _ local.Step, s local.Secrets, opened func(restores.OpenPlan),
) (local.Outcome, error) {
	a.got = s
	opened(restores.OpenPlan{Code: "CODE"})
	if a.waits {
		<-ctx.Done()
		close(a.interrupted)
		return local.Outcome{}, ctx.Err()
	}
	fmt.Fprint(a.person, "one\ntw")
	fmt.Fprintln(a.person, "o")
	agrees, err := term.Confirm(a.person, a.person, "Go on?")
	return local.Outcome{JoinCode: "NEW"}, fail.Refused(errors.Join(err, fmt.Errorf("agrees: %v", agrees)), "do that")
}

// connect joins a host and an agent by pipes.
func connect(t *testing.T, w *asking, p Person) *Host {
	requests, toAgent := io.Pipe()
	replies, toHost := io.Pipe()
	go func() {
		begin := func(_ session.Shared, _ bool, person io.ReadWriter) Worker {
			w.person = person
			return w
		}
		toHost.CloseWithError(Serve(context.WithoutCancel(t.Context()), requests, toHost, begin))
	}()
	h := &Host{name: "m2", person: p, requests: &sender[request]{to: toAgent}, replies: newScanner(replies)}
	h.hangUp = func() { toAgent.Close() }
	t.Cleanup(h.Close)
	err := errors.Join(awaitGreeting(h.replies), h.requests.send(request{Begin: &beginning{}}))
	if err != nil {
		t.Fatal(err)
	}
	return h
}

func TestConversation(t *testing.T) {
	t.Parallel()
	machine, person := new(asking), new(listener)
	h := connect(t, machine, person)
	facts, err := h.Look(t.Context(), local.Secrets{})
	if err != nil || facts.Disk.Index != 1<<63+1 {
		t.Errorf("the look has %+v, %v", facts.Disk, err)
	}
	id, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	code := ""
	out, err := h.Do(t.Context(), local.Step{}, local.Secrets{Identities: []age.Identity{id}},
		func(p restores.OpenPlan) { code = p.Code })
	if fail.ExitCode(err) != fail.Unsafe || err.Error() != "on m2: agrees: true" || fail.AdviceOf(err).String() != "on m2: do that" {
		t.Errorf("the error is %v, with the hint %q", err, fail.AdviceOf(err).String())
	}
	if out.JoinCode != "NEW" || code != "CODE" || session.PublicKeyOf(machine.got.Identities[0]) != id.Recipient().String() {
		t.Errorf("the outcome is %+v, and the plan's code %q", out, code)
	}
	want := []string{"m2: one", "m2: two", "m2: Go on? [y/N] "}
	if !slices.Equal(person.heard, want) {
		t.Errorf("the person has seen %q, want %q", person.heard, want)
	}
}

// TestAnswersPass: only the caller can say how its own command gives each answer.
func TestAnswersPass(t *testing.T) {
	want := []session.Answer{{Label: "before", Snapshot: "S", Revision: 4}, {AcceptsDeletions: true}}
	var line bytes.Buffer
	sent := resultOf(fail.Refused(&session.ChoiceError{Cause: "a loss", Answers: want}, ""))
	err := (&sender[reply]{to: &line}).send(reply{Result: &sent})
	got, unread := receive[reply](newScanner(&line))
	if err != nil || unread != nil {
		t.Fatal(err, unread)
	}
	err = errorOf("m2", got.Result)
	choice, _ := errors.AsType[*session.ChoiceError](err)
	if fail.ExitCode(err) != fail.Unsafe || choice == nil || !slices.Equal(choice.Answers, want) {
		t.Errorf("got %v with %+v", err, choice)
	}
}

func TestHangingUpInterrupts(t *testing.T) {
	t.Parallel()
	machine := &asking{waits: true, interrupted: make(chan struct{})}
	h := connect(t, machine, new(listener))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, err := h.Do(ctx, local.Step{}, local.Secrets{}, func(restores.OpenPlan) { cancel() })
	if fail.ExitCode(err) == fail.OK {
		t.Error("the step has succeeded")
	}
	<-machine.interrupted
}

func TestHostNames(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"m1", "root@m1.example.org", "10.0.0.1", "fd00::1", "ssh://ops@[fd00::1]:2222", "_a"} {
		err := CheckName(name)
		if err != nil {
			t.Error(err)
		}
	}
	for _, name := range []string{"", "-oProxyCommand=x", "m1 m2", "m1;x", "$(x)", "m1\n", strings.Repeat("a", 256)} {
		if CheckName(name) == nil {
			t.Errorf("%q is accepted", name)
		}
	}
}

// TestAdviceStaysTyped: the caller can still add its flags to the commands that an agent has advised.
func TestAdviceStaysTyped(t *testing.T) {
	var wire bytes.Buffer
	facts := recovery.Master{ForeignAdvice: hint.F("then: {steward plan run %s}", "a b")}
	forge.Must(0, (&sender[reply]{to: &wire}).send(reply{Result: &result{Facts: facts}}))
	got := forge.Must(receive[reply](newScanner(&wire))).Result.Facts.ForeignAdvice
	if !got.Has("plan run") || !got.Equal(facts.ForeignAdvice) {
		t.Errorf("got %#v", got)
	}
}
