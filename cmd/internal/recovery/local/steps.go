package local

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"etcd-steward/backup/kit"
	"etcd-steward/cmd/internal/operation/enroll"
	"etcd-steward/cmd/internal/operation/restores"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/recovery/examiner"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/internal/plan"
)

// Do takes a step. opened is called if this machine has made a restore plan, which then waits for others.
func (m *Machine) Do(ctx context.Context, step Step, secrets Secrets, opened func(restores.OpenPlan),
) (out Outcome, err error) {
	onlyLook := []Task{DryRun, FindPoint, PrintCard, CheckKit, ProbeLock, CheckControlPlane}
	if step.Action == recovery.ApplyCard {
		m.Base.Sources.Card, secrets.Card = nil, "" // from now on, the machine has its own settings
	}
	m.Changed = m.Changed || !slices.Contains(onlyLook, step.Task)
	j := &job{Machine: m.using(secrets), Step: step, secrets: secrets, opened: opened}
	if j.isRoutine() {
		release := j.holdOutput()
		defer func() { release(err) }()
	}
	if step.Task != "" {
		out, err = j.doTask(ctx)
	} else {
		err = j.do(ctx)
		out.Left = j.left
	}
	out.Warnings = m.Base.Warnings()
	return out, err
}

func (j *job) do(ctx context.Context) error {
	switch j.Action {
	case recovery.Start:
		return j.start(ctx)
	case recovery.GiveData:
		return j.giveData()
	case recovery.Stop:
		return j.stop(ctx)
	case recovery.ApplyCard:
		return j.applyCard(ctx)
	case recovery.RestoreKit, recovery.Rejoin, recovery.StartAdded, recovery.Resume, recovery.Continue:
		return j.comeBack(ctx)
	case recovery.Survive, recovery.Restore, recovery.Rewind:
		return j.restore(ctx)
	case recovery.Readdress:
		return j.readdress(ctx)
	case recovery.Accept:
		return j.accept()
	default:
		return j.take(ctx, j.call())
	}
}

func (j *job) accept() error {
	s, err := j.Session()
	if err != nil {
		return err
	}
	m := s.Machine()
	e, err := m.Named(s.EtcdName())
	if err != nil {
		return err
	}
	return examiner.FoundingOf(m, e).Accept(s.StateDir())
}

func (j *job) applyCard(ctx context.Context) error {
	files, err := setup.ReadCard([]byte(j.Card))
	if err != nil {
		return err
	}
	j.Base.Note("writing the settings of the recovery card")
	err = j.setup(ctx, session.Shared{}, []session.Flag{session.Valued("from-card", "CARD")},
		func(_ context.Context, s *session.Session) error {
			_, err := enroll.ApplyCard(s, files)
			return err
		})
	if err != nil {
		return err
	}
	return NoteCard(j.Base)
}

// NoteCard marks a machine that has got its settings from a card, so that `steward recover` finishes it.
func NoteCard(c *session.Session) error {
	err := marksOf(c).write(emptyMark, "")
	if _, isChanged := marksOf(c).read(changedMark); err != nil || isChanged {
		return err
	}
	return marksOf(c).noteChange(byCard)
}

// comeBack takes a step after which this machine's kubelet and daemon need attention.
func (j *job) comeBack(ctx context.Context) error {
	by := byOther
	before, _ := marksOf(j.Base).read(changedMark)
	resumesRejoin := j.Action == recovery.Resume && before == byRejoin
	switch {
	case j.Action == recovery.Rejoin, j.Action == recovery.StartAdded, resumesRejoin:
		by = byRejoin
	case j.Action == recovery.Continue && j.Plan != "":
		by = j.Plan
	}
	err := errors.Join(j.noteEmpty(), marksOf(j.Base).noteChange(by))
	if err == nil && by == byRejoin {
		err = j.noteFile()
	}
	if err == nil && j.Leave != "" {
		err = marksOf(j.Base).write(taskMark, j.Leave)
	}
	if err == nil && j.Action == recovery.Rejoin {
		err = j.clearWay(ctx)
	}
	switch {
	case err != nil:
		return err
	case j.Action == recovery.StartAdded:
		return j.startAdded(ctx)
	}
	return j.take(ctx, j.call())
}

// noteFile keeps a master without a store from restoring the file whose cluster it joins. It cannot read the
// plan that has restored that.
func (j *job) noteFile() error {
	if id, _ := marksOf(j.Base).plan(); j.Rewind.File == "" && id != byRejoin {
		return nil
	}
	s, err := j.Session()
	if err != nil || s.Config.Store != "" {
		return err
	}
	return marksOf(j.Base).notePlan(byRejoin, request{Typed: j.Point, File: j.Rewind.File})
}

// clear sets the data of a package's etcd aside. A person has agreed to that.
func (j *job) clear(ctx context.Context) error {
	s, err := j.Session()
	if err != nil {
		return err
	}
	if s.Machine().HasMember() {
		return errors.New("etcd has got settings meanwhile, and was left as it is")
	}
	return errors.Join(j.noteEmpty(), restores.NodeOf(s).SetDataAside(ctx, &kit.Kit{}))
}

func (j *job) restore(ctx context.Context) error {
	err := j.noteEmpty()
	if err == nil && j.StopFirst {
		err = j.stop(ctx)
	}
	if err != nil {
		return err
	}
	return j.take(ctx, j.call())
}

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
