package healthcmd

import (
	"bytes"
	"cmp"
	"context"
	"time"

	"etcd-steward/cmd/internal/checkup"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/leftout"
	"etcd-steward/cmd/steward/internal/surplus"
	"etcd-steward/internal/host"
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
	if len(in.View.Answering()) == 0 {
		in.Obstacle = findObstacle(ctx, m, own)
		if in.Obstacle == nil && own != nil {
			in.Obstacle = findMoved(ctx, m, own)
		}
	} else {
		in.LeftOut = leftout.Ask(ctx, s.StateDir(), in.View.Agreed().ClusterID, k.Access)
		found := surplus.Find(ctx, m, own, k.Access, in.View)
		if found != nil && !found.IsExplained(ctx, k.Repo) {
			in.Surplus = &health.Obstacle{Text: found.String(), Next: found.Save()}
		}
	}
	in.Rejected = findRejected(ctx, m, in.Roles)
	if len(in.Forced) == 0 { // a finding of its own
		in.Unrestorable = act.CheckLayout(m, own)
	}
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
