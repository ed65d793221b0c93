package remote

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"

	"etcd-steward/cmd/internal/operation/restores"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/recovery/local"
	"etcd-steward/internal/fail"
)

// ErrEnded means that a connection was lost, so nobody knows how far that host has come.
var ErrEnded = errors.New("the connection has ended")

// A Person is shown what hosts say, and answers them. Several hosts can call it at once.
type Person interface {
	Show(host, line string)
	Ask(ctx context.Context, host, question string) (string, error)
	// Password returns that of sudo on a host. With again, the last one was refused.
	Password(ctx context.Context, host string, again bool) (string, error)
}

// A Host is a machine with a running agent. It is a [Worker], and does one thing at a time.
type Host struct {
	name     string
	person   Person
	requests *sender[request]
	replies  *bufio.Scanner
	// hangUp ends the agent's input, and with it any step. It returns when the connection has ended.
	hangUp func()
}

// Close ends the agent.
func (h *Host) Close() { h.hangUp() }

// Look returns what the machine knows.
func (h *Host) Look(ctx context.Context, secrets local.Secrets) (recovery.Master, error) {
	done, err := h.work(ctx, nil, secrets, func(restores.OpenPlan) {})
	return done.Facts, err
}

// Do takes a step there.
func (h *Host) Do(ctx context.Context, step local.Step, secrets local.Secrets, opened func(restores.OpenPlan),
) (local.Outcome, error) {
	done, err := h.work(ctx, &step, secrets, opened)
	return done.Outcome, err
}

func (h *Host) work(ctx context.Context, step *local.Step, secrets local.Secrets,
	opened func(restores.OpenPlan),
) (result, error) {
	identity, err := identityText(secrets.Identities)
	if err != nil {
		return result{}, err
	}
	defer context.AfterFunc(ctx, h.hangUp)()
	err = h.requests.send(request{Work: &work{Step: step, Secrets: secrets, Identity: identity}})
	for err == nil {
		var r reply
		r, err = receive[reply](h.replies)
		switch {
		case err != nil:
		case r.Result != nil:
			return *r.Result, errorOf(h.name, r.Result)
		case r.Opened != nil:
			opened(*r.Opened)
		case r.Line != nil && r.Asks:
			err = h.relayQuestion(ctx, *r.Line)
		case r.Line != nil:
			h.person.Show(h.name, *r.Line)
		}
	}
	if ctx.Err() != nil {
		return result{}, ctx.Err()
	}
	if errors.Is(err, io.EOF) {
		err = errors.New("it was closed")
	}
	ended := fmt.Errorf("the connection to %s has ended: %w", h.name, err)
	return result{}, fail.New(fail.Failed, fail.Mark(ended, ErrEnded), "check that ssh reaches it")
}

func (h *Host) relayQuestion(ctx context.Context, question string) error {
	answer, err := h.person.Ask(ctx, h.name, question)
	if err != nil {
		return err
	}
	return h.requests.send(request{Answer: &answer})
}
