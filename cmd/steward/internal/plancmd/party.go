package plancmd

import (
	"context"
	"fmt"
	"strings"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/plan"
)

// partyOptions are those of a command that runs as one party of a plan of any kind.
type partyOptions struct {
	kinds []Kind
	party string
	join  JoinOptions
}

func (o *partyOptions) flags() []*command.Flag {
	all := append([]*command.Flag{
		command.String(&o.party, "party", "run as party `NAME` (default: inferred if unambiguous)"),
	}, o.join.Flags()...)
	for _, k := range o.kinds {
		own, _ := k.Flags()
		all = append(all, own...)
	}
	return all
}

// joinParty joins the plan in the argument as the named party, or as the one that its kind infers.
func (o *partyOptions) joinParty(ctx context.Context, s *command.Session) (*Joined, string, error) {
	j, err := Join(ctx, s, s.Arg(0), o.join, o.kinds...)
	if err != nil {
		return nil, "", err
	}
	if err := checkKindFlags(s.Call, j.Plan, o.kinds); err != nil || o.party != "" {
		return j, o.party, err
	}
	party, err := j.kind.Party(j)
	return j, party, err
}

// checkKindFlags refuses the flags of other kinds, which would have no effect.
func checkKindFlags(c *command.Call, p *plan.Plan, kinds []Kind) error {
	for _, k := range kinds {
		flags, plans := k.Flags()
		if k.Owns(p.Kind) || !c.Given(command.Variables(flags)...) {
			continue
		}
		var names []string
		for _, f := range flags {
			names = append(names, "--"+f.Name())
		}
		if len(names) == 1 {
			return c.Usage("%s is only for %s", names[0], plans)
		}
		return c.Usage("%s are only for %s", strings.Join(names, " and "), plans)
	}
	return nil
}

// CheckParties returns an error for a name that is not a party of the plan.
func (j *Joined) CheckParties(names []string) error {
	p := j.Plan
	for _, party := range names {
		if len(p.Of(party)) == 0 {
			return fail.New(fail.Usage, fmt.Errorf("plan %s has no party %q", p.ID, party),
				"its parties: "+strings.Join(p.Parties(), ", "))
		}
	}
	return nil
}
