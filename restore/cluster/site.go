package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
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

// Handover passes the keys of a backup between the machines of one plan.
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

// job is a step that is being done or undone on the machine of a member.
type job struct {
	*plan.Task
	site *Site
	pace Pace
	// whole is the plan's basis. basis is that of the etcd that the step is about, and index its number.
	whole, basis Basis
	index        int
	member       Member
	machine      *host.Machine
	control      *control.Control
	etcd         *host.Workload
}

func (s *Site) do(f func(*job, context.Context) error) func(context.Context, *plan.Task) error {
	return func(ctx context.Context, t *plan.Task) error {
		whole, err := BasisOf(t.Plan)
		if err != nil {
			return err
		}
		index, err := whole.EtcdOf(t.Step)
		if err != nil {
			return err
		}
		j, err := s.newJob(ctx, t, whole, index)
		if err != nil {
			return err
		}
		if t.Again {
			removeLeftovers(j)
		}
		return f(j, ctx)
	}
}

// newJob detects the machine again, as an earlier step may have changed it.
func (s *Site) newJob(ctx context.Context, t *plan.Task, whole Basis, index int) (j *job, err error) {
	if index > 0 {
		if s, err = s.Secondary(ctx, whole.Secondaries[index-1]); err != nil {
			return nil, err
		}
	}
	j = &job{
		Task: t, site: s, pace: cmp.Or(s.Pace, normalPace), machine: host.Detect(s.Machine.Root),
		whole: whole, basis: whole.Etcds()[index], index: index,
	}
	if err := j.machine.Refuse(host.Restore); err != nil {
		return nil, err
	}
	at := slices.Index(whole.Parties(), t.Step.Party)
	if at < 0 || len(j.basis.Members) != len(whole.Members) {
		return nil, fmt.Errorf("the plan has no member for party %s", t.Step.Party)
	}
	j.member = j.basis.Members[at]
	if j.etcd, err = j.machine.Etcd(s.Etcd); err != nil {
		return nil, err
	}
	control := *s.Control
	control.Machine, j.control = j.machine, &control
	return j, j.checkMember()
}

// checkMember wants this machine's etcd to be the member whose part is executed.
func (j *job) checkMember() error {
	urls := j.etcd.URLs("initial-advertise-peer-urls")
	if slices.ContainsFunc(urls, func(u string) bool { return address.In(j.member.PeerURLs, u) }) {
		return nil
	}
	return fail.Refused(fmt.Errorf("the etcd of this machine is %s at %s, not %s at %s", j.etcd.Member(),
		strings.Join(urls, ","), j.member.Name, strings.Join(j.member.PeerURLs, ",")),
		"run this part on the machine of "+j.member.Name)
}

// isLate reports whether the plan continues without a party.
func (j *job) isLate(party string) bool { return slices.Contains(j.Late, party) }

// readFound reads what this machine has reported of itself before anything was changed.
func (j *job) readFound(f *found) error {
	_, err := j.Result(StepName(CheckMachine, j.index, j.Step.Party), f)
	return err
}

// suffix is that of the directories that this plan renames.
func (j *job) suffix() string {
	id := j.Plan.ID
	return disk.AsideSuffix(j.Plan.Made) + "-" + id[max(0, len(id)-6):]
}

// nestedWAL returns the configured directory of the WAL relative to the data directory, if it lies there.
func (j *job) nestedWAL() string {
	data, _ := j.etcd.DataDir() // dirs reports the errors
	wal, _ := j.etcd.WALDir()
	return disk.Below(data, wal)
}

// dirs returns the data directory, and that of the WAL if it lies outside.
func (j *job) dirs() ([]string, error) {
	data, err := j.etcd.DataDir()
	if err != nil {
		return nil, err
	}
	wal, err := j.etcd.WALDir()
	if err != nil {
		return nil, err
	}
	all := []string{j.machine.Path(data)}
	if wal == "" || j.nestedWAL() != "" {
		return all, nil
	}
	if strings.HasPrefix(data+"/", wal+"/") {
		return nil, fail.Refused(fmt.Errorf("the WAL directory %s of %s contains the data directory %s: "+
			"they cannot be renamed apart", wal, j.etcd.Label(), data),
			"restore this member by hand: docs/restore/cluster.md")
	}
	return append(all, j.machine.Path(wal)), nil
}

// controlPlane returns the parts of the control plane here, in the order in which they start. They belong to
// the steps of the main etcd.
func (j *job) controlPlane() (all []*host.Workload) {
	if j.index > 0 {
		return nil
	}
	for _, program := range []string{"kube-apiserver", "kube-controller-manager", "kube-scheduler"} {
		all = append(all, j.machine.Part(program)...)
	}
	return all
}
