package cluster

import (
	"encoding/json"
	"fmt"
	"time"

	"etcd-steward/internal/plan"
)

// The actions, in their order. Plans in stores refer to them, so they must not change.
const (
	CheckMachine = "check-machine"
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

// StepName returns the name of the step in which a party does an action.
func StepName(action, party string) string { return action + "-" + party }

// Origin says who makes a plan, and when.
type Origin struct {
	Host     string
	Made     time.Time
	Title    string
	Warnings []string
}

// draft is a plan in the making.
type draft struct {
	basis   Basis
	parties []string
	plan    plan.Plan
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
	for _, m := range b.Members {
		d.parties = append(d.parties, b.Party(m))
	}
	first := d.parties[0]
	d.onAll(CheckMachine, "check this machine: its etcd, certificates and disk", "")
	d.onAll(Rebuild, "download the backup and build a new data directory", "")
	d.onAll(Fence, "stop the control plane and etcd, and keep them stopped", Rebuild)
	d.add(plan.Step{
		Action: CheckFenced, Party: first, Text: "check that every old member is stopped",
		After: d.others(Fence, first),
	})
	d.onAll(Replace, "move the old data aside, and put the new data in place", CheckFenced)
	d.onAll(Start, "start etcd", Replace)
	d.add(plan.Step{
		Action: Verify, Party: first, After: d.others(Start, first),
		Text: fmt.Sprintf("compare the data of all members at revision %d", b.NewRevision),
	})
	d.add(plan.Step{
		Action: Prepare, Party: first, Text: "remove the leases of the old API servers, and test a write",
	})
	d.onAll(Resume, "start the control plane", Prepare)
	d.add(plan.Step{
		Action: Backup, Party: first, Text: "take a backup of the new cluster and verify it",
		After: d.others(Resume, first),
	})
	if b.Clone {
		d.rewordForClone()
	}
	return d.plan, nil
}

func (d *draft) add(s plan.Step) {
	s.Name = StepName(s.Action, s.Party)
	d.plan.Steps = append(d.plan.Steps, s)
}

// onAll adds a step for every party. It waits until all parties have done the action after; "": for nothing.
func (d *draft) onAll(action, text, after string) {
	for _, party := range d.parties {
		s := plan.Step{Action: action, Party: party, Text: text, Final: action == Resume}
		if after != "" {
			s.After = d.others(after, party)
		}
		d.add(s)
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
