package recovery

import (
	"context"
	"slices"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo/kits"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// A Replacement is a machine that takes the place of one master of a running cluster.
type Replacement struct {
	// Member is the name of the replaced member.
	Member string
	// Empty reports that the machine cannot join without that master's files.
	Empty bool
	// Signed reports that it would get new certificates from the plan. The kit is still better: only that
	// has the installer's files, and the master's other etcds.
	Signed bool
	// ClearStray stops an etcd of another cluster, and renames its data.
	ClearStray func(context.Context) error
}

// RestoreReplaced restores this machine's node kit after a question, or finishes that. It reports whether it
// has: the store may have none.
func (n *Node) RestoreReplaced(ctx context.Context, r Replacement) (bool, error) {
	required := r.Empty || n.isKitUnfinished()
	if n.AllowUnsigned || !required && !r.Signed {
		return false, nil
	}
	repo, err := n.Repository(ctx)
	if err != nil {
		return false, err
	}
	switch hosts, err := kits.Of(repo.Documents()).Hosts(ctx); {
	case err != nil:
		return false, err
	case slices.Contains(hosts, n.Hostname):
	case slices.Contains(hosts, r.Member):
		n.Note("this machine is named %s; to give it the node kit of %s: %s", n.Hostname, r.Member,
			hint.F("{steward restore kit --host %s}", r.Member))
		return false, nil
	default:
		n.Note("the store has no node kit of %s", n.Hostname)
		return false, nil
	}
	if required {
		n.Note("this master is empty: it needs its node kit first")
	} else {
		n.Note("this master is empty, and the store has its node kit")
	}
	out, content, err := n.prepareReplacedKit(ctx, r)
	if err != nil && !required && ctx.Err() == nil {
		n.Note("warning: continuing without the node kit, with new certificates: %v", err)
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

func (n *Node) prepareReplacedKit(ctx context.Context, r Replacement) (*RestoredKit, *kit.Kit, error) {
	out, content, err := n.openOwnKit(ctx, false)
	if err == nil {
		err = r.ClearStray(ctx)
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
