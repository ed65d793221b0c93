package backupcmd

import (
	"context"
	"slices"
	"time"

	"etcd-steward/backup/timeline"
	"etcd-steward/backup/verify"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/hint"
)

// lossesOf returns the findings of a change log that a person can accept. What is unreadable may be intact.
func lossesOf(log verify.ChangesVerdict) (all []timeline.Loss) {
	for _, f := range log.Findings {
		if !f.Unreadable {
			all = append(all, timeline.Loss{
				First: f.First, Last: f.Last, Host: command.Hostname(), At: time.Now().UTC(),
			})
		}
	}
	return all
}

func hasLosses(rep *verify.Report) bool {
	return slices.ContainsFunc(rep.Changes, func(log verify.ChangesVerdict) bool {
		return len(lossesOf(log)) > 0
	})
}

// acceptLosses records the losses in a report, and returns the report of the next verification. It accepts
// nothing while a plain restore depends on what is lost.
func acceptLosses(ctx context.Context, s *command.Session, job verify.Options, rep *verify.Report,
) (*verify.Report, error) {
	if !hasLosses(rep) {
		s.Note("the change log has no new loss to accept")
		return rep, nil
	}
	if intactAfterDamage(ctx, job.Repo, rep) == nil {
		s.Note("nothing is accepted, since no backup that was verified now follows the loss")
		return rep, nil
	}
	for _, log := range rep.Changes {
		losses := lossesOf(log)
		if len(losses) == 0 {
			continue
		}
		err := timeline.AcceptLosses(ctx, job.Repo, log.Timeline, losses)
		if err != nil {
			return nil, err
		}
	}
	return verify.Run(ctx, job)
}

// acceptCommand returns a command that finds the same losses as this one, and accepts them.
func (o *verifyOptions) acceptCommand() hint.Text {
	var flags []string
	if o.all || o.last > 1 {
		flags = append(flags, "--all")
	}
	if o.deep {
		flags = append(flags, "--deep")
	}
	return hint.F("{steward backup verify --accept-loss %s}", flags)
}
