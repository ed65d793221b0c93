package restorecmd

import (
	"context"
	"slices"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/plancmd"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/planner"
)

type runOptions struct {
	// fresh is for --single. An open plan takes only its kind, and --gone.
	fresh   planOptions
	join    plancmd.JoinOptions
	offline bool
	late    []string
}

func runCommand() *command.Spec {
	o := &runOptions{fresh: planOptions{kind: newKind()}}
	return &command.Spec{
		Name: "run", Args: "[PLAN]", Summary: "execute or resume this master's part of the restore",
		Help: `Finds the open plan, and asks for the code that "steward restore plan" printed. After a crash,
an error or Ctrl-C, the same command resumes.`,
		Details: `With --single, it needs no plan: it restores a cluster of this machine's member alone. If a
master is down, --without continues with the others, as long as they are a quorum. If the store fails once the
data are rebuilt, --offline finishes without it.

The master that has made the plan ends with the checks of "steward kube verify". Only there do --wait,
--kubeconfig and --no-kube-verify apply.`,
		Examples: []string{
			"steward restore run", "steward restore run --without m3",
			`steward restore run --single --to-time "10 minutes ago"`,
		},
		Flags: slices.Concat(o.joiningFlags(), command.Rare(o.planFlags()...),
			o.fresh.kind.reconcile.flags()),
		Uses: planning, Changes: command.ChangesSystem,
		Infer: true, ChecksCluster: true, Configure: allowMissingEtcd,
		Run: o.run,
	}
}

func (o *runOptions) joiningFlags() []*command.Flag {
	return append(o.join.Flags(), offlineFlag(&o.offline),
		command.List(&o.late, "without", "continue without the master `NAME`, which is down and can join later"))
}

func (o *runOptions) planFlags() []*command.Flag {
	f := &o.fresh
	return append(slices.Concat(f.point.Flags(), f.file.Flags(), f.clusterFlags()), f.cloneFlag())
}

// checkFlags refuses flags that would have no effect.
func (o *runOptions) checkFlags(s *command.Session) error {
	unused := append(command.Variables(o.planFlags()), &s.Flags.DryRun)
	why := "needs --single here: an open plan is fixed"
	if o.fresh.cluster.Single {
		if len(s.Arguments) > 0 {
			return s.Usage("--single makes a plan of its own: it cannot be combined with PLAN")
		}
		unused, why = command.Variables(o.joiningFlags()), "is for an open plan, and --single makes a new one"
	}
	for _, v := range unused {
		used := v == &o.fresh.kind.kit.CAKeys || v == &o.fresh.cluster.Gone && s.Given(&o.late)
		if s.Given(v) && !used {
			return s.Usage("%s %s", s.FlagName(v), why)
		}
	}
	return nil
}

func (o *runOptions) run(ctx context.Context, s *command.Session) error {
	switch err := o.checkFlags(s); {
	case err != nil:
		return err
	case o.fresh.cluster.Single:
		return o.fresh.run(ctx, s)
	case o.offline:
		return o.runOffline(ctx, s)
	}
	command.BoundMemory()
	k := o.fresh.kind
	j, party, err := k.joinRestore(ctx, s, o.join, forward)
	if err != nil {
		return answerIfRestored(ctx, s, adviseOffline(s, forward, err))
	}
	if err := nodeWithKit(s, k.kit).CheckJoinable(j.Plan, party); err != nil {
		return err
	}
	if len(o.late) > 0 {
		part := planner.Part{Plan: j.Plan, State: j.State, Runner: j.Runner}
		if err := o.confirmLate(ctx, s, part, party); err != nil {
			return err
		}
		if err := j.Runner.ContinueWithout(ctx, j.Plan, o.late); err != nil {
			return err
		}
		if j.Runner.Local().Running(j.Plan, party) {
			s.Note("the command that is already running here continues")
			return j.ShowStatus(ctx, j.Plan.ID)
		}
	}
	if err := confirmPart(ctx, j, party); err != nil {
		return err
	}
	if s.Parent != nil && party == j.Plan.Parties()[0] {
		err = inviteOthers(s, j.Runner, j.Plan)
	}
	if err != nil {
		return err
	}
	return k.runPart(ctx, j.Plans, j.Runner, j.Plan, party)
}

// confirmLate checks the masters that --without names, and asks whether they are down.
func (o *runOptions) confirmLate(ctx context.Context, s *command.Session, p planner.Part, own string) error {
	if len(o.late) == 0 {
		return nil
	}
	if slices.Contains(o.late, own) {
		return s.Usage("--without %s names this master: type it on another one", own)
	}
	if err := (&plancmd.Joined{Plan: p.Plan}).CheckParties(o.late); err != nil {
		return err
	}
	return nodeOf(s).ConfirmLate(ctx, p, o.late, o.fresh.cluster.Gone)
}

// answerIfRestored turns "no restore is in progress" into success while the cluster of the last one works.
// In a new outage, that restore is no answer.
func answerIfRestored(ctx context.Context, s *command.Session, refusal error) error {
	if fail.ExitCode(refusal) != fail.Wanting || len(s.Arguments) > 0 {
		return refusal
	}
	all, err := plancmd.Find(ctx, s)
	if err != nil {
		return refusal
	}
	p := all.LastDone(ctx, cluster.Kind)
	if p == nil {
		return refusal
	}
	b, err := cluster.BasisOf(p)
	if err != nil || !servesRestore(ctx, s, b) {
		return refusal
	}
	s.Note("for another restore, type this on one master first: %s", hint.F("{steward restore plan}"))
	return plancmd.AnswerReached(s, "the restore that was planned "+term.Time(p.Made)+" is done")
}

func servesRestore(ctx context.Context, s *command.Session, b cluster.Basis) bool {
	access, err := s.Access()
	if err != nil {
		return false
	}
	v, err := probe.Look(ctx, access, probe.Options{})
	return err == nil && v.Agreed().Quorum && v.Agreed().ClusterID == uint64(b.ClusterID)
}
