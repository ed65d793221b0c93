package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/handover"
)

func restoreRunCommand() *cli.Command {
	return &cli.Command{
		Name:      "run",
		Usage:     "execute or resume this master's part of the restore that is planned",
		ArgsUsage: "[PLAN]",
		Description: `Finds the open plan, asks for the code that ` + "`steward restore plan`" + ` printed, and executes the part of this machine's member. After a crash,
an error or Ctrl-C, the same command resumes.
With --single, it needs no plan: it restores a cluster of this machine's member alone.
If a master is down, --without continues with the others, as long as they are a quorum. If the store fails once the data are rebuilt, --offline finishes
without it.
The master that has made the plan ends with the checks of ` + "`steward kube verify`" + `. Only there do --wait, --kubeconfig and --no-kube-verify apply.

   steward restore run
   steward restore run --without m3
   steward restore run --single --to-time "10 minutes ago"`,
		Flags:  slices.Concat(command.PointFlags(), restorePlanFlags(), joiningFlags(), reconcileFlags()),
		Action: command.Restoring(restoreRun),
	}
}

func joiningFlags() []cli.Flag {
	return append(partyFlags()[1:3], offlineFlag(),
		command.ListFlag("without", "continue without the master `NAME`, which is down and can join later"))
}

// checkRunFlags refuses flags that would have no effect.
func checkRunFlags(s *command.Session) error {
	unused, why := append(command.PointFlags(), restorePlanFlags()...), "needs --single here: an open plan is fixed"
	if s.Bool("single") {
		if s.NArg() > 0 {
			return s.Usage("--single makes a plan of its own: it cannot be combined with PLAN")
		}
		unused, why = joiningFlags(), "is for an open plan, and --single makes a new one"
	}
	for _, f := range unused {
		name := f.Names()[0]
		used := name == "spool-dir" || name == "state-dir" || name == "ca-key" ||
			name == "gone" && s.IsSet("without")
		if s.IsSet(name) && !used {
			return s.Usage("--%s %s", name, why)
		}
	}
	return nil
}

func restoreRun(ctx context.Context, s *command.Session) error {
	switch err := checkRunFlags(s); {
	case err != nil:
		return err
	case s.Bool("single"):
		return restoreCluster(ctx, s, true)
	case s.Bool("offline"):
		return runOffline(ctx, s)
	}
	command.BoundMemory()
	j, err := joinRestore(ctx, s)
	if err != nil {
		return adviseOffline(s, "run", err)
	}
	party, err := j.memberHere()
	if err != nil {
		return err
	}
	if err := checkJoinable(j, party); err != nil {
		return err
	}
	if late := s.Words("without"); len(late) > 0 {
		if err := j.confirmLate(ctx, party, late); err != nil {
			return err
		}
		if err := j.runner.ContinueWithout(ctx, j.plan, late); err != nil {
			return err
		}
		if j.runner.Local().Running(j.plan, party) {
			s.Note("the command that is already running here continues")
			return j.showStatus(ctx, j.plan.ID)
		}
	}
	question := fmt.Sprintf("Restore this master (%s)? Once all masters are ready, this stops its control "+
		"plane and etcd.", party)
	if err := j.confirmPart(ctx, party, question); err != nil {
		return err
	}
	return j.runRestore(ctx, j.runner, j.plan, party)
}

// joinRestore is joinPlan for the restore that is in progress, or the one that the argument names.
func joinRestore(ctx context.Context, s *command.Session) (*joined, error) {
	if err := followPlan(ctx, s); err != nil {
		return nil, err
	}
	id, err := restoreInProgress(ctx, s)
	if err != nil {
		return nil, err
	}
	return joinPlan(ctx, s, id)
}

// confirmLate checks the masters that --without names, and asks whether they are down.
func (j *joined) confirmLate(ctx context.Context, own string, late []string) error {
	if len(late) == 0 {
		return nil
	}
	if slices.Contains(late, own) {
		return j.Usage("--without %s names this master: type it on another one", own)
	}
	if err := j.checkParties(late); err != nil {
		return err
	}
	b, err := cluster.BasisOf(j.plan)
	if err != nil {
		return err
	}
	old := b.Unfenced(slices.Concat(j.state.Late, late))
	gone := func(name string) bool { return slices.Contains(j.Words("gone"), name) }
	if len(late) <= j.plan.MaxLate && len(b.Outsiders()) > 0 &&
		b.CouldReturn(slices.DeleteFunc(slices.Clone(old), gone)) {
		return fail.Refused(fmt.Errorf("%s could form the old cluster again", strings.Join(old, " and ")),
			"if those outside the plan are lost, or etcd is permanently disabled there, add --gone "+
				strings.Join(b.Outsiders(), ","))
	}
	return j.Confirm(ctx, fmt.Sprintf("Are etcd and the API server of %s down? Continue without?",
		strings.Join(late, ", ")))
}

// memberHere returns the party of the member that this machine has.
func (j *joined) memberHere() (string, error) {
	b, err := cluster.BasisOf(j.plan)
	if err != nil {
		return "", err
	}
	var own []string // as etcd has them: its names may not resolve now, or its addresses be translated
	if e, err := host.Detect("/").Etcd(j.String("etcd")); err == nil {
		own = e.URLs("initial-advertise-peer-urls")
	}
	for _, m := range b.Members {
		for _, u := range m.PeerURLs {
			if address.In(own, u) || address.CheckHere(u) == nil {
				return b.Party(m), nil
			}
		}
	}
	return "", fail.Refused(fmt.Errorf("no member of plan %s has an address of this machine", j.plan.ID),
		"steward plan show "+j.plan.ID+" lists the members; run it on their machines")
}

// restoreActions returns the actions of a restore that another machine has planned.
func (j *joined) restoreActions(ctx context.Context) (plan.Actions, error) {
	b, err := cluster.BasisOf(j.plan)
	if err != nil {
		return nil, err
	}
	j.Vouched = b.Signers
	keys := handover.Machine{Runner: j.runner, Plan: j.plan}
	if j.Links, err = keys.Links(ctx); err != nil {
		return nil, err
	}
	if err := command.InferEtcd(j.Session); err != nil { // for `steward plan run`
		return nil, err
	}
	encryptAsBefore(j.Session, b.Recipients)
	site, err := restoreSite(ctx, j.Session)
	if err != nil {
		return nil, err
	}
	if p := site.Repo.Trust(); b.AllowUnsigned != "" {
		p.AllowUnsigned = b.AllowUnsigned
	}
	site.Keys, site.Identities = keys, sharedIdentities(j.Session, keys)
	site.InstallKit = func(ctx context.Context, k cluster.Kit) error {
		return installOffered(ctx, j, site, k, b.Map)
	}
	return site.Actions(), nil
}

func restoreStatusCommand() *cli.Command {
	c := planStatusCommand()
	c.Usage = "show the progress of the restore on all masters"
	c.Description = "The same as `steward plan status`.\n\n   steward restore status --watch"
	c.Action = command.Restoring(func(ctx context.Context, s *command.Session) error {
		if err := followPlan(ctx, s); err != nil {
			return err
		}
		return planStatus(ctx, s)
	})
	return c
}

func restoreRollbackCommand() *cli.Command {
	return &cli.Command{
		Name:      "rollback",
		Usage:     "undo this master's part of the restore: the old data, configuration and processes return",
		ArgsUsage: "[PLAN]",
		Description: `Type it on every master. It is refused once an API server may have started on the restored cluster: then restore another moment.

   steward restore rollback`,
		Flags: append(partyFlags()[1:], append(withoutPartyFlags(), offlineFlag())...),
		Action: command.Restoring(func(ctx context.Context, s *command.Session) error {
			if s.Bool("offline") {
				return rollbackOffline(ctx, s)
			}
			return adviseOffline(s, "rollback", restoreRollback(ctx, s))
		}),
	}
}

func restoreRollback(ctx context.Context, s *command.Session) error {
	j, err := joinRestore(ctx, s)
	if err != nil {
		return err
	}
	party, err := j.memberHere()
	if err != nil {
		return err
	}
	lost := s.StringSlice("without")
	if err := j.checkLost(lost); err != nil {
		return err
	}
	return j.rollback(ctx, party, lost)
}
