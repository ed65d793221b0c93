package planner

import (
	"context"
	"errors"
	"slices"

	"etcd-steward/backup/kit"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/install"
)

// A Replacement is a machine that returns as a master to a running cluster.
type Replacement struct {
	// Member is the name that it had as a member.
	Member string
	// Empty reports that the machine cannot join without that master's files.
	Empty bool
	// Signed reports that it would get new certificates from the plan. The kit is still better: only that
	// has the installer's files, and the master's other etcds.
	Signed bool
	// ClearStray stops an etcd of another cluster, and renames its data. Only a plan can tell such an etcd.
	// Before there is one, ClearStray is nil, and SetAside allows renaming any data.
	ClearStray func(context.Context) error
	SetAside   bool
}

// RestoreReplaced restores this machine's node kit after a question, or finishes that. It reports whether it
// has: the store may have none.
func (n *Node) RestoreReplaced(ctx context.Context, r Replacement) (bool, error) {
	required := r.Empty || n.isKitUnfinished()
	if n.AllowUnsigned || !required && !r.Signed {
		return false, nil
	}
	has, err := n.findReplacedKit(ctx, r.Member, required)
	if err != nil && !required && ctx.Err() == nil {
		term.Warn(n.Note, "continuing without a node kit, with new certificates: %v", err)
		return false, nil
	}
	if !has {
		return false, err
	}
	if n.DryRun {
		return false, fail.Refused(errors.New("this master is empty, and reaches no member without its node kit"),
			hint.F("without --dry-run, the kit is offered first; to see it: {steward restore kit --dry-run}"))
	}
	if required {
		n.Note("this master is empty: it needs its node kit first")
	} else {
		n.Note("this master is empty, and the store has its node kit")
	}
	out, content, err := n.prepareReplacedKit(ctx, r)
	if errors.Is(err, errKitElsewhere) {
		term.Warn(n.Note, "continuing without the node kit: %v", err)
		return false, nil
	}
	if err != nil && !required && ctx.Err() == nil {
		term.Warn(n.Note, "continuing without the node kit, with new certificates: %v", err)
		return false, nil
	}
	if err != nil {
		return false, err
	}
	if err := n.Preview(out.PrintPlan); err != nil {
		return false, err
	}
	if err := n.Confirm(ctx, "Restore it to this machine?"); err != nil {
		return false, err
	}
	return true, n.becomeMaster(ctx, out, content)
}

// findReplacedKit reports whether the store has a kit with this machine's name.
func (n *Node) findReplacedKit(ctx context.Context, member string, required bool) (bool, error) {
	repo, err := n.Repository(ctx)
	if err != nil {
		return false, err
	}
	hosts, err := kit.StoreOf(repo.Documents()).Hosts(ctx)
	switch {
	case err != nil:
		return false, err
	case slices.Contains(hosts, n.Hostname):
		return true, nil
	case slices.Contains(hosts, member):
		n.Note("this machine is named %s; to give it the node kit of %s: %s", n.Hostname, member,
			hint.F("{steward restore kit --host %s}", member))
	case required:
		n.Note("the store has no node kit of %s", n.Hostname)
	}
	return false, nil
}

func (n *Node) prepareReplacedKit(ctx context.Context, r Replacement) (*RestoredKit, *kit.Kit, error) {
	out, content, err := n.openOwnKit(ctx, false)
	if err != nil {
		return nil, nil, err
	}
	n.KeepIdentities(out.identities)
	err = checkKitAddress(content)
	switch {
	case err != nil:
	case r.ClearStray != nil:
		err = r.ClearStray(ctx)
	case r.SetAside:
		err = n.SetDataAside(ctx, content)
	default:
		err = fail.Hint(install.CheckNoData(n.Machine()),
			"if the data are not needed, add --set-aside to stop etcd and rename them")
	}
	if err != nil {
		return nil, nil, err
	}
	err = n.planWholeKit(out, content)
	if err != nil && len(out.requests()) > 0 { // this command has no --ca-key
		err = fail.Hint(err, hint.F("first: {steward restore kit --ca-key FILE %s}", out.args))
	}
	return out, content, err
}
