package membercmd

import (
	"context"
	"fmt"
	"time"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/membership/maintain"
)

type nospaceOptions struct {
	noBackup bool
	pause    time.Duration
	force    string
}

// Nospace returns `steward nospace`.
func Nospace() *command.Spec {
	o := new(nospaceOptions)
	return &command.Spec{
		Name: "nospace", Summary: "free space in a full etcd, so that it accepts writes again",
		Help: `Prints the plan and asks. Then it takes a backup, removes old revisions, defragments one member after
the other, and disarms the NOSPACE alarm. No key is removed. An interrupted run can be repeated.`,
		Details: `Revisions that the change log lacks are kept. The alarm is disarmed once every database is below
90 % of its quota. A lease then proves that writes are accepted.

If the keys themselves fill the quota, it shows which prefixes are the largest (exit code 3): delete keys, or
raise --quota-backend-bytes.`,
		Examples: []string{"steward nospace --dry-run", "steward nospace --yes"},
		Flags: []*command.Flag{
			command.Bool(&o.noBackup, "no-backup", "take no backup first"),
			pauseFlag(&o.pause).DefaultText("none: no writes are served anyway"), maintenanceForceFlag(&o.force),
		},
		Uses: command.Changing | command.Spool | command.DryRun, Changes: command.ChangesSystem,
		Run: o.run,
	}
}

// nospaceAnswer is what was done, or would be.
type nospaceAnswer struct {
	DryRun bool             `json:"dry_run"`
	Plan   maintain.Nospace `json:"plan"`
	// Prefixes are the largest, if the alarm is raised.
	Prefixes []maintain.Prefix `json:"largest_prefixes,omitempty"`
	Backup   string            `json:"backup,omitempty"`
	Result   *maintain.Freed   `json:"result,omitempty"`
}

func (o *nospaceOptions) run(ctx context.Context, s *command.Session) error {
	u, err := newMaintenance(ctx, s, o.force)
	if err != nil {
		return err
	}
	recorded, err := u.recordedThrough(ctx)
	if err != nil {
		return err
	}
	plan, gates := maintain.PlanNospace(u.view, recorded)
	out := nospaceAnswer{DryRun: s.Flags.DryRun, Plan: plan}
	if err := u.requirePassed(gates); err != nil {
		return err
	}
	for _, g := range u.etcd.Space().Narrow(u.view, plan.Defrag) { // compaction may reduce the data in use
		s.Warn("%s: without room it cannot be defragmented, and the alarm stays; %s", g,
			hint.Parse(g.Safe))
	}
	if plan.Needed && s.Config.Store == "" && !o.noBackup {
		s.Warn("no backup is taken first; name a store for one with --store")
	}
	withBackup := s.Config.Store != "" && !o.noBackup
	if plan.Needed {
		out.Prefixes = u.etcd.Prefixes(ctx, u.view)
	}
	show := func(p *term.Page) {
		printPrefixes(p, out.Prefixes)
		printNospacePlan(p, plan, withBackup)
	}
	if out.DryRun {
		return s.Answer(out, show)
	}
	if plan.Needed {
		if err := s.PrintTo(s.Stderr, show); err != nil {
			return err
		}
		if err := s.Confirm(ctx, "Proceed?"); err != nil {
			return err
		}
		if withBackup {
			s.Note("taking a backup before anything is removed")
			if out.Backup, err = s.BackupNow(ctx, s.Note); err != nil {
				return withHint(fmt.Errorf("back up before removing anything: %w", err),
					hint.Plain("--no-backup proceeds without"))
			}
		}
	}
	return u.free(ctx, out, maintain.Options{Pause: o.pause, Force: o.force, Known: gates})
}

// free executes the plan.
func (u *maintenance) free(ctx context.Context, out nospaceAnswer, o maintain.Options) error {
	err := u.exclusively(ctx, func() error {
		result, err := u.etcd.Free(ctx, out.Plan, o)
		out.Result = &result
		return err
	})
	if err == nil {
		return u.Answer(out, func(p *term.Page) { printFreed(p, out) })
	}
	if r := out.Result; r != nil && r.FullText != "" {
		u.Note("%s", r.FullText)
		_ = u.PrintTo(u.Stderr, func(p *term.Page) { printPrefixes(p, r.Full) })
	}
	if ctx.Err() != nil {
		return fail.Hint(err, hint.F("to resume: {steward nospace}"))
	}
	return err
}

func printNospacePlan(p *term.Page, plan maintain.Nospace, withBackup bool) {
	if !plan.Needed {
		p.Line("no NOSPACE alarm is raised: would only check that writes are accepted")
		return
	}
	for _, a := range plan.Alarms {
		p.Line("alarm NOSPACE, raised by %s", a.Name)
	}
	printSizes(p, plan.Sizes)
	var steps []string
	if withBackup {
		steps = append(steps, "take a backup")
	}
	compact := fmt.Sprintf("remove the history before revision %d, the newest", plan.Compact.Revision)
	if plan.Compact.Capped {
		compact = fmt.Sprintf("remove the history before revision %d of %d, the newest in the change log",
			plan.Compact.Revision, plan.Compact.Current)
	}
	steps = append(steps, compact)
	for _, step := range plan.Defrag.Steps {
		text := "defragment " + step.Name
		if step.Leader && !plan.Defrag.Single {
			text += ", the leader, after its leadership was moved"
		}
		steps = append(steps, text)
	}
	steps = append(steps, "disarm the alarm once every database is below 90 % of its quota",
		"prove that writes are accepted")
	for i, text := range steps {
		p.Line("%d. %s", i+1, text)
	}
}

func printFreed(p *term.Page, out nospaceAnswer) {
	printSizes(p, out.Result.Sizes)
	if out.Plan.Needed {
		p.Line("writes are accepted, and the alarm is disarmed")
	} else {
		p.Line("writes are accepted, and no NOSPACE alarm was raised")
	}
	if out.Result.FullText != "" {
		p.Warn(out.Result.FullText)
		printPrefixes(p, out.Result.Full)
	}
}

func printPrefixes(p *term.Page, all []maintain.Prefix) {
	t := term.NewTable("prefix", ">keys", ">size")
	for _, prefix := range all {
		t.Row(prefix.Prefix, term.Count(prefix.Keys), "about "+term.Bytes(prefix.Bytes))
	}
	p.Table(t)
}
