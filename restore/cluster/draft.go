package cluster

import (
	"cmp"
	"encoding/json"
	"strconv"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/plan"
)

// The actions, in their order. Plans in stores refer to them, so they must not change.
const (
	CheckMachine = "check-machine"
	ShareKeys    = "share-keys"
	Rebuild      = "rebuild"
	Fence        = "fence"
	CheckFenced  = "check-fenced"
	Replace      = "replace"
	Start        = "start"
	Verify       = "verify"
	Prepare      = "prepare"
	Resume       = "resume"
	Backup       = "backup"
)

// StepName returns the name of the step in which a party does an action to one of [Basis.Etcds]: rebuild-m1,
// and rebuild2-m1 for the second etcd.
func StepName(action string, etcd int, party string) string {
	if etcd > 0 {
		action += strconv.Itoa(etcd + 1)
	}
	return action + "-" + party
}

// Origin says who makes a plan, and when.
type Origin struct {
	Host     string
	Made     time.Time
	Title    string
	Warnings []string
}

// draft is a plan in the making.
type draft struct {
	basis Basis
	plan  plan.Plan
}

// Draft returns the plan with which all machines of a cluster restore it.
func Draft(b Basis, o Origin) (plan.Plan, error) {
	raw, err := json.Marshal(b)
	if err != nil {
		return plan.Plan{}, err
	}
	d := draft{basis: b, plan: plan.Plan{
		Kind: Kind, Title: o.Title, Cluster: b.OldClusterID.String(), Made: o.Made, MadeBy: o.Host,
		Basis: raw, Warnings: o.Warnings,
	}}
	all := b.Parties()
	first := all[:1]
	// The first machine does what concerns all. A majority of the members is a working cluster.
	d.plan.MayBeLate, d.plan.MaxLate = all[1:], (len(all)-1)/2
	d.addKitSteps(all)
	d.forEachEtcd(all, CheckMachine, "check etcd, certificates, disk and clock", "")
	if len(all) > 1 {
		d.add(first, 0, ShareKeys, "give the other masters the keys of the backup", CheckMachine)
	}
	d.forEachEtcd(all, Rebuild, "build a new data directory", ShareKeys)
	d.forEachEtcd(all, Fence, "stop the control plane and etcd, and keep them stopped", Rebuild)
	d.forEachEtcd(first, CheckFenced, "check that every old member is stopped", Fence)
	d.forEachEtcd(all, Replace, "move the old data aside, and put the new data in place", CheckFenced)
	d.forEachEtcd(all, Start, "start etcd", "") // a lone member does no harm
	d.forEachEtcd(first, Verify, "compare the data of all members", Start)
	// The main etcd is last: its test write tells machines without a store that all are ready.
	for i := range b.Secondaries {
		d.add(first, i+1, Prepare, "disarm alarms, and test a write", "")
	}
	d.add(first, 0, Prepare, "disarm alarms, remove stale leases, and test a write", "")
	d.add(all, 0, Resume, "start the control plane", Prepare)
	for i, etcd := range b.Etcds() {
		if !etcd.Empty() {
			d.add(first, i, Backup, "take a backup of the new cluster", Resume)
		}
	}
	if b.Clone {
		d.rewordForClone()
	}
	return d.plan, nil
}

func (d *draft) forEachEtcd(parties []string, action, text, after string) {
	for i := range d.basis.Etcds() {
		d.add(parties, i, action, text, after)
	}
}

// add adds a step for each of the parties, about one of [Basis.Etcds]. It waits until all parties have done
// the action after; "": for nothing.
func (d *draft) add(parties []string, etcd int, action, text, after string) {
	s := plan.Step{
		Action: action, Text: text, Final: action == Resume, Seconds: estimate(action, d.basis.Etcds()[etcd]),
	}
	if etcd > 0 {
		if action == Fence {
			text = "stop it, and keep it stopped"
		}
		s.Args, s.Text = json.RawMessage(strconv.Itoa(etcd)), d.basis.Secondaries[etcd-1].Etcd+": "+text
	}
	if leases := d.basis.EndLeases; action == Rebuild && etcd == 0 && !leases.IsZero() {
		s.Args = json.RawMessage(strconv.Quote(leases.String()))
	}
	for _, s.Party = range parties {
		s.Name, s.After = StepName(action, etcd, s.Party), d.others(after, s.Party)
		d.plan.Steps = append(d.plan.Steps, s)
	}
}

// others returns the steps in which parties other than one do an action.
func (d *draft) others(action, party string) (all []string) {
	for _, s := range d.plan.Steps {
		if s.Action == action && s.Party != party {
			all = append(all, s.Name)
		}
	}
	return all
}

// controlPlaneSeconds is about how long API servers take to stop, and to become ready.
const controlPlaneSeconds = 10

// estimate returns how many seconds an action will take, judging by the trial or a drill; 0 without both.
func estimate(action string, b Basis) int {
	t := cmp.Or(b.Trial, b.Expected)
	if t == nil {
		return 0
	}
	switch action {
	case Rebuild, Backup:
		return 1 + int(t.RebuildSeconds)
	case Verify: // etcd reads the database at its start, and again to compact and hash it
		return 1 + int(2*t.BootSeconds)
	case Fence, Resume:
		return controlPlaneSeconds
	}
	return 1
}

// The actions with which empty machines get their node kits. They come before all others.
const (
	Announce   = "announce"
	ShareKits  = "share-kits"
	InstallKit = "install-kit"
)

// Kit names the node kit that a party restores if its machine is empty.
type Kit struct {
	Host string            `json:"host"`
	ID   object.SnapshotID `json:"id"`
}

// addKitSteps lets the other machines restore their kits without the identity.
func (d *draft) addKitSteps(all []string) {
	if len(d.basis.Kits) == 0 {
		return
	}
	d.add(all, 0, Announce, "publish a one-time recipient", "") // the first step sets the first party
	d.add(all[:1], 0, ShareKits, "give the other masters the keys of their node kits", Announce)
	d.add(all, 0, InstallKit, "if the machine is empty, restore its node kit", ShareKits)
}
