package change

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"filippo.io/age"

	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/membership"
)

// Site is where a party's part of a plan is executed.
type Site struct {
	// Access reaches the cluster. The members in the plan are asked as well as its endpoints.
	Access probe.Access
	// Backup takes a backup now, verifies it, and returns its ID.
	Backup func(ctx context.Context, say func(format string, a ...any)) (string, error)
	Host   *Host // nil: only the cluster is changed
	Pace   Pace  // zero: the normal one

	// Ask, unless nil, reports whether a person agrees to something that the plan did not show.
	Ask func(ctx context.Context, question string) bool
	// Identities, unless nil, returns those that decrypt the CA's key.
	Identities func(context.Context) ([]age.Identity, error)
	// CheckData says why the data on this machine may be renamed, or refuses that. Without it, none may.
	CheckData func(context.Context) (disk.Reason, error)
	// Certified, unless nil, updates Access once this machine has received its certificates.
	Certified func() error

	strayAsked, strayMayGo bool        // the question of [local.mayStopStray], and its answer
	weighed                disk.Reason // the answer of CheckData
}

// Actions returns the actions of all plans that package membership makes.
func (s *Site) Actions() plan.Actions {
	return plan.Actions{
		membership.ActionBackup:       {Do: s.do((*job).takeBackup)},
		membership.ActionConfirmDead:  {Do: s.do((*job).confirmDead)},
		membership.ActionMoveLeader:   {Do: s.do((*job).moveLeaderAway)},
		membership.ActionRemoveMember: {Do: s.do((*job).removeMember)},
		membership.ActionWaitGone:     {Do: s.do((*job).waitGone)},
		membership.ActionAddMember:    {Do: s.do((*job).addMember), Undo: s.do((*job).evict)},
		membership.ActionWaitStarted:  {Do: s.do((*job).waitStarted)},
		membership.ActionCatchUp:      {Do: s.do((*job).catchUp)},
		membership.ActionPromote:      {Do: s.do((*job).promote)},
		membership.ActionUpdateMember: {Do: s.do((*job).updateMember), Undo: s.do((*job).restoreURLs)},
		membership.ActionVerify:       {Do: s.do((*job).verify)},
		membership.ActionRepoint:      {Do: s.do((*job).repoint), Undo: s.do((*job).repointBack)},

		membership.ActionRequestCertificates: {Do: s.doHere(host.Add, (*local).requestCertificates)},
		membership.ActionSignCertificates:    {Do: s.doHere("", (*local).signCertificates)},
		membership.ActionInstallCertificates: {
			Do:   s.doHere(host.Add, (*local).installCertificates),
			Undo: s.doHere("", (*local).uninstallCertificates),
		},
		membership.ActionStopReplaced: {
			Do:   s.doHere(host.Replace, (*local).stopReplaced),
			Undo: s.doHere("", (*local).resumeReplaced),
		},
		membership.ActionCheckMachine: {Do: s.doHere(host.Add, (*local).checkMachine)},
		membership.ActionConfigure:    {Do: s.doHere("", (*local).configure), Undo: s.doHere("", (*local).unconfigure)},
		membership.ActionStart:        {Do: s.doHere("", (*local).start), Undo: s.doHere("", (*local).stopStarted)},
		membership.ActionReaddress: {
			Do:   s.doHere(host.Other, (*local).readdress),
			Undo: s.doHere(host.Other, (*local).readdressBack),
		},
		membership.ActionStopRemoved: {
			Do:   s.doHere(host.Remove, (*local).stopRemoved),
			Late: s.doHere(host.Remove, (*local).checkStillRemoved),
		},
		membership.ActionSetAside: {
			Do:   s.doHere(host.Remove, (*local).setAside),
			Late: s.doHere(host.Remove, (*local).checkStillRemoved),
		},
	}
}

// job is a step that is being executed or undone.
type job struct {
	*client
	*plan.Task
	site  *Site
	basis membership.Basis
	// failure is the first failed start of this machine's etcd that the step has seen.
	failure *host.Cause
	// isUndoing keeps the guard of survey for a rollback, which is one more change.
	isUndoing bool
}

// local is a job on the machine of the member.
type local struct {
	*job
	*Host
	etcd *host.Workload // nil: none is set up
	// isDryRun says that the earlier steps have not run. A check then ignores what they would mend.
	isDryRun bool
}

func (s *Site) begin(t *plan.Task) (*job, error) {
	b, err := membership.BasisOf(*t.Plan)
	if err != nil {
		return nil, err
	}
	c := s.client(t.Say)
	c.access.Endpoints = slices.Concat(b.Endpoints(), s.Host.withoutStray(b, s.Access.Endpoints))
	return &job{client: c, Task: t, site: s, basis: b}, nil
}

func (s *Site) client(say func(string, ...any)) *client {
	return &client{access: s.Access, pace: cmp.Or(s.Pace, normalPace), say: say}
}

type action = func(context.Context, *plan.Task) error

// do makes an action of a job.
func (s *Site) do(f func(*job, context.Context) error) action {
	return func(ctx context.Context, t *plan.Task) error {
		j, err := s.begin(t)
		if err != nil {
			return err
		}
		return f(j, ctx)
	}
}

// doHere makes an action of a job on the member's machine, unless that machine refuses the operation.
func (s *Site) doHere(op host.Operation, f func(*local, context.Context) error) action {
	return s.do(func(j *job, ctx context.Context) error {
		l, err := j.here(op)
		if err != nil {
			return err
		}
		return f(l, ctx)
	})
}

func (j *job) here(op host.Operation) (*local, error) {
	h := j.site.Host
	if h == nil {
		return nil, fail.New(fail.Usage, errors.New("this part of the plan is for the member's own machine"),
			"run it there")
	}
	if op != "" {
		if err := h.Machine.Refuse(op); err != nil {
			return nil, err
		}
	}
	h, e, err := h.detect()
	return &local{job: j, Host: h, etcd: e}, err
}

// survey returns the cluster as it is now. It refuses if anything but the plan has changed the members,
// unless the plan has no change of its own left to make: a waiting pod joins as soon as there is room.
func (j *job) survey(ctx context.Context) (*membership.Cluster, error) {
	c, err := j.look(ctx)
	if err != nil || !j.isUndoing && hasAllChanges(c, j.basis) {
		return c, err
	}
	return c, j.basis.Outdated(c.ID, c.Specs())
}

// hasAllChanges reports whether the member list shows every change of a plan.
func hasAllChanges(c *membership.Cluster, b membership.Basis) bool {
	if to := b.Updates; to != nil {
		m, _ := c.Member(to.ID)
		isNew := !address.SameSet(to.PeerURLs, b.Updated().PeerURLs) ||
			address.SameSet(m.ClientURLs, to.ClientURLs)
		return c.ID == b.ClusterID && isNew && address.SameSet(m.PeerURLs, to.PeerURLs)
	}
	_, stays := c.Member(b.Removes)
	voter, _ := c.Member(b.Promotes)
	if b.Adds != nil {
		voter, _ = b.Added(c)
	}
	votes := voter.Name != "" && !voter.Learner
	return c.ID == b.ClusterID && !stays && (votes || b.Adds == nil && b.Promotes == 0)
}

// Configured is what a step has changed on a machine.
type Configured struct {
	Etcd  string         `json:"etcd"`
	Edits []control.Edit `json:"edits,omitempty"`
	Aside []string       `json:"aside,omitempty"`
}

// revert undoes the edits of this step. A run that was interrupted could not report them: then found has
// them.
func (l *local) revert(found func(tag string) []control.Edit) ([]control.Edit, error) {
	var out Configured
	done, err := l.Result(l.Step.Name, &out)
	if err != nil {
		return nil, err
	}
	if !done {
		out.Edits = found(l.Plan.ID)
	}
	return out.Edits, control.UndoEdits(l.Machine, l.Plan.ID, out.Edits)
}

// foundInEtcd returns the edits of a plan in the configuration of this machine's etcd.
func (l *local) foundInEtcd(tag string) []control.Edit {
	if l.etcd == nil {
		return nil
	}
	return control.EditsOf(l.Machine, l.etcd, tag)
}

// Pace is how long to wait for things.
type Pace struct {
	Poll       time.Duration // between two surveys
	Hold       time.Duration // a learner has caught up for this long
	NoProgress time.Duration // after which a learner is evicted
	Promote    time.Duration // to retry a promotion
	Retry      time.Duration // to retry a removal
	Add        time.Duration // to retry an addition, as etcd wants members connected for 5 s
	Dead       time.Duration // a member has been unreachable for this long
	Watch      time.Duration // and is watched for this long in any case
	Calm       time.Duration // a leader elected since the plan was made has led for this long
	Settle     time.Duration // a new leader has led for this long
	Start      time.Duration // to wait for a start
}

var normalPace = Pace{
	Poll: time.Second, Hold: 10 * time.Second, NoProgress: 5 * time.Minute, Promote: 10 * time.Minute,
	Retry: 5 * time.Minute, Add: 30 * time.Second, Dead: time.Minute, Watch: 10 * time.Second,
	Calm: time.Minute, Settle: 5 * time.Second, Start: 2 * time.Minute,
}

// takeBackup precedes every change.
func (j *job) takeBackup(ctx context.Context) error {
	if _, err := j.survey(ctx); err != nil {
		return err
	}
	if j.site.Backup == nil {
		return fail.New(fail.Usage, errors.New("cannot take a backup: no store is configured"),
			"name a store with --store URL")
	}
	id, err := j.site.Backup(ctx, j.say)
	if err != nil {
		return fmt.Errorf("take a backup before the change: %w", err)
	}
	j.Output = map[string]string{"backup": id}
	return nil
}
