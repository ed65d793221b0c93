package examiner

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/cmd/internal/health/diagnosis"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/address"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/doctor"
	"etcd-steward/internal/probe"
	"etcd-steward/membership/pki/check"
	"etcd-steward/restore/install"
)

// This file gathers the evidence that [recovery.Causes] ranks, for health, doctor and recover alike.

// FindSettings adds which member an etcd is by its settings, and how it is run.
func FindSettings(m *host.Machine, e *host.Workload, f *recovery.Master) {
	f.Self.Name = e.Member()
	f.Self.PeerURL = cmp.Or(e.URLs("initial-advertise-peer-urls")...)
	configured := e.InitialCluster()
	f.Configured = nil
	for _, name := range slices.Sorted(maps.Keys(configured)) {
		f.Configured = append(f.Configured, recovery.Member{Name: name, PeerURL: cmp.Or(configured[name]...)})
	}
	f.Held = e.Held
	f.KubeletDown = e.Kind == host.StaticPod && !m.KubeletRuns()
	gone := install.FindNewAddress(m, e)
	if gone != nil && address.IsHere(gone.PeerURL) {
		f.NewPeerURL = gone.PeerURL
	}
	f.Moved = hasMoved(*f)
}

// hasMoved compares the settings with the newest member list that names this member.
func hasMoved(f recovery.Master) bool {
	var lists [][]recovery.Member
	for _, side := range f.Sides {
		lists = append(lists, side.Voters)
	}
	for _, listed := range slices.Concat(append(lists, f.Disk.Voters, f.Store.Members)...) {
		if listed.Name == f.Self.Name {
			return !address.Same(listed.PeerURL, f.Self.PeerURL) && address.CheckHere(listed.PeerURL) != nil
		}
	}
	return false
}

// VotersOf returns the voters in a member list.
func VotersOf(members []probe.Member) (all []recovery.Member) {
	for _, m := range members {
		if !m.Learner {
			voter := recovery.Member{Name: m.Name, PeerURL: cmp.Or(m.PeerURLs...), ID: recovery.ID(m.ID)}
			all = append(all, voter)
		}
	}
	return all
}

// FindCauses adds what the machine itself shows about its etcd. It asks no other machine.
func FindCauses(ctx context.Context, own Member, f *recovery.Master) {
	m, e, start := own.Machine, own.Etcd, own.Start
	f.Ended = own.Ended
	own.addCures(f.Ended)
	if start.Down {
		f.Unstarted = whyNotStarted(ctx, m, e)
	}
	voters := f.Disk.Voters
	if len(voters) == 0 {
		voters = recovery.Voters([]recovery.Master{{Sides: f.Sides}})
	}
	for _, c := range []*host.Cause{diagnosis.Layout(e), diagnosis.Scheme(e, voters)} {
		if c != nil {
			f.Faults = append(f.Faults, *c)
		}
	}
	isStalled := !start.Down && ownSide(*f) == nil
	f.Faults = append(f.Faults, start.Faults(ctx, control.New(m), isStalled)...)
	if isStalled && len(f.Faults) > 0 {
		f.Complaint = &f.Faults[0]
	}
}

// ownSide returns nil unless a master's member is on a side with a quorum.
func ownSide(f recovery.Master) *recovery.Side {
	i := slices.IndexFunc(f.Sides, func(s recovery.Side) bool { return s.Quorum && s.Has(f.Self) })
	if i < 0 {
		return nil
	}
	return &f.Sides[i]
}

// contactWithin bounds a connection to a peer port. A machine that is off does not answer at all.
const contactWithin = 2 * time.Second

// ContactPeers connects to the voters that are not known to work with this member, as its etcd would.
func ContactPeers(ctx context.Context, own Member, f *recovery.Master) {
	side, voters := ownSide(*f), recovery.Voters([]recovery.Master{*f})
	peers := slices.DeleteFunc(slices.Clone(voters), func(m recovery.Member) bool {
		isSelf := recovery.Side{Members: []recovery.Member{f.Self}}.Has(m)
		// One that only the others hear may live on its old connections.
		answers := func(o recovery.Member) bool { return o.ID == m.ID && o.Endpoint != "" }
		works := side != nil && slices.ContainsFunc(side.Members, answers)
		return m.PeerURL == "" || (isSelf && (own.Start.Down || side != nil)) || works
	})
	conf, unusable := host.PeerTLS(own.Machine, own.Etcd, f.Self.PeerURL)
	access := probe.EndpointAccess{TLS: conf, Timeout: contactWithin}
	all := make([]recovery.Contact, len(peers))
	var wg sync.WaitGroup
	for i, m := range peers {
		wg.Go(func() {
			c := contact(ctx, access, m)
			// The handshake was then made without a certificate.
			if unusable != nil && c.Reply == recovery.Refused {
				c.Reason = unusable.Error()
			}
			answers := slices.ContainsFunc(f.Sides, func(s recovery.Side) bool { return s.Has(m) })
			if c.Reply == recovery.Greeted && !answers {
				id, members, _ := probe.ClusterAtPeer(ctx, m.PeerURL, conf, peerTimeout) // it may tell none
				c.Cluster, c.Voters = recovery.ID(id), VotersOf(members)
			}
			all[i] = c
		})
	}
	wg.Wait()
	f.Contacts = append(all, f.Contacts...)
}

func contact(ctx context.Context, access probe.EndpointAccess, m recovery.Member) recovery.Contact {
	c := recovery.Contact{Member: m, URL: m.PeerURL, Reply: recovery.NoReply}
	e, err := access.Parse(m.PeerURL)
	if err != nil {
		c.Reason = err.Error()
		return c
	}
	shown, err := access.Handshake(ctx, e)
	if err == nil {
		c.Reply = recovery.Greeted
		return c
	}
	c.Reason = access.Explain(ctx, e, context.DeadlineExceeded, err).Error()
	switch op, isOp := errors.AsType[*net.OpError](err); {
	case len(shown) > 0:
		c.Reply = recovery.Refused
	case errors.Is(err, syscall.ECONNREFUSED):
		c.Reply = recovery.Closed
	case (!isOp || op.Op != "dial") && os.IsTimeout(err):
		c.Reason += "; the port accepts connections, so the path drops large packets (check the MTU), or that etcd hangs"
	}
	return c
}

// glance completes a master's facts without reading its data, which it takes to be sound if there is any.
func glance(ctx context.Context, own Member, f *recovery.Master) {
	m, e, isDown := own.Machine, own.Etcd, own.Start.Down
	id, unknown := m.Whose(e)
	hasData := !errors.Is(unknown, host.ErrNoIdentity) || !isDown
	f.Host, f.Running = session.Hostname(), !isDown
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

// Foresee adds this machine's causes to what health judges, and returns what `steward recover` would do.
func Foresee(ctx context.Context, s *session.Session, k *checkup.Checkup, in *health.Input) recovery.Outlook {
	m := k.Machine
	e, start := examineMachine(ctx, s, k, in)
	if e != nil && isAnswering(e, in.View) {
		reading, cancel := context.WithTimeout(ctx, max(thoroughTimeout, s.Flags.Timeout))
		findDoubt(reading, NewSuspect(s, m, e, k.History()), in)
		cancel()
	}
	own := Member{Machine: m, Etcd: e, Roles: in.Roles, Backup: in.Backup}
	if lost := own.lostUnit(ctx); lost != nil {
		in.Examined.Faults = append(in.Examined.Faults, *lost)
	}
	findings := health.Judge(*in)
	if e == nil || in.View.Unasked || (!e.Serves(k.Access.Endpoints) && !isAnswering(e, in.View)) {
		return recovery.Outlook{Helps: recovery.Helps(*in, findings)}
	}
	ctx, cancel := s.SurveyContext(ctx)
	defer cancel()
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
			failing.Text += notOfEtcd
			in.Examined.ControlPlane = failing
		}
	}
	return outlook
}

const notOfEtcd = "; etcd must not be restored for that"

// addCauses hands health the cause that leads, if there is one, and those that are worth a warning.
func addCauses(in *health.Input, f recovery.Master, lead *host.Cause) {
	here := &in.Examined
	// For a split brain or expired certificates, health has compared more than one machine can show.
	isExplained := slices.ContainsFunc(f.Findings, func(found health.Finding) bool {
		return found.Cause.IsDiagnosis() && !found.Kind.OfBackups()
	})
	here.Member = f.Self.Label()
	isKnown := lead == nil || lead.ID == host.ForcesNew || isExplained || in.Obstacle.Is(*lead)
	if !isKnown {
		lead.Remedy = []hint.Text{lead.Next(), hint.F("then: {steward recover}")}
		here.Faults, in.Obstacle = append(here.Faults, *lead), lead
	}
	if next := f.NextStart(); next != nil {
		f.Faults = append(f.Faults, *next)
	}
	for _, c := range f.Faults {
		if c.IsAlarm() && (isKnown || !lead.Is(c)) {
			here.Faults = append(here.Faults, c)
		}
	}
}

func joinGiven(parts ...string) string {
	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), "; ")
}

// leadWithCauses puts the present causes before the other findings of an etcd's own log, in their order.
func leadWithCauses(ctx context.Context, own Member, found []doctor.Found) []doctor.Found {
	if own.Start.Down || len(found) > 0 {
		own.Roles = check.Judge(check.CollectMachine(ctx, own.Machine, check.CollectOptions{}), time.Now())
	}
	own.Ended = own.Start.Ended(ctx)
	f := recovery.Master{Store: recovery.NoStore(), Disk: recovery.Disk{State: recovery.NoData}}
	glance(ctx, own, &f)
	f.Unstarted = nil // the finding not-running has it
	// The log alone cannot tell restarts that somebody has asked for.
	rest := slices.DeleteFunc(slices.Clone(found), func(f doctor.Found) bool {
		return f.ID == doctor.UnknownID && f.Over && strings.Contains(f.Example, "starting an etcd server")
	})
	causes, lead := recovery.Causes([]recovery.Master{f}), []doctor.Found{}
	if !own.Start.Down && (len(causes) == 0 || !causes[0].Lasts()) {
		lead = crashing(ctx, own.Machine)
	}
	for _, c := range causes {
		i := slices.IndexFunc(rest, func(f doctor.Found) bool { return f.ID == c.ID && !f.Over })
		switch {
		case i >= 0:
			if c.IsAlarm() && len(c.Remedy) > 0 { // the table would send the person to health
				rest[i].Next = c.Remedy
			}
			lead, rest = append(lead, rest[i]), slices.Delete(rest, i, i+1)
		case c.IsAlarm(), c.Lasts() && c.Kind != host.OfUnknown && (own.Start.Down || len(found) > 0):
			lead = append(lead, foundOf(c, own.Start.Down))
		}
	}
	return append(lead, rest...)
}

// crashing returns the first program of the control plane that cannot run, if there is one.
func crashing(ctx context.Context, m *host.Machine) []doctor.Found {
	c := diagnosis.FailingProgramByFiles(ctx, m, diagnosis.EtcdStarted(m))
	if c == nil {
		return []doctor.Found{}
	}
	c.ID, c.Text = "control-plane", c.Text+notOfEtcd
	return []doctor.Found{foundOf(*c, false)}
}

// foundOf describes a cause that etcd's log does not show.
func foundOf(c host.Cause, isDown bool) doctor.Found {
	found := doctor.Found{
		ID: cmp.Or(c.ID, string(c.Kind)), Severity: doctor.Warning, Means: c.Text, Example: c.Output,
		Cause: joinGiven(c.File, c.Likely), Next: c.Remedy,
	}
	if len(found.Next) == 0 {
		found.Next = []hint.Text{c.Next()}
	}
	if isDown {
		found.Severity = doctor.Fatal
	}
	return found
}
