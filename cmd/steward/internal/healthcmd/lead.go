package healthcmd

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"time"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/cmd/internal/health/diagnosis"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/examiner"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/doctor"
	"etcd-steward/membership/pki/check"
)

// glance completes a master's facts without reading its data, which it takes to be sound if there is any.
func glance(ctx context.Context, own examiner.Member, f *recovery.Master) {
	m, e, isDown := own.Machine, own.Etcd, own.Start.Down
	id, unknown := m.Whose(e)
	hasData := !errors.Is(unknown, host.ErrNoIdentity) || !isDown
	f.Host, f.Running = command.Hostname(), !isDown
	if hasData { // the search for misplaced data is only for a directory that is known to have none
		f.Disk.State = recovery.InUse
		f.Disk.Cluster, f.Disk.Member = recovery.ID(id.Cluster), recovery.ID(id.Member)
	}
	f.Self.ID, f.Store.Cluster = f.Disk.Member, f.Disk.Cluster // another cluster in the store is a finding
	FindSettings(m, e, f)
	own.FindObstacle(ctx, f)
	if hasData && isDown {
		f.Disk.State, f.Disk.Reach = recovery.Sound, f.Store.Revision
	}
	if !hasData { // such a start fails for many reasons, which a rejoin removes
		own.Ended = nil
	}
	hasQuorum := slices.ContainsFunc(f.Sides, func(s recovery.Side) bool { return s.Quorum })
	if !hasData && hasQuorum && f.Obstacle == f.Certificates { // a rejoin issues them
		f.Obstacle, f.Certificates = nil, nil
	}
	if hasData && isDown && control.WrongOwner(m, e) != "" {
		owner, _ := control.DataOwner(m, e)
		f.Disk.RightOwner = owner.String()
	}
	FindCauses(ctx, own, f)
}

// foresee adds this machine's causes to what health judges, and returns what `steward recover` would do.
func foresee(ctx context.Context, s *command.Session, k *checkup.Checkup, in *health.Input) recovery.Outlook {
	m := k.Machine
	e, start := examineMachine(ctx, s, k, in)
	if e != nil && isAnswering(e, in.View) {
		reading, cancel := context.WithTimeout(ctx, max(thoroughTimeout, s.Flags.Timeout))
		findDoubt(reading, examiner.NewSuspect(s, m, e, k.History()), in)
		cancel()
	}
	findings := health.Judge(*in)
	if e == nil || in.View.Unasked || (!e.Serves(k.Access.Endpoints) && !isAnswering(e, in.View)) {
		return recovery.Outlook{Helps: recovery.Helps(*in, findings)}
	}
	ctx, cancel := s.SurveyContext(ctx)
	defer cancel()
	own := examiner.Member{Machine: m, Etcd: e, Roles: in.Roles}
	switch {
	case start != nil:
		own.Start = *start
	case e.Held || in.Obstacle != nil || isAnswering(e, in.View): // a healthy member must cause no delay
		own.Start = diagnosis.Latest(ctx, control.New(m), e)
	default:
		own.Start = diagnosis.Settled(ctx, control.New(m), e)
	}
	own.Start.Down = own.Start.Down && !isAnswering(e, in.View) // its process may not be visible to this user
	own.Ended = own.Start.Ended(ctx)
	f := recovery.Observe(*in, findings)
	if !own.Start.Down && !isAnswering(e, in.View) {
		members, _ := AskOwnPeerPort(ctx, m, e)
		f.Disk.Voters = VotersOf(members)
	}
	glance(ctx, own, &f)
	if len(f.Findings) > 0 {
		ContactPeers(ctx, own, &f)
	}
	outlook := recovery.Foresee(f)
	outlook.Helps = outlook.Helps && recovery.Applies(*in)
	addCauses(in, f, outlook.Cause)
	if ownSide(f) != nil && m.Owner == nil && os.Geteuid() == 0 {
		if failing := diagnosis.FailingProgram(ctx, m, diagnosis.EtcdStarted(m)); failing != nil {
			fault := faultOf(*failing, f)
			fault.Text += notOfEtcd
			in.Examined.ControlPlane = &fault
		}
	}
	return outlook
}

const notOfEtcd = "; etcd must not be restored for that"

// addCauses hands health the cause that leads, if there is one, and those that are worth a warning.
func addCauses(in *health.Input, f recovery.Master, lead *recovery.Cause) {
	here := &in.Examined
	// For a split brain or expired certificates, health has compared more than one machine can show.
	isExplained := slices.ContainsFunc(f.Findings, func(found health.Finding) bool {
		return found.Cause != "" && found.Cause != health.CauseObstacle && !found.Kind.OfBackups()
	})
	isKnown := lead == nil || lead.ID == diagnosis.Forced || isExplained ||
		(in.Obstacle != nil && in.Obstacle.Text == lead.Text)
	if !isKnown {
		fault := faultOf(*lead, f)
		fault.Leads, fault.Next = true, hint.Join("; ", fault.Next, hint.F("then: {steward recover}"))
		here.Faults = append(here.Faults, fault)
		in.Obstacle = &health.Obstacle{
			Text: lead.Text, LastError: lead.Output, Next: fault.Next, Manual: true,
		}
	}
	for _, c := range f.Faults {
		if c.IsAlarm() && (isKnown || c.Text != lead.Text) {
			here.Faults = append(here.Faults, faultOf(c, f))
		}
	}
}

func faultOf(c recovery.Cause, f recovery.Master) host.Fault {
	var steps []hint.Text
	for _, step := range c.Remedy {
		steps = append(steps, hint.Parse(step))
	}
	return host.Fault{
		Member: f.Self.Label(), Text: c.Text, Evidence: joinGiven(c.Output, c.File, c.Likely),
		Next: hint.Join("; ", steps...).Or(hint.Plain("remove the cause")), IsSlowDisk: c.ID == recovery.SlowDisk,
	}
}

func joinGiven(parts ...string) string {
	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), "; ")
}

// leadWithCauses puts the present causes before the other findings of an etcd's own log, in their order.
func leadWithCauses(ctx context.Context, own examiner.Member, found []doctor.Found) []doctor.Found {
	if own.Start.Down || len(found) > 0 {
		own.Roles = check.Judge(check.CollectMachine(ctx, own.Machine, check.CollectOptions{}), time.Now())
	}
	own.Ended = own.Start.Ended(ctx)
	f := recovery.Master{Store: recovery.NoStore(), Disk: recovery.Disk{State: recovery.NoData}}
	glance(ctx, own, &f)
	f.Unstarted = nil // the finding not-running has it
	// The log alone cannot tell restarts that somebody has asked for.
	rest := slices.DeleteFunc(slices.Clone(found), func(f doctor.Found) bool {
		isRestart := f.ID == doctor.UnknownID && f.Over && strings.Contains(f.Example, "starting an etcd server")
		// An etcd that still lacks a quorum keeps saying so.
		isPast := f.Last.Time != nil && time.Since(*f.Last.Time) > diagnosis.Present
		return isRestart || (f.ID == recovery.NoQuorum && !f.Over && isPast && !own.Start.Down)
	})
	causes, lead := recovery.Causes([]recovery.Master{f}), []doctor.Found{}
	if !own.Start.Down && (len(causes) == 0 || !causes[0].Lasts()) {
		lead = crashing(ctx, own.Machine, f)
	}
	for _, c := range causes {
		i := slices.IndexFunc(rest, func(f doctor.Found) bool { return f.ID == c.ID && !f.Over })
		switch {
		case i >= 0:
			if c.IsAlarm() && len(c.Remedy) > 0 { // the table would send the person to health
				rest[i].Next = c.Remedy
			}
			lead, rest = append(lead, rest[i]), slices.Delete(rest, i, i+1)
		case c.IsAlarm(), c.Lasts() && c.Kind != recovery.OfUnknown && (own.Start.Down || len(found) > 0):
			lead = append(lead, foundOf(c, f, own.Start.Down))
		}
	}
	return append(lead, rest...)
}

// crashing returns the first program of the control plane that cannot run, if there is one.
func crashing(ctx context.Context, m *host.Machine, f recovery.Master) []doctor.Found {
	c := diagnosis.FailingProgramByFiles(ctx, m, diagnosis.EtcdStarted(m))
	if c == nil {
		return []doctor.Found{}
	}
	c.ID, c.Text = "control-plane", c.Text+notOfEtcd
	return []doctor.Found{foundOf(*c, f, false)}
}

// foundOf describes a cause that etcd's log does not show.
func foundOf(c recovery.Cause, f recovery.Master, isDown bool) doctor.Found {
	found := doctor.Found{
		ID: cmp.Or(c.ID, string(c.Kind)), Severity: doctor.Warning, Means: c.Text, Example: c.Output,
		Cause: joinGiven(c.File, c.Likely), Next: c.Remedy,
	}
	if len(found.Next) == 0 {
		found.Next = []string{faultOf(c, f).Next.String()}
	}
	if isDown {
		found.Severity = doctor.Fatal
	}
	return found
}
