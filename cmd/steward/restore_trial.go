package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/term"
	"etcd-steward/restore"
	"etcd-steward/restore/act"
	"etcd-steward/restore/cluster"
)

// The checks that --skip-check can name.
const (
	trialCheck   = "trial"
	clockCheck   = "clock"
	secretsCheck = "secrets"
)

// checkPlanFlags checks the flags of a plan before anything is asked.
func checkPlanFlags(s *command.Session) error {
	for _, name := range s.Words("skip-check") {
		if name != trialCheck && name != clockCheck && name != secretsCheck {
			return s.Usage("--skip-check %s: want %s, %s or %s", name, trialCheck, clockCheck, secretsCheck)
		}
	}
	if s.Bool("then-grow") && s.JSON() && !s.Bool("dry-run") {
		return s.Usage("--then-grow runs several plans: it cannot be combined with -o %s", s.String("output"))
	}
	return nil
}

// rehearse checks this machine as the plan will, and restores the point on trial.
func (r *restoration) rehearse(ctx context.Context) error {
	skipped := r.Words("skip-check")
	if len(skipped) > 0 {
		r.warn("checks that are skipped: %s", strings.Join(skipped, ", "))
	}
	r.consultDrills(ctx)
	r.basis.IgnoreClocks = slices.Contains(skipped, clockCheck)
	r.basis.IgnoreSecrets = slices.Contains(skipped, secretsCheck)
	checked := r.basis
	if r.Bool("dry-run") && !checked.IgnoreClocks {
		checked.IgnoreClocks = true
		r.Note("dry run: the clock is not checked, since that writes to the store")
	}
	warnings, err := r.site.Check(ctx, checked)
	for _, w := range warnings {
		if w = command.Hostname() + ": " + w; !slices.Contains(r.warnings, w) {
			r.warn("%.500s", w)
		}
	}
	if err == nil && !slices.Contains(skipped, trialCheck) {
		err = r.runTrial(ctx)
	}
	if others := otherClients(r.site.Machine, r.basis); others != "" {
		r.warn("%s are not part of this plan: stop them now, and start them last", others)
	}
	return err
}

func (r *restoration) runTrial(ctx context.Context) error {
	r.Note("rebuilding revision %d on trial, and starting etcd on it", r.point.Revision)
	err := r.site.Try(ctx, &r.basis, []string{ownProgram(), serveName})
	// An edited configuration would match none of the other masters' kits.
	if from := waitingKit(r.Session).Host; from != "" && errors.Is(err, act.ErrUnreadable) {
		list := restore.Command{Args: append([]string{"steward", "backup", "kit", "--list"},
			r.CommonArgs()...)}
		return fail.Hint(err, fmt.Sprintf("find the node kit of that time (%s), and plan again after: %s; "+
			"to do without these objects, add --skip-check secrets", list,
			kitHint(r.Session, cluster.Kit{Host: from, ID: "ID"}, "")))
	}
	return err
}

// otherClients describes the API servers that no step of a plan stops; "" if none are known.
func otherClients(first *host.Machine, b cluster.Basis) string {
	at, external := b.OtherAPIServers(), len(first.Part("kube-apiserver")) == 0
	if external && len(at) == 0 && b.Trial != nil {
		at = b.Trial.MasterLeases
	}
	switch {
	case len(at) > 0 && !b.Clone: // those of a clone's original continue
		return fmt.Sprintf("the API servers at %.300s", strings.Join(at, ", "))
	case external:
		return "the API servers and other clients of this etcd"
	}
	return ""
}

// planGrowth notes the members that --then-grow adds after the restore.
func (r *restoration) planGrowth() error {
	if !r.Bool("then-grow") {
		return nil
	}
	if r.basis.Moved {
		return r.Usage("--then-grow adds members at their old addresses: it cannot be combined with a map")
	}
	for _, m := range r.basis.Old {
		if slices.Contains(r.basis.Outsiders(), m.Name) && len(m.PeerURLs) > 0 {
			r.basis.Grow = append(r.basis.Grow, m)
		}
	}
	slices.SortFunc(r.basis.Grow, func(a, b cluster.Member) int { return strings.Compare(a.Name, b.Name) })
	if len(r.basis.Grow) == 0 {
		return r.Usage("--then-grow needs members that the plan leaves out: pass --single or --members")
	}
	for _, s := range r.basis.Secondaries {
		r.warn("--then-grow adds no members to %s: use steward member add --etcd %[1]s", s.Etcd)
	}
	return nil
}

// printTrial prints what the trial has shown, and what follows the plan.
func printTrial(page *term.Page, b cluster.Basis) {
	if t := b.Trial; t != nil {
		page.Line("")
		page.Line("Trial: rebuilt in %s with HashKV %08x; etcd %s started in %s.",
			term.Seconds(t.RebuildSeconds), t.Built.HashKV, t.Etcd, term.Seconds(t.BootSeconds))
		if len(t.MasterLeases) > 0 {
			page.Line("Leases of API servers that will be deleted: %s", strings.Join(t.MasterLeases, ", "))
		}
	}
	for _, m := range b.Grow {
		page.Line("Afterwards: %s", addCommand(m))
	}
}
