package local

import (
	"context"
	"slices"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/steward/internal/examiner"
	"etcd-steward/cmd/steward/internal/healthcmd"
	"etcd-steward/internal/host/control"
)

// findCauses says why this machine's etcd does not work, and what would keep a new one from working.
func (l *look) findCauses(ctx context.Context, in health.Input) {
	f := &l.facts
	own := examiner.Member{Machine: l.machine, Etcd: l.own, Start: l.start, Ended: l.ended, Roles: in.Roles}
	own.Doubt = l.doubt
	own.FindObstacle(ctx, f)
	if l.own == nil || f.Blank {
		return
	}
	hasQuorum := slices.ContainsFunc(f.Sides, func(s recovery.Side) bool { return s.Quorum })
	if f.Disk.State == recovery.NoData && !hasQuorum { // a restore is next, and would pass such data over
		f.Doubt = examiner.Earlier(ctx, l.machine, l.own, examiner.Founding{}).Cause
	}
	healthcmd.FindCauses(ctx, own, f)
	if f.Disk.State == recovery.Sound && control.WrongOwner(l.machine, l.own) != "" {
		owner, _ := control.DataOwner(l.machine, l.own)
		f.Disk.RightOwner = owner.String()
	}
	healthcmd.ContactPeers(ctx, own, f)
}
