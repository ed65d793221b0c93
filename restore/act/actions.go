// Package act executes the plans of package restore/cluster on the machines of the members.
//
// Every action can be repeated after a crash: it first checks what is already so. Undoing it brings back the
// data, the configuration and the processes as they were, by renaming.
package act

import (
	"context"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/setup"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/restore/cluster"
)

// Site is a machine that takes part in a restore.
type Site struct {
	Repo *repo.Repo
	// Identities returns what decrypts the plan's backup.
	Identities func(context.Context, *plan.Plan) ([]age.Identity, error)
	Progress   point.Progress

	Machine *host.Machine
	Control *setup.Control
	Etcd    string // the name of the etcd that is meant; "": the only one

	// Access reaches the restored cluster, whose client URLs are added.
	Access probe.Access
	// Backup takes a backup of it, verifies it, and returns its ID.
	Backup func(ctx context.Context, say func(format string, a ...any)) (string, error)
	Pace   Pace // zero: the normal one
}

// Pace says how long to wait for what.
type Pace struct {
	Poll   time.Duration // between two looks at the cluster
	Silent time.Duration // until everything of the old cluster has stopped answering
	Agree  time.Duration // until all members serve the same data
	Ready  time.Duration // until an API server is ready
}

var normalPace = Pace{
	Poll: time.Second, Silent: 2 * time.Minute, Agree: 10 * time.Minute, Ready: 5 * time.Minute,
}

// Actions returns the actions of all plans that restore a cluster.
func (s *Site) Actions() plan.Actions {
	return plan.Actions{
		cluster.CheckMachine: {Do: s.do((*job).checkMachine)},
		cluster.Rebuild:      {Do: s.do((*job).rebuild), Undo: s.undoRebuild},
		cluster.Fence:        {Do: s.do((*job).fence), Undo: s.do((*job).unfence)},
		cluster.CheckFenced:  {Do: s.do((*job).checkFenced)},
		cluster.Replace:      {Do: s.do((*job).replace), Undo: s.do((*job).replaceBack)},
		cluster.Start:        {Do: s.do((*job).start), Undo: s.do((*job).stop)},
		cluster.Verify:       {Do: s.do((*job).verify)},
		cluster.Prepare:      {Do: s.do((*job).prepare)},
		cluster.Resume:       {Do: s.do((*job).resume)},
		cluster.Backup:       {Do: s.do((*job).takeBackup)},
	}
}
