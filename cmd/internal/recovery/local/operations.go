package local

import (
	"context"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/operation/backups"
	"etcd-steward/cmd/internal/operation/certificates"
	"etcd-steward/cmd/internal/operation/members"
	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/operation/restores"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/platform"
	"etcd-steward/membership"
	"etcd-steward/restore/planner"
	"etcd-steward/restore/survivor"
)

// A call is an operation with its options. Its line is what a person would type for it, and is only shown.
type call struct {
	session.Operation
	arguments []string
	flags     []session.Flag
	run       func(context.Context, *session.Session) error
}

func callOf(op session.Operation, flags []session.Flag, run func(context.Context, *session.Session) error,
	arguments ...string,
) call {
	return call{op, arguments, flags, run}
}

func (j *job) sessionOf(c call, inherited session.Shared) *session.Session {
	s := j.Base.Step(c.Operation, inherited)
	s.Line = s.Line.With(c.flags...)
	s.Line.Arguments, s.Manner, s.Links = c.arguments, j.Manner, j.secrets.Loan.Links
	s.Person.HasAgreed, s.Person.Recipients = j.Agreed, j.secrets.Recipients
	s.Stdout = io.Discard
	if j.Base.JSON() {
		s.Stdin = strings.NewReader("") // nobody is asked
	}
	return s
}

func (j *job) execute(ctx context.Context, s *session.Session, c call) (err error) {
	defer platform.SetHeapLimit(math.MaxInt64) // an operation that streams has set a limit for itself
	if s.Person.Identities, err = j.secrets.decrypting(); err != nil {
		return err
	}
	return s.Run(ctx, func(ctx context.Context) error { return c.run(ctx, s) })
}

// take makes a call. Its answer is a part of the progress, unless it only lists a plan's steps again.
func (j *job) take(ctx context.Context, c call) error {
	s := j.sessionOf(c, j.Base.Shared())
	j.Base.Note("running: %s", s.Command(s.Words(c.flags...)).Elsewhere())
	if j.Action.Weight() < recovery.Rejoin.Weight() && j.Action != recovery.Readdress {
		s.Stdout = s.Stderr
	}
	if j.Wide && j.Action.IsRestore() {
		s.Flags.Output = "wide"
	}
	return j.execute(ctx, s, c)
}

// dryRun returns the error with which a call would refuse now.
func (j *job) dryRun(ctx context.Context, c call) error {
	s := j.sessionOf(c, j.Base.Shared())
	s.Flags.DryRun = true
	return j.execute(ctx, s, c)
}

// CanAsk reports whether a step can be asked with [DryRun]. The others have no dry run, would download a
// backup for it, or begin with a stop of etcd, before which their checks would fail.
func (s Step) CanAsk() bool {
	isFile := s.Action == recovery.Rewind && s.Rewind.File != ""
	return isFile || (!s.StopFirst && slices.Contains([]recovery.Action{
		recovery.Rejoin, recovery.Remove, recovery.Readdress, recovery.FreeSpace, recovery.Disarm,
		recovery.Renew,
	}, s.Action))
}

// call returns the operation that carries the order out.
func (j *job) call() call {
	switch j.Action { //nolint:exhaustive // the others need no operation
	case recovery.Renew:
		return j.renewal()
	case recovery.RestoreKit:
		return j.kit(j.Kit)
	case recovery.Continue:
		return j.continuation()
	case recovery.Resume:
		return j.resumption()
	case recovery.Survive, recovery.Restore, recovery.Rewind:
		return j.restoration()
	}
	// This machine's own etcd may be on another side than the one that is kept.
	c := j.onCluster()
	c.flags = append(c.flags, session.Endpoints.To(j.Endpoints...))
	return c
}

func (j *job) onCluster() call {
	m, repair := j.Member, members.Options{IsRepair: true}
	switch j.Action { //nolint:exhaustive // see call
	case recovery.Rejoin:
		return j.rejoining()
	case recovery.Remove:
		return callOf(members.RemoveOperation, nil, func(ctx context.Context, s *session.Session) error {
			return members.Remove(ctx, s, repair, m.ID)
		}, m.ID)
	case recovery.MoveLeader:
		return callOf(members.MoveLeaderOperation, nil, func(ctx context.Context, s *session.Session) error {
			return members.MoveLeader(ctx, s, m.ID)
		}, m.ID)
	case recovery.FreeSpace:
		return callOf(members.NospaceOperation, nil, func(ctx context.Context, s *session.Session) error {
			return members.FreeSpace(ctx, s, members.NospaceOptions{})
		})
	case recovery.Disarm:
		return callOf(members.DisarmOperation, nil, func(ctx context.Context, s *session.Session) error {
			return members.Disarm(ctx, s, members.DisarmOptions{})
		})
	case recovery.Adopt:
		return callOf(backups.TakeOperation, []session.Flag{session.Switch("adopt", true)}, adopt)
	case recovery.Readdress:
		return callOf(members.UpdateOperation, nil, func(ctx context.Context, s *session.Session) error {
			return members.Update(ctx, s, repair, m.Name, membership.Address{PeerURLs: []string{m.PeerURL}})
		}, m.Name, m.PeerURL)
	}
	return call{run: func(context.Context, *session.Session) error {
		return fmt.Errorf("this release has no step %q", j.Action)
	}}
}

func adopt(ctx context.Context, s *session.Session) error {
	taken, err := backups.Take(ctx, s, backups.TakeOptions{Adopt: true})
	if err == nil {
		s.Note("backup %s: revision %d, %s", taken.ID, taken.Database.Revision, taken.Confirmation)
	}
	return err
}

func (j *job) rejoining() call {
	m, o := j.Member, members.Options{SetAside: j.SetAside, Force: j.Reason, IsRepair: true}
	flags := []session.Flag{session.Switch("set-aside", o.SetAside), session.Valued("force", o.Force)}
	if m.ID == "" {
		return callOf(members.AddOperation, flags, func(ctx context.Context, s *session.Session) error {
			return members.Add(ctx, s, o, membership.Newcomer{Name: m.Name, PeerURL: m.PeerURL})
		}, m.Name, m.PeerURL)
	}
	flags = append([]session.Flag{session.Valued("name", m.Name), session.Valued("peer-url", m.PeerURL)}, flags...)
	return callOf(members.ReplaceOperation, flags, func(ctx context.Context, s *session.Session) error {
		return members.Replace(ctx, s, o, membership.Replacement{Who: m.ID, Name: m.Name, PeerURL: m.PeerURL})
	}, m.ID)
}

// resumption continues a change of members: as its new member if the order names one.
func (j *job) resumption() call {
	if j.Member == (recovery.Member{}) {
		return callOf(plans.RunOperation, nil, func(ctx context.Context, s *session.Session) error {
			return plans.Resume(ctx, s, j.Plan, members.Kind{})
		}, j.Plan)
	}
	return callOf(members.JoinOperation, nil, func(ctx context.Context, s *session.Session) error {
		return members.Join(ctx, s, j.Plan, plans.JoinOptions{Code: j.secrets.PlanCode}, members.Kind{})
	}, j.Plan)
}

func (j *job) renewal() call {
	m := j.Base.Machine()
	o := certificates.RecoverOptions{Kubernetes: m.Kubelet != nil || len(m.Parts) > 0}
	o.Leave = func(tasks string) { j.left = tasks }
	flags := []session.Flag{session.Switch("kubernetes", o.Kubernetes)}
	return callOf(certificates.RecoverOperation, flags, func(ctx context.Context, s *session.Session) error {
		return certificates.Recover(ctx, s, o)
	})
}

func (j *job) kit(o planner.KitOptions) call {
	flags := []session.Flag{
		session.Valued("ca-key", o.CAKeys...), session.Valued("map", o.Map...), session.Switch("others-stay", o.OthersStay),
	}
	return callOf(restores.KitOperation, flags, func(ctx context.Context, s *session.Session) error {
		return restores.Kit(ctx, s, o)
	})
}

// kind lets a restore invite the other masters through this run, and keep what its aftermath needs.
func (j *job) kind(s *session.Session) restores.Kind {
	marks := marksOf(j.Base)
	return restores.Kind{Kit: j.Kit, Recovery: &restores.Recovery{
		Agreed: func(ctx context.Context) error {
			if len(j.Removes) > 0 { // for the cluster that a rollback brings back
				defer shareFormer(ctx, s, true)
			}
			return members.Dismiss(ctx, s, j.Removes)
		},
		KeepKeys: func(keys []byte) error { return marks.write(keysMark, string(keys)) },
		Opened: func(p restores.OpenPlan) error {
			j.opened(p)
			return marks.notePlan(p.ID, request{
				Typed: j.Point, Resolved: strings.Join(s.Words(j.Rewind.Flags()...), " "), File: j.Rewind.File,
			})
		},
	}}
}

// keepTasks keeps what a restore has left for the person, until [HandOver].
func (j *job) keepTasks(ctx context.Context, done *restores.Finished, failure error) error {
	if failure != nil {
		return failure
	}
	if tasks := done.Tasks(ctx, j.Again); tasks != "" {
		return marksOf(j.Base).write(leftMark, tasks)
	}
	return nil
}

func (j *job) continuation() call {
	flags := []session.Flag{session.Valued("without", j.Gone...), session.Valued("ca-key", j.Kit.CAKeys...)}
	return callOf(restores.ContinueOperation, flags, func(ctx context.Context, s *session.Session) error {
		done, err := restores.Continue(ctx, s, restores.ContinueOptions{
			Kind: j.kind(s), Late: j.Gone, Join: plans.JoinOptions{Code: j.secrets.PlanCode},
		})
		return j.keepTasks(ctx, done, err)
	})
}

// restoration plans a restore from the store, or from this machine's disk.
func (j *job) restoration() call {
	var to Rewind
	if j.Action == recovery.Rewind {
		to = j.Rewind
	}
	to.Gone = slices.Concat(to.Gone, j.Gone)
	o := restores.PlanOptions{Point: to.point()}
	o.Cluster.Gone, o.Cluster.Removed, o.Cluster.Single = to.Gone, j.Removes, len(j.Members) == 1
	var listed []string
	for _, m := range j.Members {
		listed = append(listed, m.Name+"="+m.PeerURL)
	}
	if !o.Cluster.Single {
		o.Cluster.InitialCluster = strings.Join(listed, ",")
	}
	flags := append(to.Flags(), session.Switch("single", o.Cluster.Single),
		session.Valued("initial-cluster", o.Cluster.InitialCluster), session.Valued("ca-key", j.Kit.CAKeys...))
	if j.Action == recovery.Survive {
		flags = append(flags, session.Switch("plan", true), session.Valued("force", j.Reason), session.Valued("use", j.Use))
		return callOf(restores.SurviveOperation, flags, func(ctx context.Context, s *session.Session) error {
			o.Kind = j.kind(s)
			done, err := restores.Survive(ctx, s,
				restores.SurviveOptions{ByPlan: true, Plan: o, Force: j.Reason, Use: survivor.Side(j.Use)})
			return j.keepTasks(ctx, done.Finished, err)
		})
	}
	flags = append(flags, session.Valued("timeline", j.Timeline))
	return callOf(restores.PlanOperation, flags, func(ctx context.Context, s *session.Session) (err error) {
		o.Kind = j.kind(s)
		o.Kit.Map = to.Map
		if j.Timeline != "" {
			if o.At.Timeline, err = object.ParseTimeline(j.Timeline); err != nil {
				return err
			}
		}
		done, err := restores.Plan(ctx, s, o)
		return j.keepTasks(ctx, done, err)
	})
}
