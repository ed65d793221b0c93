package membercmd

import (
	"context"
	"errors"
	"net"
	"slices"
	"time"

	"etcd-steward/cmd/internal/daemon/status"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/plancmd"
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

// changeGroups are the shared flags of every command that plans a change of members.
const changeGroups = command.Changing | command.Spool | command.State | command.DryRun

const (
	lookupTimeout = 5 * time.Second
	// calmAfter is how long package membership wants a leader to have led, and calmWaits how often that is
	// waited for.
	calmAfter = time.Minute
	calmWaits = 3
)

// changeOptions are those of every such command.
type changeOptions struct {
	force  string
	noWait bool
	kind   changeKind
	// kit is set for a command that can be typed on an empty machine.
	kit KitRestorer
	// again is set for a change that follows the one that was typed. It resumes this one.
	again hint.Text
}

func (o *changeOptions) flags(own ...*command.Flag) []*command.Flag {
	return append(own, plancmd.ForceFlag(&o.force))
}

func (o *changeOptions) noWaitFlag() *command.Flag {
	return command.Bool(&o.noWait, "no-wait", "leave the plan open for the new machine, and resume it later")
}

// A request is the change that a command line asks for.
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
func (o *changeOptions) changeMembers(ctx context.Context, s *command.Session, want request) error {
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
	d, err := draftWhenCalm(ctx, s.Call, func() (_ membership.Origin, err error) {
		seen, err = m.survey(ctx, want.op, o.force)
		return seen, err
	}, want.draft)
	if err != nil && want.goal.isReached(seen.View) {
		return plancmd.AnswerReached(s, want.goal.member+" "+want.goal.text)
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
	m.site.CheckData = guardData(s, m.site, p, o.force != "")
	err = m.site.CheckData(ctx) // before a person is asked, and again once etcd is stopped
	if err != nil {
		return err
	}
	return m.Propose(ctx, p, proposal{change: c, session: s}, nil, func(r *plan.Runner) error {
		c.Runner = r
		if err := m.inviteOthers(ctx, c); err != nil {
			return err
		}
		return o.carryOut(ctx, m, c)
	})
}

// beginChange prepares this machine, and opens the plans.
func (o *changeOptions) beginChange(ctx context.Context, s *command.Session, want request,
) (*memberChange, error) {
	joins := o.kit != nil && !o.noWait && !s.NoStore() && becomesMember(ctx, s, want)
	if joins {
		err := o.kit.restoreBeforePlan(ctx, s, want.member, o.kind.setAside)
		if err != nil {
			return nil, err
		}
	}
	all, err := o.openPlans(ctx, s)
	if err != nil {
		return nil, err
	}
	m, err := newMemberChange(all, want.op)
	if err != nil {
		return nil, err
	}
	m.joins = joins
	isWatched := s.Parent == nil && s.Interactive() && term.IsTerminal(s.Stdout)
	m.Brief = isWatched && !s.IsWide() && !s.Flags.DryRun && (want.op == host.Replace || want.op == host.Add)
	m.site.Host.SetAside, m.site.Host.Image = o.kind.setAside, o.kind.image
	return m, nil
}

// openPlans uses the local store if none is configured. A dry run does not create it: then Store is nil.
func (o *changeOptions) openPlans(ctx context.Context, s *command.Session) (*plancmd.Plans, error) {
	if o.noWait && s.NoStore() {
		return nil, fail.New(fail.Usage, errors.New("no store configured, so --no-wait can invite no machine"),
			plancmd.NeedsSharedStore)
	}
	use := s.UseLocalStore
	if s.Flags.DryRun {
		use = s.FindLocalStore
	}
	if err := use(); err != nil || s.Config.Store == "" {
		return &plancmd.Plans{Session: s}, err
	}
	all, err := plancmd.Open(ctx, s)
	if err == nil {
		all.NoLock = all.Store.CheckLock(ctx)
	}
	return all, err
}

// draftWhenCalm waits if only a recent election stands in the way of a plan, as after a restore.
func draftWhenCalm(ctx context.Context, c *command.Call, survey func() (membership.Origin, error),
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

// memberChange is a command that changes the members of a cluster.
type memberChange struct {
	*plancmd.Plans
	site *change.Site
	// joins is set if this machine is to become a member, and has a store.
	joins bool
	// planned is the survey for a new plan.
	planned *probe.View
}

// newMemberChange checks what it can without the cluster, and before a person is asked.
func newMemberChange(all *plancmd.Plans, op host.Operation) (*memberChange, error) {
	if _, err := all.Config.Recipients(); err != nil && all.Store != nil {
		return nil, err
	}
	site, err := all.Site()
	if err != nil {
		return nil, err
	}
	return &memberChange{Plans: all, site: site}, site.Host.Machine.Refuse(op)
}

// survey returns what a plan is made from.
func (m *memberChange) survey(ctx context.Context, op host.Operation, force string,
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
	v, err := probe.Settled(ctx, access,
		probe.Options{Hash: true, HashTimeout: plancmd.HashTimeout, Metrics: op == host.Replace})
	if err != nil {
		return membership.Origin{}, err
	}
	origin := membership.Origin{
		View: v, At: platform.CurrentMoment(), Host: command.Hostname(), Force: force,
		Like: site.Host.Like(v), Signs: site.CanSign(v), Place: command.RestorePlace(s, site.Host.Machine),
		Lookup: func(name string) ([]string, error) {
			ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
			defer cancel()
			return net.DefaultResolver.LookupHost(ctx, name)
		},
	}
	if cl, err := s.Cluster(); err == nil {
		known := status.Ask(ctx, s.Config.Listen).Cluster(cl.Name)
		origin.LedSince = checkup.LeaderAge(known, v, time.Now())
		if s.Parent != nil && checkup.LeaderDied(known, v) { // the incident that is being repaired
			origin.LedSince = 0
		}
	}
	return origin, nil
}

// adviseEndpoints completes the error of a new member's machine that has found no other member.
func (m *memberChange) adviseEndpoints(v *probe.View, err error) error {
	if !m.joins || v == nil || len(v.Answering()) > 0 || m.Given(&m.Flags.Endpoints) {
		return err
	}
	return fail.Hint(err, hint.F("name a healthy member with --endpoints URL; %s", fail.AdviceOf(err)))
}

// inviteOthers prints the commands for the other machines of a new plan.
func (m *memberChange) inviteOthers(ctx context.Context, c *change.Operation) error {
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
		lines = append(lines, hint.Parse(line).Map(func(next hint.Command) hint.Command {
			return hint.Command{Words: slices.Concat(next.Words, loginFlags(m.Session))}
		}))
	}
	return m.Invite(c.Runner, c.Plan, lines...)
}

// carryOut executes this machine's parties of an open plan.
func (o *changeOptions) carryOut(ctx context.Context, m *memberChange, c *change.Operation) error {
	p := c.Plan
	if o.noWait {
		m.Note("the plan is open; to resume it here: %s",
			hint.F("{steward plan run %s --party %s}", p.ID, membership.Operator))
		return m.ShowStatus(ctx, p.ID)
	}
	if m.site.CheckData == nil { // the plan is resumed
		m.site.CheckData = guardData(m.Session, m.site, p, o.force != "")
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
		return finishMachine(ctx, m.Session, c.Basis, o.force)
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
