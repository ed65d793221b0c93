package change

import (
	"context"

	"filippo.io/age"

	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/membership"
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
		membership.ActionBackup:       {Do: s.do((*job).takeBackup)},
		membership.ActionConfirmDead:  {Do: s.do((*job).confirmDead)},
		membership.ActionMoveLeader:   {Do: s.do((*job).moveLeaderAway)},
		membership.ActionRemoveMember: {Do: s.do((*job).removeMember)},
		membership.ActionWaitGone:     {Do: s.do((*job).waitGone)},
		membership.ActionAddMember:    {Do: s.do((*job).addMember), Undo: s.do((*job).evict)},
		membership.ActionWaitStarted:  {Do: s.do((*job).waitStarted)},
		membership.ActionCatchUp:      {Do: s.do((*job).catchUp)},
		membership.ActionPromote:      {Do: s.do((*job).promote)},
		membership.ActionUpdateMember: {Do: s.do((*job).updateMember), Undo: s.do((*job).restoreURLs)},
		membership.ActionVerify:       {Do: s.do((*job).verify)},
		membership.ActionRepoint:      {Do: s.do((*job).repoint), Undo: s.do((*job).repointBack)},

		membership.ActionRequestCertificates: {Do: s.doHere(host.Add, (*local).requestCertificates)},
		membership.ActionSignCertificates:    {Do: s.doHere("", (*local).signCertificates)},
		membership.ActionInstallCertificates: {
			Do:   s.doHere(host.Add, (*local).installCertificates),
			Undo: s.doHere("", (*local).uninstallCertificates),
		},
		membership.ActionStopReplaced: {
			Do:   s.doHere(host.Replace, (*local).stopReplaced),
			Undo: s.doHere("", (*local).resumeReplaced),
		},
		membership.ActionCheckMachine: {Do: s.doHere(host.Add, (*local).checkMachine)},
		membership.ActionConfigure:    {Do: s.doHere("", (*local).configure), Undo: s.doHere("", (*local).unconfigure)},
		membership.ActionStart:        {Do: s.doHere("", (*local).start), Undo: s.doHere("", (*local).stopStarted)},
		membership.ActionReaddress: {
			Do:   s.doHere(host.Other, (*local).readdress),
			Undo: s.doHere(host.Other, (*local).readdressBack),
		},
		membership.ActionStopRemoved: {
			Do:   s.doHere(host.Remove, (*local).stopRemoved),
			Late: s.doHere(host.Remove, (*local).checkStillRemoved),
		},
		membership.ActionSetAside: {
			Do:   s.doHere(host.Remove, (*local).setAside),
			Late: s.doHere(host.Remove, (*local).checkStillRemoved),
		},
	}
}
