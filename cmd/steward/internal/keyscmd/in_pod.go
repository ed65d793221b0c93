package keyscmd

import (
	"context"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
)

// withPodAdvice makes a command name a member's pod if its own pod lacks the identity. The chart can withhold
// the identity from stewardd, and a pod has no other file to pass.
func withPodAdvice(spec *command.Spec) *command.Spec {
	run := spec.Run
	spec.Run = func(ctx context.Context, s *command.Session) error {
		err := run(ctx, s)
		if fail.HintOf(err) != hint.PassIdentity || !host.InPod() || len(s.IdentityFiles()) > 0 {
			return err
		}
		member := firstMember(ctx, s)
		if member == "" {
			return err
		}
		return fail.Hint(err, hint.F(
			"if the members have the identity: {kubectl exec -it %s -c etcd -- /steward/steward keys %s %s}",
			member, spec.Name, withKeys(s.Arguments, s.RepeatAll())))
	}
	return spec
}

// firstMember returns the name of the pod that a StatefulSet keeps longest; "" unless steward starts the
// members.
func firstMember(ctx context.Context, s *command.Session) string {
	cl, err := s.Cluster()
	if err != nil || !cl.Heal.Promote {
		return ""
	}
	r, err := s.Silent().Repository(ctx)
	if err != nil {
		return ""
	}
	newest, err := command.NewestManifest(ctx, r)
	if err != nil {
		return ""
	}
	first := newest.Source.MemberName
	for _, m := range newest.Source.Members {
		if m.Name != "" {
			first = min(first, m.Name)
		}
	}
	return first
}
