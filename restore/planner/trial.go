package planner

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/term"
	"etcd-steward/restore"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/drill"
)

// The checks that --skip-check can name.
const (
	trialCheck   = "trial"
	clockCheck   = "clock"
	secretsCheck = "secrets"
)

// Check refuses options that are wrong on any machine.
func (o Options) Check() error {
	for _, name := range o.SkipChecks {
		if name != trialCheck && name != clockCheck && name != secretsCheck {
			return fmt.Errorf("--skip-check %s: want %s, %s or %s", name, trialCheck, clockCheck, secretsCheck)
		}
	}
	return nil
}

// HasTrial reports whether the restore point is rebuilt before the plan is made.
func (o Options) HasTrial() bool { return !slices.Contains(o.SkipChecks, trialCheck) }

// rehearse checks this machine as the plan will, and restores the point on trial.
func (r *Restoration) rehearse(ctx context.Context) error {
	skipped := r.options.SkipChecks
	if len(skipped) > 0 {
		r.warn("checks that are skipped: %s", strings.Join(skipped, ", "))
	}
	r.consultDrills(ctx)
	r.basis.IgnoreClocks = slices.Contains(skipped, clockCheck)
	r.basis.IgnoreSecrets = slices.Contains(skipped, secretsCheck)
	checked := r.basis
	if r.DryRun && !checked.IgnoreClocks && r.options.File == nil {
		checked.IgnoreClocks = true
		r.Note("dry run: the clock is not checked, since that writes to the store")
	}
	if r.options.HasTrial() {
		checked.Size = 0 // a snapshot can exceed the quota although its keys fit, so the trial decides
	}
	warnings, err := r.site.Check(ctx, checked)
	for _, w := range warnings {
		if w = r.Hostname + ": " + w; !slices.Contains(r.warnings, w) {
			r.warn("%.500s", w)
		}
	}
	if err == nil && r.options.HasTrial() {
		err = r.runTrial(ctx)
	}
	if others := OtherClients(r.site.Machine, r.basis); others != "" {
		r.warn("%s are not part of this plan: stop them now, and start them last", others)
	}
	return err
}

func (r *Restoration) runTrial(ctx context.Context) error {
	r.Note("rebuilding revision %d on trial, and starting etcd on it", r.point.Revision)
	if !r.DryRun && len(r.basis.Secondaries) == 0 { // their trials may need the space
		r.site.Spare = &restore.Spare{}
	}
	err := r.site.Try(ctx, &r.basis, r.options.TrialEtcd)
	// An edited configuration would match none of the other masters' kits.
	if from := r.waitingKit().Host; from != "" && errors.Is(err, cluster.ErrUndecryptable) {
		return fail.Hint(err, hint.F(
			"find the node kit of that time ({steward backup kit --list %s}), and plan again after: %s; to do without these objects, add --skip-check secrets",
			r.Hints.Reading, r.kitHint(cluster.Kit{Host: from, ID: "ID"}, "")))
	}
	return err
}

// HasAPIServers reports whether the first machine has an API server, or the backup has the lease of one.
func HasAPIServers(first *host.Machine, b cluster.Basis) bool {
	return len(first.Part("kube-apiserver")) > 0 || b.Trial != nil && len(b.Trial.MasterLeases) > 0
}

// OtherClients describes the API servers that no step of a plan stops; "" if none are known.
func OtherClients(first *host.Machine, b cluster.Basis) string {
	at, external := b.OtherAPIServers(), len(first.Part("kube-apiserver")) == 0
	if external && len(at) == 0 && b.Trial != nil {
		at = b.Trial.MasterLeases
	}
	switch {
	case len(at) > 0 && !b.Clone: // those of a clone's original continue
		return fmt.Sprintf("the API servers at %.300s", strings.Join(at, ", "))
	case external:
		return "the clients of this etcd"
	}
	return ""
}

// consultDrills notes what the last drills have shown, and gives the plan their times. A restore does not
// depend on them.
func (r *Restoration) consultDrills(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	drills, _ := r.site.Repo.Marks().Drills(ctx)
	if text := drill.Describe(drills, time.Now()); text != "" {
		r.drills = append(r.drills, text)
	}
	if d, ok := coord.LastProvenDrill(drills); ok {
		t := drill.Estimate(d, r.point.Source.Size)
		r.drills = append(r.drills, fmt.Sprintf("By that drill, each master needs about %s until etcd answers.",
			term.Seconds(t.RebuildSeconds+t.BootSeconds)))
		r.basis.Expected = &t
	}
}
