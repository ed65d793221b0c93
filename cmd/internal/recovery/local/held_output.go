package local

import (
	"bytes"
	"io"
	"slices"
	"sync"
	"time"

	"etcd-steward/internal/plan"
)

// isRoutine reports whether a step's output is of interest only if something goes wrong.
func (j *job) isRoutine() bool {
	isFinishing := slices.Contains([]Task{Restart, Verify, Enroll, NewCode}, j.Task)
	return j.Task == CheckKit || j.Task == DryRun || (j.Manner.IsBrief && isFinishing)
}

// holdOutput keeps the output of a task back. release shows it if the task has failed.
func (j *job) holdOutput() (release func(failure error)) {
	held := &heldOutput{to: j.Base.Stderr}
	j.Base.Stderr = held
	j.Base.Stdin = &showingInput{from: j.Base.Stdin, held: held} // a question must be seen
	slow := time.AfterFunc(plan.RoutineTime, held.show)
	return func(failure error) {
		slow.Stop()
		if failure != nil {
			held.show()
		}
	}
}

// heldOutput passes only warnings on, until it is shown.
type heldOutput struct {
	to io.Writer

	mu      sync.Mutex
	text    bytes.Buffer
	isShown bool
}

func (h *heldOutput) Write(p []byte) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.isShown || bytes.HasPrefix(bytes.ToLower(p), []byte("warning:")) {
		return h.to.Write(p)
	}
	return h.text.Write(p)
}

func (h *heldOutput) show() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.isShown = true
	_, _ = h.text.WriteTo(h.to) // the next write reports a broken connection
}

type showingInput struct {
	from io.Reader
	held *heldOutput
}

func (in *showingInput) Read(p []byte) (int, error) {
	in.held.show()
	return in.from.Read(p)
}
