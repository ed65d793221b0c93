package cluster

import (
	"context"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/restore"
)

// Site is a machine that takes part in a restore.
type Site struct {
	Repo       *repo.Repo
	Identities Identities
	// Keys passes the keys of the backup from the first machine to the others; nil if all have an identity.
	Keys     Handover
	Progress point.Progress
	Inspect  restore.Inspector
	// Spare, if set, keeps the trial's database for this machine's rebuild.
	Spare *restore.Spare

	Machine *host.Machine
	Control *control.Control
	Etcd    string // the name of the etcd that is meant; "": the only one

	// Access reaches the restored cluster, whose client URLs are added.
	Access probe.Access
	// Backup takes a backup of it, verifies it, and returns its ID.
	Backup func(ctx context.Context, say func(format string, a ...any)) (string, error)
	Pace   Pace // zero: the normal one

	// InstallKit restores a node kit if this machine is empty.
	InstallKit func(context.Context, Kit) error
	// Secondary returns this machine as a part of a further cluster that the plan restores.
	Secondary func(context.Context, Secondary) (*Site, error)
}

// Identities returns what decrypts a plan's backup.
type Identities func(context.Context, *plan.Plan) ([]age.Identity, error)

// Handover passes the keys of a backup between the machines of one plan; see package restore/handover.
type Handover interface {
	// Recipient returns this machine's one-time age recipient.
	Recipient() (string, error)
	// ShareWith encrypts the keys that this machine has to the recipients of others.
	ShareWith(ctx context.Context, recipients []string) error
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
	// Without a store, the steps from the fence on observe what they would have read there.
	atOnce := func(context.Context, *plan.Task) error { return nil }
	fenced := s.do((*job).checkFenced)
	return plan.Actions{
		Announce:     {Do: s.announceRecipient},
		ShareKits:    {Do: s.shareKits},
		InstallKit:   {Do: s.installKit},
		CheckMachine: {Do: s.do((*job).checkMachine)},
		ShareKeys:    {Do: s.do((*job).shareKeys)},
		Rebuild:      {Do: s.do((*job).rebuild), Undo: s.undoRebuild},
		Fence:        {Do: s.do((*job).fence), Undo: s.do((*job).unfence), Offline: atOnce},
		CheckFenced:  {Do: fenced, Offline: atOnce},
		Replace:      {Do: s.do((*job).replace), Undo: s.do((*job).replaceBack), Offline: fenced},
		Start:        {Do: s.do((*job).start), Undo: s.do((*job).stop), Offline: atOnce},
		Verify:       {Do: s.onCluster(restored.verify), Offline: atOnce},
		Prepare:      {Do: s.onCluster(restored.prepare), Offline: atOnce},
		Resume: {
			Do: s.do((*job).resume), Offline: s.onCluster(restored.awaitPrepared),
			CheckRollback: s.checkRollback,
		},
		Backup: {Do: s.onCluster(restored.takeBackup)},
	}
}
