// Package act executes the plans of package membership: on the cluster, and on the machine of a member.
//
// Every action can be repeated after a crash: it first checks what is already so. Before each change it
// surveys the cluster again, and stops if anything else changed it. An addition that does not complete leaves
// no learner behind. It does not prove that a member's data are good beyond equal hashes at one revision, nor
// that a host which cannot be reached is dead: --force is the operator's word for that, and the plan keeps
// it.
package act

import (
	"context"

	"filippo.io/age"

	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/membership/step"
)

// Site is where a party's part of a plan is executed.
type Site struct {
	// Access reaches the cluster. The members in the plan are asked as well as its endpoints.
	Access probe.Access
	// Backup takes a backup now, verifies it, and returns its ID.
	Backup func(ctx context.Context, say func(format string, a ...any)) (string, error)
	Host   *Host // nil: only the cluster is changed
	Pace   Pace  // zero: the normal one

	// Ask, unless nil, reports whether a person agrees to something that the plan did not show.
	Ask func(ctx context.Context, question string) bool
	// Identities, unless nil, returns those that decrypt the CA's key.
	Identities func(context.Context) ([]age.Identity, error)
	// CheckData, unless nil, can refuse that the removed member's data on this machine are renamed.
	CheckData func(context.Context) error
	// Certified, unless nil, updates Access once this machine has received its certificates.
	Certified func() error

	strayAsked, strayMayGo bool // the question of [local.mayStopStray], and its answer
}

// Actions returns the actions of all plans that package membership makes.
func (s *Site) Actions() plan.Actions {
	return plan.Actions{
		step.Backup:       {Do: s.do((*job).takeBackup)},
		step.ConfirmDead:  {Do: s.do((*job).confirmDead)},
		step.MoveLeader:   {Do: s.do((*job).moveLeaderAway)},
		step.RemoveMember: {Do: s.do((*job).removeMember)},
		step.WaitGone:     {Do: s.do((*job).waitGone)},
		step.AddMember:    {Do: s.do((*job).addMember), Undo: s.do((*job).evict)},
		step.WaitStarted:  {Do: s.do((*job).waitStarted)},
		step.CatchUp:      {Do: s.do((*job).catchUp)},
		step.Promote:      {Do: s.do((*job).promote)},
		step.UpdateMember: {Do: s.do((*job).updateMember), Undo: s.do((*job).restoreURLs)},
		step.Verify:       {Do: s.do((*job).verify)},
		step.Repoint:      {Do: s.do((*job).repoint), Undo: s.do((*job).repointBack)},

		step.RequestCertificates: {Do: s.doHere(host.Add, (*local).requestCertificates)},
		step.SignCertificates:    {Do: s.doHere("", (*local).signCertificates)},
		step.InstallCertificates: {
			Do:   s.doHere(host.Add, (*local).installCertificates),
			Undo: s.doHere("", (*local).uninstallCertificates),
		},
		step.StopReplaced: {
			Do:   s.doHere(host.Replace, (*local).stopReplaced),
			Undo: s.doHere("", (*local).resumeReplaced),
		},
		step.CheckMachine: {Do: s.doHere(host.Add, (*local).checkMachine)},
		step.Configure:    {Do: s.doHere("", (*local).configure), Undo: s.doHere("", (*local).unconfigure)},
		step.Start:        {Do: s.doHere("", (*local).start), Undo: s.doHere("", (*local).stopStarted)},
		step.Readdress: {
			Do:   s.doHere(host.Other, (*local).readdress),
			Undo: s.doHere(host.Other, (*local).readdressBack),
		},
		step.StopRemoved: {
			Do:   s.doHere(host.Remove, (*local).stopRemoved),
			Late: s.doHere(host.Remove, (*local).checkStillRemoved),
		},
		step.SetAside: {
			Do:   s.doHere(host.Remove, (*local).setAside),
			Late: s.doHere(host.Remove, (*local).checkStillRemoved),
		},
	}
}
