package cluster

import (
	"context"
	"os"
	"slices"
	"time"

	"etcd-steward/internal/wait"
	"etcd-steward/restore/datadir"
)

// Members stop and start faster in turn than together. The order only saves time, so each machine observes
// the others for a while instead of waiting for a step, and then goes on in any case.

// awaitOthers waits until a condition holds for the members whose turn is earlier, and gives each of them
// some time. The first member is last, and a late one has no turn.
func (j *job) awaitOthers(ctx context.Context, each time.Duration, isMet func(context.Context, Member) bool) {
	if j.isLate(j.Step.Party) {
		return
	}
	all := restored{j}.expected()
	earlier := all[slices.IndexFunc(all, func(m Member) bool { return m.Name == j.member.Name })+1:]
	limit := time.Duration(len(earlier)) * each
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for _, m := range earlier {
		_, _ = wait.Until(ctx, j.pace.Poll/20, limit, func() (bool, error) { return isMet(ctx, m), nil })
	}
}

// awaitTurnToStop lets the members stop one after the other. A leader waits seven seconds for a successor
// that is stopping too, and the recorder must move to a member that still runs.
func (j *job) awaitTurnToStop(ctx context.Context) {
	j.awaitOthers(ctx, 2*j.pace.Poll, func(ctx context.Context, m Member) bool {
		at, _ := firstAnswering(ctx, m.PeerURLs)
		return at == ""
	})
}

// inTurnMax is the size of a database that etcd opens in about three seconds.
const inTurnMax = 300 << 20

// awaitTurnToStart lets the members of a small database start one after the other. With the initial
// corruption check, which kubeadm sets, each waits seven seconds for every peer that is starting too.
func (j *job) awaitTurnToStart(ctx context.Context) {
	dirs, err := j.dirs()
	if err != nil {
		return
	}
	if db, err := os.Stat(datadir.DBPath(dirs[0])); err == nil && db.Size() <= inTurnMax {
		j.awaitOthers(ctx, 5*j.pace.Poll, restored{j}.runs)
	}
}
