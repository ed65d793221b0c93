package members

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/address"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/membership"
	"etcd-steward/membership/change"
)

// Kind is that of the plans that add, replace, remove, promote or update a member. It has the choices of a
// machine that becomes a member.
type Kind struct {
	plans.Base
	// SetAside stops an etcd of another cluster, and renames data that is in the way.
	SetAside bool
	// Image is etcd's, on a kubelet's machine without its manifest.
	Image string
}

// Owns implements [plans.Kind].
func (Kind) Owns(name string) bool {
	return slices.Contains([]string{
		membership.KindAdd, membership.KindReplace, membership.KindRemove, membership.KindPromote,
		membership.KindUpdate,
	}, name)
}

// Prepare implements [plans.Kind].
func (k Kind) Prepare(_ context.Context, j *plans.Joined) error {
	if err := inferEtcd(j); err != nil {
		return err
	}
	site, err := j.Site()
	if err != nil {
		return err
	}
	site.Host.SetAside, site.Host.Image = k.SetAside, k.Image
	cl, err := j.Cluster()
	if err != nil {
		return err
	}
	if err := ReachAsMember(site, *cl, j.Plan); err != nil {
		return err
	}
	site.CheckData = guardData(j.Session, site, j.Plan, false)
	return equipRunner(j.Plans, j.Runner, j.Plan, site, nil)
}

// inferEtcd chooses the etcd that a plan is about, on a machine that has several. The data of a new member
// do not show that, but its peer URL does.
func inferEtcd(j *plans.Joined) error {
	b, err := membership.BasisOf(*j.Plan)
	if err != nil || j.IsSet(session.Etcd) {
		return err
	}
	if b.Adds == nil {
		return plans.InferEtcd(j.Session, j.Plan)
	}
	e := j.Machine().EtcdForPeer(b.Adds.PeerURL)
	if e == nil {
		return nil
	}
	j.Target.Etcd = e.Name
	return j.Reconfigure()
}

// equipRunner prepares a runner for a change of members, whichever command executes it.
func equipRunner(all *plans.Plans, r *plan.Runner, p *plan.Plan, site *change.Site, seen *probe.View,
) error {
	b, err := membership.BasisOf(*p)
	if err != nil {
		return err
	}
	access := site.Access
	if b.Adds != nil { // a package's empty etcd on the new machine can have the cluster's IDs
		access.Endpoints = slices.DeleteFunc(slices.Clone(access.Endpoints), address.IsLoopback)
	}
	access.Endpoints = slices.Concat(b.Endpoints(), access.Endpoints)
	// A member that answers may be the one whose changes were recorded.
	_, isDead := p.Step(membership.ActionConfirmDead)
	switch {
	case all.NoStore():
		site.Backup = localBackup{all.Session, access, p.ID}.take
	case isDead && p.Kind == membership.KindReplace:
		site.Backup = logOrBackup{all.Session, access, b, seen}.take
	}
	r.Actions, r.AwaitRepair = site.Actions(), true
	r.Invitation = func(p *plan.Plan, party string) string {
		run := hint.F("{steward plan run %s --party %s}", p.ID, party)
		if b.Adds != nil && party == b.Adds.Name {
			run = hint.F("{steward member join %s}", p.ID)
		}
		return hint.F("{%s %s %s}", run, loginFlags(all.Session), all.StoreFlags()).String()
	}
	all.Abridge(r, func(plan.Step) {}) // the actions say what they change
	membership.NewChangeLock(site.Access, p, b, all.Note).Guard(r)
	return nil
}

// loginFlags returns the flags with which another machine logs in as this one does. They have no password.
func loginFlags(s *session.Session) []string {
	cl, err := s.Cluster()
	if err != nil || cl.Username == "" {
		return nil
	}
	user, _, _ := strings.Cut(cl.Username, ":")
	return []string{"--user", user, "--password-file", cmp.Or(cl.PasswordFile, "FILE")}
}

// partiesHere returns the parties that this machine has claimed, or that no other one can.
func partiesHere(j *plans.Joined) []string {
	return slices.DeleteFunc(j.Plan.Parties(), func(party string) bool {
		if j.Store.Executes(j.State, party) {
			return j.State.Parties[party].Left != ""
		}
		return !j.IsAlone() || !slices.Contains(requiredParties(j.Plan), party)
	})
}

// partiesBeside returns the other parties here. They wait for each other, so one command runs them all.
func partiesBeside(j *plans.Joined, party string) []string {
	here := partiesHere(j)
	if i := slices.Index(here, party); i >= 0 {
		return slices.Delete(here, i, i+1)
	}
	return nil
}

// Party implements [plans.Kind].
func (k Kind) Party(j *plans.Joined) (string, error) {
	if slices.Contains(partiesHere(j), membership.Operator) {
		return membership.Operator, nil
	}
	return k.Base.Party(j)
}

// Run implements [plans.Kind].
func (Kind) Run(ctx context.Context, j *plans.Joined, party string) error {
	if err := j.ConfirmSteps(ctx, party); err != nil {
		return err
	}
	parties := append([]string{party}, partiesBeside(j, party)...)
	if err := j.Runner.RunTogether(ctx, j.Plan, parties...); err != nil {
		return err
	}
	return j.ShowStatus(ctx, j.Plan.ID)
}

// Rollback implements [plans.Kind].
func (Kind) Rollback(ctx context.Context, j *plans.Joined, party string, lost plans.Lost) error {
	return j.Rollback(ctx, party, lost, partiesBeside(j, party)...)
}

// AfterRollback names the one thing that a rollback cannot undo.
func (Kind) AfterRollback(_ context.Context, j *plans.Joined, finished bool) error {
	b, err := membership.BasisOf(*j.Plan)
	if st := j.State.Steps[membership.ActionWaitGone]; err == nil && finished && st != nil && b.Adds != nil {
		j.Note("%s stays removed; to fill its place: %s", b.Removed().Short(),
			hint.F("{steward member add %s %s}", b.Adds.Name, b.Adds.PeerURL))
	}
	return err
}
