package change

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/plan"
	"etcd-steward/membership"
)

// job is a step that is being executed or undone.
type job struct {
	*client
	*plan.Task
	site  *Site
	basis membership.Basis
	// failure is the first failed start of this machine's etcd that the step has seen.
	failure *control.Failure
	// isUndoing keeps the guard of survey for a rollback, which is one more change.
	isUndoing bool
}

// local is a job on the machine of the member.
type local struct {
	*job
	*Host
	etcd *host.Workload // nil: none is set up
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
