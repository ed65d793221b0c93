package recorder

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/wait"
)

const (
	// rivalTurnKey is the lease of a cluster after a break, while the earlier one could return. That one must
	// find turnKey free.
	rivalTurnKey = "coordination/recorder-after-break.json"
	// rivalTurn is how often such a cluster checks whether it was accepted meanwhile.
	rivalTurn = 10 * time.Minute
)

// errOtherTurn ends a turn that was taken under the wrong one of the two leases, or without the store.
var errOtherTurn = errors.New("the cluster's place in history has changed")

func (f *follower) cluster() timeline.Cluster {
	return timeline.ClusterOf(f.m.Answer, f.m.rev, f.o.Host).SeenIn(&f.m.survey)
}

// grace is timeline.LiveGrace at this recorder's pace.
func (l *openLog) grace() time.Duration {
	return min(2*(l.o.MarkEvery+l.o.TurnTTL), timeline.LiveGrace)
}

// admit returns the repository's history if the cluster may write there.
func (f *follower) admit(ctx context.Context, c *repo.Catalog) (*timeline.History, error) {
	h, err := timeline.ReadHistory(ctx, f.o.Repo, c)
	if err != nil {
		return nil, err
	}
	if err = h.Admit(ctx, f.cluster(), time.Now()); fail.ExitCode(err) == fail.Unsafe {
		err = &refusedError{err}
	}
	return h, err
}

// checkStanding ends the turn of a stray etcd, and that of a cluster which holds the wrong lease. rec is the
// mark of the timeline that it would continue.
func (f *follower) checkStanding(ctx context.Context, h *timeline.History, rec coord.Recorded) error {
	c := f.cluster()
	cause, rival := h.Cause(c), h.IsRival(c)
	if cause == timeline.OtherMembers && rec.Check > 0 {
		// All members may have been replaced since the snapshot. The watch compares the noted revision.
		held, err := f.m.holds(ctx, min(rec.Check, f.m.rev))
		if err != nil {
			return err
		}
		if held {
			cause, rival = "", false
		}
	}
	if f.beside.Load() { // the holder may be recording the others, which only look idle from here
		cause = cmp.Or(cause, h.SplitOff(c))
	}
	if err := h.Yield(ctx, c, cause, f.grace()); err != nil {
		f.rival.Store(true)
		return &refusedError{err}
	}
	if f.rival.Swap(rival) != rival {
		return &refusedError{errOtherTurn}
	}
	return nil
}

// contradicted follows a member's contradiction of the log. That is no break while another voter may continue
// it, so the next session asks that one.
func (f *follower) contradicted(ctx context.Context, why string) error {
	m := f.m
	if m.cluster != f.known.timeline.Cluster {
		if h, err := f.readHistory(ctx); err == nil && h.IsLatestRestore(f.cluster()) {
			err = cmp.Or(f.sealTail(), f.putMark(ctx))
			f.known.located = false
			return err
		}
		return f.cutTimeline(ctx, why)
	}
	if !slices.Contains(f.dissent, m.MemberID) {
		f.dissent = append(f.dissent, m.MemberID)
	}
	refuted := fmt.Errorf("%s contradicts the backups: %s", m.Endpoint, why)
	cluster := probe.SidesOf(&m.survey)
	mayContinue := func(s probe.Side) bool { return len(votersOf(s, f.dissent)) > 0 }
	switch {
	case slices.ContainsFunc(cluster.Sides, mayContinue), cluster.StateOf(m.MemberID) == probe.MemberDiverged:
		return refuted
	case f.beside.Load() && m.survey.SeesMinority(): // the holder may reach the majority
		return &refusedError{errors.Join(errTurnLost, refuted)}
	}
	return f.cutTimeline(ctx, why)
}

// cutTimeline ends the timeline because the cluster contradicts it, unless the cluster is a stray etcd and
// the timeline goes on elsewhere.
func (f *follower) cutTimeline(ctx context.Context, why string) error {
	f.dissent = nil
	if err := f.yield(ctx, why); errors.Is(err, timeline.ErrStray) { // a silent store does not keep it open
		f.rival.Store(true)
		return &refusedError{err}
	}
	f.tail.inDoubt = false
	f.endTimeline(ctx, why)
	f.cut = true
	return nil
}

func (f *follower) yield(ctx context.Context, why string) error {
	h, err := f.readHistory(ctx)
	if err != nil {
		return err
	}
	return h.Yield(ctx, f.cluster(), why, f.grace())
}

func (l *openLog) readHistory(ctx context.Context) (*timeline.History, error) {
	c, err := repo.BackupCatalog(ctx, l.o.Repo)
	if err != nil {
		return nil, err
	}
	return timeline.ReadHistory(ctx, l.o.Repo, c)
}

// recordTurn records until the turn ends. again reports whether the recorder goes on with another one.
func (r *Recorder) recordTurn(mine context.Context) (again bool, err error) {
	if r.rival.Load() || r.beside.Load() {
		var cancel context.CancelFunc
		mine, cancel = context.WithTimeoutCause(mine, rivalTurn, errOtherTurn)
		defer cancel()
	}
	err = r.record(mine)
	again = errors.Is(err, errTurnLost) || errors.Is(err, errOtherTurn) || errors.Is(err, errUnable) ||
		errors.Is(err, timeline.ErrStray)
	return again, err
}

// standAside lets a stray etcd wait, without a lease.
func (r *Recorder) standAside(ctx context.Context, why error) {
	r.update(func(s *Status) { s.State, s.Problem = Standby, why.Error() })
	r.o.Log.Error("changes not recorded", "error", why, "hint", fail.AdviceOf(why))
	_ = wait.Sleep(ctx, r.o.TurnTTL)
}
