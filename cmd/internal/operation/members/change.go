package members

import (
	"context"
	"errors"
	"net"
	"slices"
	"time"

	"etcd-steward/cmd/internal/daemon/status"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/platform"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
	"etcd-steward/membership"
	"etcd-steward/membership/change"
)

const (
	lookupTimeout = 5 * time.Second
	// calmAfter is how long package membership wants a leader to have led, and calmWaits how often that is
	// waited for.
	calmAfter = time.Minute
	calmWaits = 3
)

// The operations that change members.
var (
	AddOperation     = changeOperation("add", "NAME PEER_URL")
	ReplaceOperation = changeOperation("replace", "MEMBER")
	RemoveOperation  = changeOperation("remove", "MEMBER")
	PromoteOperation = changeOperation("promote", "MEMBER")
	UpdateOperation  = changeOperation("update", "MEMBER PEER_URL")

	JoinOperation       = session.Operation{Command: "member join", Args: "PLAN", Changes: session.ChangesSystem}
	MoveLeaderOperation = session.Operation{
		Command: "member move-leader", Args: "[MEMBER]", Changes: session.ChangesSystem,
	}
)

func changeOperation(name, args string) session.Operation {
	return session.Operation{Command: "member " + name, Args: args, Changes: session.ChangesSystem, Infer: true}
}

// Options are those of every change of members.
type Options struct {
	Kind
	// Force is the reason for overriding soft preconditions.
	Force string
	// NoWait leaves the plan open for the new machine.
	NoWait bool
	// IsRepair says that the death of the last leader is the incident itself, and no sign of unrest.
	IsRepair bool
	// again is set for a change that follows the one that was typed. It resumes this one.
	again hint.Text
}

// A request is the change that was asked for.
type request struct {
	kind string
	op   host.Operation
	// member and peerURL are as they were typed for an addition or a replacement.
	member, peerURL string
	draft           func(membership.Origin) (plan.Plan, error)
	// matches reports whether an earlier plan of this kind makes the same change.
	matches func(membership.Basis) bool
	goal    goal
}

// changeMembers plans a change or resumes it, asks, and executes this machine's part of it.
func (o *Options) changeMembers(ctx context.Context, s *session.Session, want request) error {
	m, err := o.beginChange(ctx, s, want)
	if err != nil {
		return err
	}
	if earlier, err := m.settleEarlier(ctx, want); err != nil {
		return err
	} else if earlier != nil {
		return o.resume(ctx, m, earlier)
	}
	var seen membership.Origin
	d, err := draftWhenCalm(ctx, s, func() (_ membership.Origin, err error) {
		seen, err = m.Survey(ctx, want.op, *o)
		return seen, err
	}, want.draft)
	if err != nil && want.goal.isReached(seen.View) {
		return plans.AnswerReached(s, want.goal.member+" "+want.goal.text)
	}
	if err != nil {
		return m.adviseEndpoints(seen.View, err)
	}
	m.planned = seen.View
	p, err := plan.New(d)
	if err != nil {
		return err
	}
	c, err := o.cast(m, p)
	if err != nil {
		return err
	}
	if err := membership.NewChangeLock(m.site.Access, p, c.Basis, s.Note).CheckFree(ctx); err != nil {
		return err
	}
	m.site.CheckData = guardData(s, m.site, p, o.Force != "")
	_, err = m.site.CheckData(ctx) // before a person is asked, and again once etcd is stopped
	checked := ""
	if err == nil && s.Flags.DryRun && c.Joins {
		checked, err = c.Here(), c.CheckMachine(ctx)
	}
	if err != nil {
		return err
	}
	return m.Propose(ctx, p, proposal{change: c, session: s}, checked, func(r *plan.Runner) error {
		c.Runner = r
		if err := m.inviteOthers(ctx, c); err != nil {
			return err
		}
		return o.carryOut(ctx, m, c)
	})
}

// beginChange prepares this machine, and opens the plans.
func (o *Options) beginChange(ctx context.Context, s *session.Session, want request,
) (*Change, error) {
	adds := want.op == host.Replace || want.op == host.Add
	joins := adds && o.again.IsZero() && !o.NoWait && !s.NoStore() && becomesMember(ctx, s, want)
	if joins {
		err := restoreBeforePlan(ctx, s, want.member, o.SetAside)
		if err != nil {
			return nil, err
		}
	}
	all, err := o.openPlans(ctx, s)
	if err != nil {
		return nil, err
	}
	m, err := NewChange(all, want.op)
	if err != nil {
		return nil, err
	}
	m.joins = joins
	isWatched := s.Interactive() && term.IsTerminal(s.Stdout)
	m.Brief = isWatched && !s.IsWide() && !s.Flags.DryRun && adds
	m.site.Host.SetAside, m.site.Host.Image = o.SetAside, o.Image
	return m, nil
}

// openPlans uses the local store if none is configured. A dry run does not create it: then Store is nil.
func (o *Options) openPlans(ctx context.Context, s *session.Session) (*plans.Plans, error) {
	if o.NoWait && s.NoStore() {
		return nil, fail.New(fail.Usage, errors.New("no store configured, so --no-wait can invite no machine"),
			plans.NeedsSharedStore)
	}
	use := s.UseLocalStore
	if s.Flags.DryRun {
		use = s.FindLocalStore
	}
	if err := use(); err != nil || s.Config.Store == "" {
		return &plans.Plans{Session: s}, err
	}
	all, err := plans.Open(ctx, s)
	if err == nil {
		all.NoLock = all.Store.CheckLock(ctx)
	}
	return all, err
}

// draftWhenCalm waits if only a recent election stands in the way of a plan, as after a restore.
func draftWhenCalm(ctx context.Context, c *session.Session, survey func() (membership.Origin, error),
	draft func(membership.Origin) (plan.Plan, error),
) (plan.Plan, error) {
	for waits := 0; ; waits++ {
		from, err := survey()
		if err != nil {
			return plan.Plan{}, err
		}
		d, err := draft(from)
		if err == nil || waits == calmWaits {
			return d, err
		}
		left := calmAfter - from.LedSince
		from.LedSince = 0
		if d, err = draft(from); err != nil {
			return d, err
		}
		c.Note("the leader has just changed: the change waits %v for it to be stable", left.Round(time.Second))
		if c.Flags.DryRun {
			return d, nil
		}
		if err := wait.Sleep(ctx, left); err != nil {
			return d, err
		}
	}
}

// A Change is an operation that changes the members of a cluster.
type Change struct {
	*plans.Plans
	site *change.Site
	// joins is set if this machine is to become a member, and has a store.
	joins bool
	// planned is the survey for a new plan.
	planned *probe.View
}

// NewChange checks what it can without the cluster, and before a person is asked.
func NewChange(all *plans.Plans, op host.Operation) (*Change, error) {
	if _, err := all.Config.Recipients(); err != nil && all.Store != nil {
		return nil, err
	}
	site, err := all.Site()
	if err != nil {
		return nil, err
	}
	return &Change{Plans: all, site: site}, site.Host.Machine.Refuse(op)
}

// Survey returns what a plan is made from.
func (m *Change) Survey(ctx context.Context, op host.Operation, o Options,
) (membership.Origin, error) {
	s, site, access := m.Session, m.site, m.site.Access
	if wider, err := s.ReadAccess(); err == nil && (op == host.Add || op == host.Replace) {
		// A new machine's etcd is down. Only the first source, its own settings, may lead to a change.
		access.Others = wider.Others[:1]
		// Those of kubeadm's first master name no other member. One that another source names must show a
		// certificate of this machine's authority, which proves the cluster unless two etcds share it.
		if m.joins && len(site.Host.Machine.Etcds) == 1 && access.TLS != nil && access.TLS.RootCAs != nil {
			access.Others = wider.Others
		}
	}
	v, err := plans.Compare(s, op == host.Replace, func(asked probe.Options) (*probe.View, error) {
		return probe.Settled(ctx, access, asked)
	})
	if err != nil {
		return membership.Origin{}, err
	}
	origin := membership.Origin{
		View: v, At: platform.CurrentMoment(), Host: session.Hostname(), Force: o.Force,
		Like: site.Host.Like(v), Signs: site.CanSign(v), Place: session.RestorePlace(s, site.Host.Machine),
		Lookup: func(name string) ([]string, error) {
			ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
			defer cancel()
			return net.DefaultResolver.LookupHost(ctx, name)
		},
	}
	if cl, err := s.Cluster(); err == nil {
		known := status.Ask(ctx, s.Config.Listen).Cluster(cl.Name)
		origin.LedSince = checkup.LeaderAge(known, v, time.Now())
		if o.IsRepair && checkup.LeaderDied(known, v) {
			origin.LedSince = 0
		}
	}
	return origin, nil
}

// adviseEndpoints completes the error of a new member's machine that has found no other member.
func (m *Change) adviseEndpoints(v *probe.View, err error) error {
	if !m.joins || v == nil || len(v.Answering()) > 0 || m.IsSet(session.Endpoints) {
		return err
	}
	return fail.Hint(err, hint.F("name a healthy member with --endpoints URL; %s", fail.AdviceOf(err)))
}

// inviteOthers prints the commands for the other machines of a new plan.
func (m *Change) inviteOthers(ctx context.Context, c *change.Operation) error {
	if cl, _ := m.Cluster(); c.Plan.Kind == membership.KindRemove && checkup.IsInPods(cl) {
		m.Note("afterwards, lower the replicas: the member stays out only as long as its pod lives")
		return nil
	}
	if m.IsAlone() {
		return nil
	}
	if !c.Joins {
		noteEmptyMachine(ctx, m.Plans, c.Basis)
	}
	var lines []hint.Text
	for _, line := range c.Invitations() {
		lines = append(lines, line.Map(func(next hint.Command) hint.Command {
			return hint.Command{Words: slices.Concat(next.Words, loginFlags(m.Session))}
		}))
	}
	return m.Invite(c.Runner, c.Plan, lines...)
}

// carryOut executes this machine's parties of an open plan.
func (o *Options) carryOut(ctx context.Context, m *Change, c *change.Operation) error {
	p := c.Plan
	if o.NoWait {
		m.Note("the plan is open; to resume it here: %s",
			hint.F("{steward plan run %s --party %s}", p.ID, membership.Operator))
		return m.ShowStatus(ctx, p.ID)
	}
	if m.site.CheckData == nil { // the plan is resumed
		m.site.CheckData = guardData(m.Session, m.site, p, o.Force != "")
	}
	if err := equipRunner(m.Plans, c.Runner, p, m.site, m.planned); err != nil {
		return err
	}
	if c.Joins { // `steward plan run` lacks --set-aside and --image
		c.Runner.Resume = o.again.Or(hint.Plain("the same command"))
	}
	if err := c.Run(ctx); err != nil {
		return err
	}
	if err := m.ShowStatus(ctx, p.ID); err != nil {
		return err
	}
	if m.IsAlone() {
		m.noteLeftWithoutStore(ctx, c)
	}
	if c.Joins && o.again.IsZero() {
		return finishMachine(ctx, m.Session, c.Basis, *o)
	}
	return nil
}

// A goal is the state of a member that a request asks for.
type goal struct {
	member string
	holds  func(membership.Member) bool
	text   string // follows the member's name
}

// isReached wants the member to work, too: a dead one with the right name is not what was asked for.
func (g goal) isReached(v *probe.View) bool {
	if g.holds == nil || v == nil {
		return false
	}
	c, err := membership.Read(v)
	if err != nil {
		return false
	}
	m, err := c.Find(g.member)
	return err == nil && c.Up(m) && g.holds(m)
}
