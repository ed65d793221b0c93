package tlscmd

import (
	"context"
	"slices"
	"time"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/membership/pki"
	"etcd-steward/membership/pki/renew"
)

// surveyForIssue compares the clocks. No member has to answer: the CA may be offline, or the cluster down.
func surveyForIssue(ctx context.Context, s *command.Session, b *renew.Batch) (*probe.View, error) {
	cl, err := s.Cluster()
	if err != nil {
		return nil, err
	}
	access, err := s.Access()
	if err != nil { // the files may be those to issue
		b.Warn("%v", err)
		access = probe.Access{Endpoints: cl.Endpoints}
	}
	view := &probe.View{}
	if len(access.Endpoints) > 0 {
		if view, err = b.Survey(ctx, access); err != nil {
			return nil, err
		}
	}
	if !slices.ContainsFunc(view.Answers, func(a probe.Answer) bool { return a.ClockKnown }) {
		s.Note("no member reported its time; using this machine's: %s", term.Time(b.Now))
	}
	return view, checkClocks(view)
}

// checkClocks refuses if the clocks of this machine and the members that reported theirs differ too much.
func checkClocks(v *probe.View) error {
	offsets, agreed := map[string]time.Duration{}, v.Agreed()
	for _, a := range v.Answers {
		switch {
		case !a.ClockKnown:
		case a.MemberID == 0:
			offsets[a.Endpoint] = a.Clock
		default:
			offsets[agreed.NameOf(a.MemberID)] = a.Clock
		}
	}
	return pki.CheckClocks(offsets)
}
