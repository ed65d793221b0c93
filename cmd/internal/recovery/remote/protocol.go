// Package remote lets `steward recover` use other machines through the system's ssh. It starts steward
// there as an agent, which does what package local does on this one.
//
// The two exchange lines of JSON on the agent's standard input and output. The command that ssh runs is a
// constant, so no secret is ever an argument, and nothing that a host says reaches a shell. The agent keeps
// nothing, and ends when its input does, as a command would after Ctrl-C.
package remote

import (
	"bufio"
	"context"
	jsonv1 "encoding/json"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"

	"filippo.io/age"

	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/operation/restores"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/recovery/local"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/restore/datadir"
)

const (
	// AgentName is the hidden command that ssh starts.
	AgentName = "recover-agent"
	// The agent's first line is greetingPrefix and protocol. A login script may print others before it.
	greetingPrefix = "steward recover agent "
	// protocol grows with any change of facts or steps, so that all masters of a run apply the same rules.
	protocol = 3
	// maxMessage bounds a line. The largest have a recovery card, or the findings of a cluster.
	maxMessage = 4 << 20
)

// A request goes to the agent. The first has Begin, and each later one a single other field.
type request struct {
	Begin *beginning `json:"begin,omitempty"`
	// Answer is a line that the person has typed.
	Answer *string `json:"answer,omitempty"`
	Work   *work   `json:"work,omitempty"`
}

type beginning struct {
	// Flags are the shared ones of the person's command.
	Flags session.Shared `json:"flags"`
	// Attended says that questions will be answered.
	Attended bool `json:"attended,omitempty"`
}

// work is a step; without one, a look.
type work struct {
	Step     *local.Step   `json:"step,omitempty"`
	Secrets  local.Secrets `json:"secrets"`
	Identity string        `json:"identity,omitempty"`
}

// A reply comes from the agent. One with Result ends the work.
type reply struct {
	// Line is output. With Asks, it is a question that waits for an answer.
	Line   *string            `json:"line,omitempty"`
	Asks   bool               `json:"asks,omitempty"`
	Opened *restores.OpenPlan `json:"opened,omitempty"`
	Result *result            `json:"result,omitempty"`
}

type result struct {
	Facts   recovery.Master `json:"facts,omitzero"`
	Outcome local.Outcome   `json:"outcome,omitzero"`
	// Code is that with which the command would exit. Error and Hint are what it would print.
	Code  fail.Code `json:"code,omitempty"`
	Error string    `json:"error,omitempty"`
	Hint  hint.Text `json:"hint,omitzero"`
	// NeedsLogin reports that the error is [datadir.ErrLogin].
	NeedsLogin bool `json:"needs_login,omitempty"`
	// Near are the imported files near a refused restore point. The caller names them in its own command.
	Near []object.NearFile `json:"near,omitempty"`
	// Choice has the answers to a refused restore point, likewise.
	Choice *session.ChoiceError `json:"choice,omitempty"`
}

// encoding keeps the commands in advice, which the public JSON has only as text.
var encoding = json.JoinOptions(jsonv1.DefaultOptionsV1(), hint.WithParts)

// A sender writes messages of one direction, from any goroutine.
type sender[T request | reply] struct {
	mu sync.Mutex
	to io.Writer
}

func (s *sender[T]) send(message T) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	line, err := json.Marshal(message, encoding)
	if err != nil {
		return err
	}
	_, err = s.to.Write(append(line, '\n'))
	return err
}

func newScanner(r io.Reader) *bufio.Scanner {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxMessage)
	return lines
}

// receive returns io.EOF at the end of the stream.
func receive[T request | reply](lines *bufio.Scanner) (message T, err error) {
	if lines.Scan() {
		err = json.Unmarshal(lines.Bytes(), &message, encoding)
		return message, err
	}
	if lines.Err() != nil {
		return message, lines.Err()
	}
	return message, io.EOF
}

// identityText returns identities as their file has them.
func identityText(ids []age.Identity) (string, error) {
	var lines []string
	for _, id := range ids {
		switch id := id.(type) {
		case *age.X25519Identity:
			lines = append(lines, id.String())
		case *age.HybridIdentity:
			lines = append(lines, id.String())
		default:
			return "", fail.New(fail.Usage, errors.New("the identity of a plugin cannot be passed to another host"),
				"type the command on a master that has the plugin, and name that master first in --ssh")
		}
	}
	return strings.Join(lines, "\n"), nil
}

func errorOf(host string, r *result) error {
	if r.Error == "" {
		return nil
	}
	err := fmt.Errorf("on %s: %s", host, r.Error)
	code := r.Code
	if code != fail.Usage && code != fail.Wanting && code != fail.Unsafe {
		code = fail.Failed
	}
	if r.NeedsLogin {
		err = fail.Mark(err, datadir.ErrLogin)
	}
	if r.Choice != nil {
		err = fail.Mark(err, r.Choice)
	}
	if len(r.Near) > 0 {
		err = &object.NearFilesError{Err: err, Files: r.Near, Otherwise: r.Hint.Elsewhere()}
	}
	if r.Hint.IsZero() {
		return fail.New(code, err, "")
	}
	return fail.New(code, err, hint.F("on %s: %s", host, r.Hint.Elsewhere()))
}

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
