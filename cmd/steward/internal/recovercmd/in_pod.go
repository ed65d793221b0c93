package recovercmd

import (
	"context"
	"slices"

	"etcd-steward/backup/point"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/recovery/local"
	"etcd-steward/cmd/internal/recovery/pod"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/term"
)

// findPod returns nil unless this is the container of a member that `steward member start` stands before.
func (o *options) findPod(c *command.Call) (*pod.Running, error) {
	if len(o.hosts) > 0 {
		return nil, nil
	}
	return pod.Find(c.Session)
}

// recoverPod asks as on a master. The member's next start takes the step.
func (o *options) recoverPod(ctx context.Context, c *command.Call, member *pod.Running) error {
	for _, flag := range []command.Variable{
		&o.file, &o.moves, &o.caKeys, &o.cardFile, &o.keysFile, &o.planCodeFile, &o.joinCodeFile, &o.newCode,
	} {
		if c.Given(flag) {
			return c.Usage("%s is for masters; docs/operate/pods.md says what works in a pod", c.FlagName(flag))
		}
	}
	if member.IsBusy() {
		return session.Wanting(follow(member), "a recovery is under way")
	}
	r := &run{Call: c, options: o, person: &person{Call: c}}
	r.wishes = recovery.Wishes{Wiped: o.wiped, Use: o.use}
	err := r.readPoint()
	if err == nil && len(r.wishes.PointFlags) > 0 {
		r.wishes.Point, err = r.locateInPod(ctx, member)
	}
	if err != nil {
		return err
	}
	restored := member.RestoredTo(r.wishes.Point)
	if !restored.IsZero() { // another restore would lose what was written since
		c.Note("this member was restored to that point at %s, which is not repeated within an hour", term.Time(restored))
		r.wishes.Point, r.wishes.PointFlags = "", nil
	}
	for typed := slices.Concat(o.gone, o.wiped); ; typed = nil {
		facts, err := member.Look(ctx)
		if err != nil {
			return err
		}
		for _, name := range facts.Unknown(typed) {
			c.Warn("no member is known by the name %q", name)
		}
		r.wishes = facts.Answered(r.wishes) // the next start must not depend on hearing them again
		choice := recovery.InPod(facts, r.wishes)
		r.report.Masters, r.report.Choice = []recovery.Master{facts.Master}, choice
		switch {
		case c.Flags.DryRun:
			return r.conclude(choice)
		case choice.Action.Weight() > 0:
			return r.request(ctx, member, choice)
		case choice.Action == recovery.AskSilent && r.canDecide():
			err = r.askSilent(ctx, choice)
		case choice.Action == recovery.AskHistory && r.canDecide():
			err = r.askHistory(ctx, choice)
		default:
			return r.conclude(choice)
		}
		if err != nil {
			return err
		}
	}
}

// locateInPod describes the point that the person has asked for, before anything is stopped.
func (r *run) locateInPod(ctx context.Context, member *pod.Running) (string, error) {
	s, err := member.Session()
	if err != nil {
		return "", err
	}
	return local.DescribePoint(ctx, s, r.at)
}

// consentInPod passes a person's decisions about revocations and older users on to the member's start, which
// can ask nobody. That start reports any other problem of the point.
func (r *run) consentInPod(ctx context.Context, member *pod.Running) error {
	s, err := member.Session()
	if err != nil {
		return err
	}
	at, _ := local.LocatePoint(ctx, s, r.at)
	if stored, unread := s.Repository(ctx); unread == nil {
		ids, _ := s.Identities()
		if err := point.CheckRevoked(ctx, stored, r.at, point.Options{Identities: ids}); err != nil {
			return err
		}
	}
	r.wishes.PointFlags = append(r.wishes.PointFlags,
		r.Repeat(&r.Flags.IgnoreUnverified, &r.Flags.AllowUnsigned, &r.Flags.Deletions)...)
	s = r.With(s.Config) // the member's own is silent
	if at != nil {
		err = at.AskForUsers(ctx, s.ConsentToUsers)
	}
	if s.HasAcceptedUsers() {
		r.wishes.PointFlags = append(r.wishes.PointFlags, session.AcceptUsersFlag)
	}
	return err
}

// request says all before it stops etcd, since this command ends with the container.
func (r *run) request(ctx context.Context, member *pod.Running, c recovery.Choice) error {
	err := r.show(c, true)
	if err == nil && (c.Action == recovery.Restore || c.Action == recovery.Rewind) {
		err = r.consentInPod(ctx, member)
	}
	if err == nil {
		err = r.Confirm(ctx, "Go on?")
	}
	if err != nil {
		return err
	}
	r.report.Steps = []recovery.Choice{c}
	err = r.Answer(r.report, func(p *term.Page) {
		p.Line("The member does that as it starts; %s", follow(member))
	})
	if err != nil {
		return err
	}
	return member.Request(c.Action, r.wishes)
}

func follow(member *pod.Running) hint.Text {
	if host.InPod() {
		return hint.F("follow it: {kubectl logs -f %s}", member.Name())
	}
	return hint.Plain("follow the log of its container")
}
