package kubecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/restore/keys"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/apply"
	"etcd-steward/restore/kube/converge"
)

// rescue is apply.Options.Rescue. The plan that follows finds each claim back, gone, or still being deleted.
func (r *applyRun) rescue(ctx context.Context, s *command.Call, env converge.Env, all []*apply.Deletion,
) error {
	r.Deletions = all
	for _, d := range all {
		if s.Warn("%s", d.Warning); d.Obstacle != "" {
			s.Note("  the deletion cannot be cancelled: %s", d.Obstacle)
		} else if s.Flags.DryRun && r.given.cancel && d.Marked != nil {
			s.Note("  a real run retains the volume, and then cancels the deletion; until then it is blocked")
		}
	}
	if !r.given.plan.Undo || s.Flags.DryRun || !s.Flags.Yes && !s.Interactive() {
		return nil
	}
	if err := r.retainVolumes(ctx, s, env); err != nil {
		return err
	}
	open := r.cancellable()
	question := "Cancel the deletion, by writing into Kubernetes' etcd after a safety backup?"
	r.triedCancel = len(open) > 0 && r.given.cancel
	if len(open) > 0 && !s.Flags.Yes {
		r.triedCancel = session.AskYes(ctx, s.Session, question) == nil
	}
	if r.triedCancel {
		if err := r.cancelDeletions(ctx, s, open); err != nil {
			s.Warn("the deletion was not cancelled: %v", err)
			s.Note("  %s", fail.AdviceOf(err).Or(hint.Plain("if the claim is still there, repeat the command, or follow the steps below")))
		}
	}
	for _, d := range all {
		if d.VolumeGoes && !d.Cancelled { // earlier restore points have the policy that loses the data
			s.Note("if volume %s goes, this brings it back with its data: %s", d.Volume.Name, r.withTarget(
				hint.F("{steward kube apply %s --to-revision %s}", objectWords(d.Volume), d.Retained)))
		}
	}
	return ctx.Err()
}

func (r *applyRun) cancellable() []*apply.Deletion {
	return slices.DeleteFunc(slices.Clone(r.Deletions),
		func(d *apply.Deletion) bool { return d.Cancelled || d.Marked == nil })
}

// retainVolumes tries every volume, even after a failure.
func (r *applyRun) retainVolumes(ctx context.Context, s *command.Call, env converge.Env) (failed error) {
	if slices.ContainsFunc(r.Deletions, func(d *apply.Deletion) bool { return d.Policy != "Retain" }) {
		if err := s.Confirm(ctx, "Keep the data, by setting the reclaim policy to Retain?"); err != nil {
			return err
		}
	}
	for _, d := range r.Deletions {
		if d.Policy == "" {
			s.Warn("volume %s is not retained: you may not read it, or it is gone", d.Volume.Name)
			continue
		}
		err := d.Retain(ctx)
		if errors.Is(err, apply.ErrReleased) {
			s.Warn("volume %s %v", d.Volume.Name, err)
		} else if err != nil {
			failed = errors.Join(failed, fmt.Errorf("retain volume %s: %w", d.Volume.Name, err))
			continue
		}
		if d.Policy != "Retain" {
			r.rescued = true
			s.Note("volume %s has the reclaim policy Retain now; to set it back once the undo is complete: %s",
				d.Volume.Name, env.SetPolicy(d.Volume, d.Policy))
		}
	}
	return failed
}

// cancelDeletions takes one safety backup for all deletions that pass their proof.
func (r *applyRun) cancelDeletions(ctx context.Context, s *command.Call, all []*apply.Deletion,
) (failed error) {
	var sides keys.Sides
	defer func() { _ = sides.Close() }() // every write was read back
	etcd, err := r.connectEtcd(ctx, s, &sides)
	if err != nil {
		return fail.Hint(err, "type the command on a master, or pass etcd's --endpoints, --cacert, --cert and --key")
	}
	all = slices.DeleteFunc(all, func(d *apply.Deletion) bool {
		err := d.Prove(ctx, etcd)
		failed = errors.Join(failed, err)
		return err != nil
	})
	if len(all) == 0 {
		return failed
	}
	m, err := s.SafetyBackup(ctx)
	if err != nil {
		return errors.Join(failed, fmt.Errorf("take a safety backup: %w", err))
	}
	r.SafetyBackup, etcd.BackedUp = string(m.ID), int64(m.Database.Revision)
	for _, d := range all {
		if failed = errors.Join(failed, d.Cancel(ctx, etcd)); d.Cancelled {
			r.rescued = true
			for _, ref := range d.Marked {
				s.Note("cancelled the deletion of %s", ref)
			}
		}
	}
	return failed
}

// storeRepair is for every undo that can cancel a deletion: a repeat finds that deletion gone.
func (r *applyRun) storeRepair(ctx context.Context, s *command.Call) error {
	isPreview := s.Flags.DryRun || !s.Flags.Yes && !s.Interactive()
	if !r.given.plan.Undo || isPreview && len(r.With(apply.Created, apply.Changed)) > 0 {
		return nil
	}
	now := func(ctx context.Context) (cluster uint64, revision int64, _ error) {
		var sides keys.Sides
		defer func() { _ = sides.Close() }() // it only reads
		etcd, err := r.connectEtcd(ctx, s, &sides)
		if err != nil {
			return 0, 0, err
		}
		ctx, cancel := context.WithTimeout(ctx, keys.LiveTimeout)
		defer cancel()
		return (&keys.PutBackJob{KV: etcd.KV}).Now(ctx)
	}
	id, err := s.StoreRepair(ctx, session.Repair{Now: now, Again: r.commandLine(), DryRun: isPreview})
	r.RepairBackup = string(id)
	return err
}

func (r *applyRun) connectEtcd(ctx context.Context, s *command.Call, sides *keys.Sides,
) (*keys.Editor, error) {
	r.given.needsEtcd = true
	if err := s.Reconfigure(); err != nil {
		return nil, err
	}
	access, err := s.Access()
	if err != nil {
		return nil, err
	}
	kv, err := sides.Connect(ctx, access)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, keys.LiveTimeout)
	defer cancel()
	if _, err := kv.Get(ctx, "\x00"); err != nil {
		return nil, keys.ExplainUnreachable(access, err)
	}
	return &keys.Editor{KV: kv}, nil
}

// warnOfUnretained is for a run that has failed before its plan, and so before the rescue of any volume.
func (r *applyRun) warnOfUnretained(client *api.Client, err error) {
	if err != nil && r.given.cancel {
		volume := kube.Ref{Resource: "persistentvolumes", Name: "VOLUME"}
		r.call.Warn("no volume was retained; to keep the data of a claim that is being deleted: %s",
			converge.Env{Kubectl: client.Kubectl}.SetPolicy(volume, "Retain"))
	}
}
