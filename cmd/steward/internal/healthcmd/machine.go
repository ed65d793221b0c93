package healthcmd

import (
	"bytes"
	"cmp"
	"context"
	"time"

	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/cmd/internal/incident/surplus"
	"etcd-steward/cmd/internal/restore/leftout"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/aside"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
	"etcd-steward/membership/health"
	"etcd-steward/membership/health/doctor/logs"
	"etcd-steward/membership/pki/check"
	"etcd-steward/restore/act"
)

// examineMachine adds what only root can find out on a master, and stewardd therefore cannot.
func examineMachine(ctx context.Context, s *command.Session, k *checkup.Checkup, in *health.Input) {
	ctx, cancel := s.SurveyContext(ctx)
	defer cancel()
	m := k.Machine
	own, _ := m.Named(s.EtcdName())
	own = cmp.Or(own, m.EtcdAt(k.Cluster.Endpoints))
	if len(in.View.Answering()) > 0 {
		in.LeftOut = append(in.LeftOut,
			leftout.Ask(ctx, s.StateDir(), in.View.Agreed().ClusterID, k.Access)...)
		in.View.Primary = primaryMembers(ctx, s, own, in.View)
		unread := aside.Of(in)
		*unread = append(*unread, leftout.Unread(s.StateDir())...)
		found := surplus.Find(ctx, m, own, k.Access, in.View)
		if found != nil && !found.IsExplained(ctx, k.Repo) {
			in.Surplus = &health.Obstacle{Text: found.String(), Next: found.Save()}
		}
	}
	in.Obstacle = findOwnObstacle(ctx, m, own, *in)
	in.Rejected = findRejected(ctx, m, in.Roles)
	if len(in.Forced) == 0 { // a finding of its own
		in.Unrestorable = act.CheckLayout(m, own)
	}
}

// primaryMembers asks the machine's main etcd for its members, if a further one misses some of its own.
func primaryMembers(ctx context.Context, s *command.Session, own *host.Workload, v *probe.View,
) []probe.Member {
	m := s.Machine()
	primary := m.PrimaryEtcd()
	allAnswer := len(v.Answering()) >= len(v.Agreed().Members)
	if allAnswer || own == nil || primary == nil || !m.Apart(primary, own) {
		return nil
	}
	main, err := s.For(command.Target{Etcd: primary.Name})
	if err != nil {
		return nil
	}
	access, err := main.Access()
	if err != nil {
		return nil
	}
	seen, err := probe.Look(ctx, access, probe.Options{GivenOnly: true})
	if err != nil || !seen.Agreed().Quorum { // its list may be outdated
		return nil
	}
	return seen.Agreed().Members
}

// rejectedWithin is longer than the pause between two attempts of a controller to become the leader.
const rejectedWithin = time.Minute

// findRejected returns the programs of the control plane that have not loaded a renewed certificate, and that
// the API server rejects. Only their logs tell: the old certificate is in no file.
func findRejected(ctx context.Context, m *host.Machine, roles []check.Result) (names []string) {
	for i := range m.Parts {
		w := &m.Parts[i]
		if !check.Unloaded(roles, w.Name) {
			continue
		}
		rejected := false
		_ = logs.Since(ctx, m, w, time.Now().Add(-rejectedWithin), func(line []byte) { // unread: not rejected
			rejected = rejected || bytes.Contains(line, []byte("Unauthorized"))
		})
		if rejected {
			names = append(names, w.Name)
		}
	}
	return names
}
