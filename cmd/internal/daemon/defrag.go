package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"etcd-steward/backup/planstore"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/wait"
	"etcd-steward/membership"
	"etcd-steward/membership/change"
	"etcd-steward/membership/maintain"
)

const (
	// defragWindow is how late a defragmentation can begin. Its schedule names the quiet hours, so unlike
	// other jobs it is not caught up by a daemon that starts at noon.
	defragWindow  = time.Hour
	defragLimit   = 3 * time.Hour
	defragRetries = 8 // their pauses add up to less than the window
)

func defragJob(c *cluster) job {
	return job{
		name: "defrag", schedule: c.cfg.Schedules().Defrag, retries: defragRetries, limit: defragLimit,
		window: defragWindow, run: func(ctx context.Context) error { return newDefragRun(c).run(ctx) },
	}
}

// A defragRun is one attempt at a rolling defragmentation.
type defragRun struct {
	c    *cluster
	log  *slog.Logger
	etcd *maintain.Cluster
	done []uint64 // members
}

func newDefragRun(c *cluster) *defragRun {
	log := c.log.With("job", "defrag")
	say := func(line string) { log.Debug("defragmentation", "step", line) }
	site := &change.Site{Access: c.etcd.Access}
	return &defragRun{c: c, log: log, etcd: &maintain.Cluster{
		Access: site.Access, Say: say,
		MoveLeader: func(ctx context.Context, from uint64) error {
			return site.MoveLeaderFrom(ctx, membership.ID(from),
				func(format string, a ...any) { say(fmt.Sprintf(format, a...)) })
		},
	}}
}

// run keeps no state: a member that a killed daemon has finished has nothing left to reclaim.
func (r *defragRun) run(ctx context.Context) error {
	ctx, release, err := planstore.HoldMaintenance(ctx, r.c.repo.Store(), r.c.host)
	if err != nil {
		return fmt.Errorf("lock out other defragmentations: %w", err)
	}
	defer release()
	if d, err := r.planNext(ctx); err != nil || len(d.Steps) == 0 {
		return err
	}
	if _, err := takeBackup(ctx, r.c, r.log, false); err != nil {
		return fmt.Errorf("take a backup first: %w", err)
	}
	for {
		d, err := r.planNext(ctx)
		if err != nil || len(d.Steps) == 0 {
			return err
		}
		last := len(d.Steps) == 1
		d.Steps = d.Steps[:1]
		r.log.Info("next member", "member", d.Steps[0].Name, "size", d.Steps[0].Size, "in_use", d.Steps[0].InUse)
		if _, err := r.etcd.Defrag(ctx, d, maintain.Options{}); err != nil {
			return fmt.Errorf("%w: %w", errNoRetry, etcdError{err})
		}
		if r.done = append(r.done, d.Steps[0].Member); last {
			r.log.Info("defragmented", "members", len(r.done))
			return nil
		}
		if err := wait.Sleep(ctx, time.Duration(r.c.cfg.Defrag.Pause)); err != nil {
			return err
		}
	}
}

// planNext returns the members that are left, if one of them can be defragmented now.
func (r *defragRun) planNext(ctx context.Context) (maintain.Defrag, error) {
	v, err := r.etcd.Look(ctx)
	if err == nil {
		_, err = v.OneCluster()
	}
	if err != nil {
		return maintain.Defrag{}, etcdError{err}
	}
	cfg := r.c.cfg.Defrag
	d := maintain.PlanDefrag(v, maintain.Rule{All: true})
	if d.Single && !cfg.AllowSingleMember {
		return d, fail.Refused(errors.New("the only member would not answer while it is defragmented"),
			"accept that with defrag.allow_single_member: true")
	}
	d.Steps = slices.DeleteFunc(d.Steps, func(s maintain.Step) bool {
		return s.Size-s.InUse < int64(cfg.MinReclaimable) || slices.Contains(r.done, s.Member)
	})
	// Also without steps: a member that does not answer may be the one with the large file.
	if err := checkAllHealthy(v, d); err != nil {
		// As text, since a refusal is final and this one may end in a moment.
		return d, fail.Hint(etcdError{errors.New(err.Error())}, hint.F("{steward health}"))
	}
	if len(d.Steps) == 0 {
		r.log.Info("nothing to defragment", "min_reclaimable", cfg.MinReclaimable.String())
		return d, nil
	}
	return d, r.checkNobodyAtWork(ctx)
}

// checkAllHealthy is stricter than `steward defrag`, which an operator watches.
func checkAllHealthy(v *probe.View, d maintain.Defrag) error {
	gates := slices.Concat(maintain.GatesOfDefrag(v, d, nil), membership.GateClusterOf(v).Alarms("NOSPACE"))
	if _, err := membership.PassGates(gates, "", nil); err != nil {
		return err
	}
	// A member that is still being defragmented can report its status.
	for _, a := range v.Answering() {
		if !a.Learner && !a.Quorum {
			return fmt.Errorf("%s answers no linearizable read", v.Agreed().NameOf(a.MemberID))
		}
	}
	return nil
}

func (r *defragRun) checkNobodyAtWork(ctx context.Context) error {
	if r.c.readPause(ctx, firstPauseLimit) {
		return errPaused
	}
	current, err := planstore.Open(r.c.repo.Repo, r.c.spool, func(string, ...any) {}).Current(ctx)
	if err == nil && current.Open {
		return fail.Hint(fmt.Errorf("plan %s is open", current.ID), hint.F("{steward plan list}"))
	}
	return err
}
