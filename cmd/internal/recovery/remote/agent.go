package remote

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"etcd-steward/backup/envelope"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/operation/restores"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/recovery/local"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/input"
	"etcd-steward/restore/datadir"
)

// A Worker looks at a machine, and takes steps on it.
type Worker interface {
	Look(context.Context, local.Secrets) (recovery.Master, error)
	Do(context.Context, local.Step, local.Secrets, func(restores.OpenPlan)) (local.Outcome, error)
}

// Serve is the agent. begin returns its worker, given the person's flags and the streams that lead to them.
func Serve(ctx context.Context, in io.Reader, out io.Writer,
	begin func(flags session.Shared, attended bool, person io.ReadWriter) Worker,
) error {
	_, err := fmt.Fprintf(out, "%s%d\n", greetingPrefix, protocol)
	if err != nil {
		return err
	}
	lines := newScanner(in)
	first, err := receive[request](lines)
	if err != nil || first.Begin == nil {
		return fail.New(fail.Usage, errors.New("this command is for steward recover --ssh"), "")
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	person := &relay{replies: &sender[reply]{to: out}, answers: make(chan string, 1), gone: ctx.Done()}
	worker := begin(first.Begin.Flags, first.Begin.Attended, person)
	works := make(chan *work, 1)
	go func() {
		defer cancel() // the connection has ended
		defer close(works)
		dispatch(lines, works, person.answers)
	}()
	for w := range works {
		done := perform(ctx, worker, w, person.replies)
		err = errors.Join(person.flush(false), person.replies.send(reply{Result: &done}))
		if err != nil {
			return err
		}
	}
	return nil
}

func dispatch(lines *bufio.Scanner, works chan<- *work, answers chan<- string) {
	for {
		r, err := receive[request](lines)
		switch {
		case err != nil:
			return
		case r.Answer != nil:
			answers <- *r.Answer
		case r.Work != nil:
			works <- r.Work
		}
	}
}

func perform(ctx context.Context, worker Worker, w *work, replies *sender[reply]) result {
	var err error
	if w.Identity != "" {
		w.Secrets.Identities, err = envelope.ParseIdentities(w.Identity)
	}
	if err != nil {
		return resultOf(err)
	}
	if w.Step == nil {
		facts, err := worker.Look(ctx, w.Secrets)
		done := resultOf(err)
		done.Facts = facts
		return done
	}
	outcome, err := worker.Do(ctx, *w.Step, w.Secrets, func(p restores.OpenPlan) {
		_ = replies.send(reply{Opened: &p}) // a broken connection ends ctx
	})
	done := resultOf(err)
	done.Outcome = outcome
	return done
}

func resultOf(err error) result {
	if err == nil {
		return result{}
	}
	r := result{Code: fail.ExitCode(err), Error: input.HideKeys(err.Error()), Hint: session.AdviceFor(err)}
	r.NeedsLogin = errors.Is(err, datadir.ErrLogin)
	r.Choice, _ = errors.AsType[*session.ChoiceError](err)
	near, isNear := errors.AsType[*object.NearFilesError](err)
	if isNear {
		r.Near = near.Files
		r.Hint = near.Otherwise
	}
	return r
}

// A relay is the terminal of the agent's operations. A read asks the person, and the line that is unfinished
// at that moment is the question.
type relay struct {
	replies *sender[reply]
	answers chan string
	gone    <-chan struct{}

	mu         sync.Mutex
	unfinished []byte
	unread     bytes.Reader
}

func (r *relay) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unfinished = append(r.unfinished, p...)
	for {
		line, rest, isWhole := bytes.Cut(r.unfinished, []byte("\n"))
		if !isWhole {
			return len(p), nil
		}
		r.unfinished = rest
		err := r.replies.send(reply{Line: new(string(line))})
		if err != nil {
			return 0, err
		}
	}
}

// flush sends the unfinished line. A question is sent even if it is empty.
func (r *relay) flush(asks bool) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	line := string(r.unfinished)
	r.unfinished = nil
	if line == "" && !asks {
		return nil
	}
	return r.replies.send(reply{Line: &line, Asks: asks})
}

func (r *relay) Read(p []byte) (int, error) {
	if r.unread.Len() > 0 {
		return r.unread.Read(p)
	}
	err := r.flush(true)
	if err != nil {
		return 0, err
	}
	select {
	case answer := <-r.answers:
		r.unread.Reset([]byte(answer + "\n"))
		return r.unread.Read(p)
	case <-r.gone:
		return 0, io.EOF
	}
}
