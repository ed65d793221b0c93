package plancmd

import (
	"context"
	"strings"

	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/plan"
)

func runCommand(kinds []plans.Kind) *command.Spec {
	o := &partyOptions{kinds: kinds}
	return &command.Spec{
		Name: "run", Operation: plans.RunOperation, Summary: "execute or resume this machine's part of a plan",
		Help: `Waits for the other hosts where the plan says so. After a crash, an error or a timeout, the
same command resumes.`,
		Examples: []string{"steward plan run member-replace-0123456789abcdef --party m4"},
		Flags:    o.flags(),
		Uses:     command.Store | command.Etcd | command.Asking | command.State,
		Run: func(ctx context.Context, s *command.Call) error {
			j, party, err := o.joinParty(ctx, s)
			if err != nil {
				return err
			}
			return j.Kind.Run(ctx, j, party)
		},
	}
}

// JoinFlags declares --take-over and --code-file. A command with them uses [command.State].
func JoinFlags(o *plans.JoinOptions) []*command.Flag {
	return []*command.Flag{
		command.Bool(&o.TakeOver, "take-over", "take the party over from a machine that is permanently lost"),
		CodeFlag(o),
	}
}

// CodeFlag declares --code-file alone.
func CodeFlag(o *plans.JoinOptions) *command.Flag {
	return command.String(&o.CodeFile, "code-file",
		"`FILE` with the plan's code, - for standard input (default: asked once) [$"+session.CodeVariable+"]")
}

// partyOptions are those of a command that runs as one party of a plan of any kind.
type partyOptions struct {
	kinds []plans.Kind
	party string
	join  plans.JoinOptions
}

func (o *partyOptions) flags() []*command.Flag {
	all := append([]*command.Flag{
		command.String(&o.party, "party", "run as party `NAME` (default: inferred if unambiguous)"),
	}, JoinFlags(&o.join)...)
	for _, k := range o.kinds {
		own, _ := flagsOf(k)
		all = append(all, own...)
	}
	return all
}

// joinParty joins the plan in the argument as the named party, or as the one that its kind infers.
func (o *partyOptions) joinParty(ctx context.Context, s *command.Call) (*plans.Joined, string, error) {
	j, err := plans.Join(ctx, s.Session, s.Arg(0), o.join, o.kinds...)
	if err != nil {
		return nil, "", err
	}
	if err := checkKindFlags(s, j.Plan, o.kinds); err != nil || o.party != "" {
		return j, o.party, err
	}
	party, err := j.Kind.Party(j)
	return j, party, err
}

// A KindWithFlags has flags that `plan run` and `plan rollback` accept for it alone. The error for other
// plans says that they are only for the owner, as in "TLS plans".
type KindWithFlags interface {
	Flags() (flags []*command.Flag, owner string)
}

func flagsOf(k plans.Kind) ([]*command.Flag, string) {
	if own, hasFlags := k.(KindWithFlags); hasFlags {
		return own.Flags()
	}
	return nil, ""
}

// checkKindFlags refuses the flags of other kinds, which would have no effect.
func checkKindFlags(c *command.Call, p *plan.Plan, kinds []plans.Kind) error {
	for _, k := range kinds {
		flags, owner := flagsOf(k)
		if k.Owns(p.Kind) || !c.Given(command.Variables(flags)...) {
			continue
		}
		var names []string
		for _, f := range flags {
			names = append(names, "--"+f.Name())
		}
		if len(names) == 1 {
			return c.Usage("%s is only for %s", names[0], owner)
		}
		return c.Usage("%s are only for %s", strings.Join(names, " and "), owner)
	}
	return nil
}

type rollbackOptions struct {
	partyOptions
	lost plans.Lost
}

func rollbackCommand(kinds []plans.Kind) *command.Spec {
	o := &rollbackOptions{partyOptions: partyOptions{kinds: kinds}}
	return &command.Spec{
		Name: "rollback", Args: "PLAN", Summary: "stop a plan and undo this machine's part of it",
		Help: `No host begins another step of the plan. Repeat the command on each host: the plan is rolled
back once all of them have undone their part.`,
		Details: `It is refused (exit 4) after a step that cannot be undone has begun; "steward plan show"
marks that step. If a machine is permanently lost, name its party with --without: its steps are listed, and
not undone.`,
		Examples: []string{
			"steward plan rollback member-replace-0123456789abcdef --party m4",
			`steward plan rollback member-add-0123456789abcdef --party operator \
  --without m4 --force "m4 burned down"`,
		},
		Flags:   append(LostFlags(&o.lost), o.flags()...),
		Uses:    command.Store | command.Etcd | command.Asking | command.State,
		Changes: session.ChangesSystem, ChecksCluster: true,
		Run: o.run,
	}
}

func (o *rollbackOptions) run(ctx context.Context, s *command.Call) error {
	j, party, err := o.joinParty(ctx, s)
	if err != nil {
		return err
	}
	if err := j.CheckLost(o.lost); err != nil {
		return err
	}
	return j.Kind.Rollback(ctx, j, party, o.lost)
}

// LostFlags declares --without and --force.
func LostFlags(l *plans.Lost) []*command.Flag {
	return []*command.Flag{
		command.LooseList(&l.Parties, "without", "do not undo the party `NAME`, whose machine is permanently lost"),
		command.String(&l.Reason, "force", "`REASON` for --without, which is recorded in the plan"),
	}
}
