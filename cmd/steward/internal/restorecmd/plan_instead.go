package restorecmd

import (
	"errors"
	"slices"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/restore/planner"
)

// refuseDistribution refuses to restore an etcd that a distribution manages. The hint exports the restore
// point that was asked for, and passes it to the distribution's own command.
func refuseDistribution(s *command.Session, at *command.PointOptions) error {
	m := s.Machine()
	if m.Owner == nil {
		return nil
	}
	point := s.RepeatEach(&at.ID, &at.Revision, &at.Time, &at.Timeline, &at.Without)
	args := host.ExportArgs(append(point, s.CommonArgs()...))
	return m.RefuseRestore(hint.Command{Words: args}.String())
}

const useDataDir = "if you start etcd yourself, use `steward restore data-dir` instead"

// hintDataDir advises `restore data-dir` on a machine whose etcd a plan cannot stop and start. The advice to
// restore a node kit remains only if the repository may have one.
func (o *planOptions) hintDataDir(s *command.Session, err error) error {
	empty, ok := errors.AsType[*planner.NoMemberError](err)
	if !ok {
		return err
	}
	if empty.MayHaveKit {
		s.Note(useDataDir)
		return err
	}
	args := s.Repeat(append(command.Variables(append(o.point.Flags(), o.file.Flags()...)),
		&s.Flags.DryRun, &o.cluster.Single)...)
	if !command.HasIdentity(s) && command.OwnRecipient(command.ExampleIdentity) != "" {
		args = append(args, "--identity", command.ExampleIdentity)
	}
	advice := "if you start etcd yourself, restore its data directory"
	if !command.HasIdentity(s) && !slices.Contains(args, "--identity") {
		advice += " (an encrypted backup also needs --identity FILE)"
	}
	return command.HintWithExample(err, []string{advice}, command.NewDataDirHint(s, args))
}
