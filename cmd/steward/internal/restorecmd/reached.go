package restorecmd

import (
	"context"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/plancmd"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/restore/cluster"
)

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
