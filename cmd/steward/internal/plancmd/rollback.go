package plancmd

import (
	"context"
	"errors"
	"fmt"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
)

type rollbackOptions struct {
	partyOptions
	lost Lost
}

func rollbackCommand(kinds []Kind) *command.Spec {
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
		Flags:   append(o.lost.Flags(), o.flags()...),
		Uses:    command.Store | command.Etcd | command.Asking | command.State,
		Changes: command.ChangesSystem, ChecksCluster: true,
		Run: o.run,
	}
}

func (o *rollbackOptions) run(ctx context.Context, s *command.Session) error {
	j, party, err := o.joinParty(ctx, s)
	if err != nil {
		return err
	}
	if err := j.CheckLost(o.lost); err != nil {
		return err
	}
	return j.kind.Rollback(ctx, j, party, o.lost)
}

// Lost names the parties that a rollback does without, because their machines are permanently lost.
type Lost struct {
	Parties []string
	Reason  string
}

// Flags declares --without and --force.
func (l *Lost) Flags() []*command.Flag {
	return []*command.Flag{
		command.LooseList(&l.Parties, "without", "do not undo the party `NAME`, whose machine is permanently lost"),
		command.String(&l.Reason, "force", "`REASON` for --without, which is recorded in the plan"),
	}
}

// Rollback undoes a party's part, and says what the others have to undo. The parts of lost machines are left.
// If none is lost, the further parties of this machine are undone with it.
func (j *Joined) Rollback(ctx context.Context, party string, lost Lost, further ...string) (err error) {
	p, r := j.Plan, j.Runner
	if j.State.Phase == plan.Open || len(lost.Parties) > 0 {
		if err := j.ConfirmPlan(ctx, fmt.Sprintf("Roll back plan %s (%s)?", p.ID, p.Title)); err != nil {
			return err
		}
	}
	var after *plan.State
	if len(lost.Parties) > 0 {
		after, err = r.RollbackWithout(ctx, p, party, lost.Parties, lost.Reason)
	} else {
		after, err = r.RollbackTogether(ctx, p, append([]string{party}, further...)...)
	}
	if err == nil {
		err = j.kind.AfterRollback(ctx, j, after.Phase.Finished())
	}
	if err != nil {
		return err
	}
	for _, other := range p.Status(after).Parties {
		undo := 0
		for _, step := range other.Steps {
			switch {
			case step.Left:
				j.Note("not undone on %s: %s (%s)", step.Host, step.Name, step.Text)
			case step.Mark != "" && step.Mark != plan.Undone:
				undo++
			}
		}
		if undo > 0 {
			j.Note("%s on %s has %s to undo: %s", other.Party, other.Machine.Host, term.Counted(undo, "step", "steps"),
				hint.F("{steward plan rollback %s --party %s}", p.ID, other.Party).Elsewhere())
		}
	}
	return j.ShowStatus(ctx, p.ID)
}

// CheckLost checks --without and --force before a person is asked.
func (j *Joined) CheckLost(lost Lost) error {
	switch {
	case len(lost.Parties) > 0 && lost.Reason == "":
		return fail.New(fail.Usage, errors.New("--without needs a reason"), "--force REASON")
	case len(lost.Parties) == 0 && lost.Reason != "":
		return fail.New(fail.Usage, errors.New("--force is only for --without"),
			"--without NAME, the party whose machine is permanently lost")
	}
	return j.CheckParties(lost.Parties)
}
