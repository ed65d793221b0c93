package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/plan"
)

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
