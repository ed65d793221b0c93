package recovercmd

import (
	"context"
	"slices"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/recovercmd/local"
	"etcd-steward/internal/term"
)

// offerRevocations revokes the keys of the lost machines if a person agrees. What it leaves is a task, and
// never fails the recovery. present are the host names of the machines that have been recovered.
func (r *run) offerRevocations(ctx context.Context, on *master, present []string) error {
	rep := &r.report
	for _, lost := range slices.Compact(slices.Sorted(slices.Values(rep.lostHosts))) {
		if lost == "" || !r.canDecide() {
			continue
		}
		question := "Revoke the signing key of the lost " + term.Clean(lost) + " from now on? Its backups stay valid."
		if command.AskYes(ctx, r.Call, question) != nil {
			continue
		}
		if err := r.revoke(ctx, on, lost, slices.Contains(present, lost)); err != nil {
			r.Warn("the key of %s is not revoked: %v", lost, err)
			continue
		}
		rep.lostHosts = slices.DeleteFunc(rep.lostHosts, func(host string) bool { return host == lost })
	}
	return ctx.Err()
}

func (r *run) revoke(ctx context.Context, on *master, lost string, isNameInUse bool) error {
	if r.secrets.joinCode == "" { // an earlier run has enrolled the master
		text, err := r.person.ask(ctx, term.AskSecret, "Join code of steward setup (input is hidden):")
		if err != nil {
			return err
		}
		r.secrets.joinCode = text
	}
	secrets, err := r.recordingKeys(ctx, on)
	if err != nil {
		return err
	}
	step := task(local.Revoke)
	step.Replaces, secrets.JoinCode = lost, r.secrets.joinCode
	step.IsNameInUse = isNameInUse
	_, err = on.Do(ctx, step, secrets, ignorePlan)
	return err
}
