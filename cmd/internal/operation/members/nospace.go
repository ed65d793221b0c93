package members

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/membership/maintain"
)

// NospaceOperation is that of [FreeSpace].
var NospaceOperation = session.Operation{Command: "nospace", Changes: session.ChangesSystem}

// NospaceOptions have the pause between two members, and a reason for overriding soft preconditions.
type NospaceOptions struct {
	NoBackup bool
	Pause    time.Duration
	Force    string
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

// FreeSpace compacts and defragments a full etcd, and disarms its alarm.
func FreeSpace(ctx context.Context, s *session.Session, o NospaceOptions) error {
	u, err := NewMaintenance(ctx, s, o.Force)
	if err != nil {
		return err
	}
	recorded, err := u.RecordedThrough(ctx)
	if err != nil {
		return err
	}
	plan, gates := maintain.PlanNospace(u.View, recorded)
	out := nospaceAnswer{DryRun: s.Flags.DryRun, Plan: plan}
	if err := u.RequirePassed(gates); err != nil {
		return err
	}
	for _, g := range u.Etcd.Space().Narrow(u.View, plan.Defrag) { // compaction may reduce the data in use
		s.Warn("%s: without room it cannot be defragmented, and the alarm stays; %s", g,
			g.Safe)
	}
	if plan.Needed && s.Config.Store == "" && !o.NoBackup {
		s.Warn("no backup is taken first; name a store for one with --store")
	}
	withBackup := s.Config.Store != "" && !o.NoBackup
	if _, err := s.Config.Recipients(); err != nil && withBackup && plan.Needed {
		return err
	}
	if plan.Needed {
		out.Prefixes = u.Etcd.Prefixes(ctx, u.View)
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
				return WithHint(fmt.Errorf("back up before removing anything: %w", err),
					hint.Plain("--no-backup proceeds without"))
			}
		}
	}
	return u.free(ctx, out, maintain.Options{Pause: o.Pause, Force: o.Force, Known: gates})
}

// free executes the plan.
func (u *Maintenance) free(ctx context.Context, out nospaceAnswer, o maintain.Options) error {
	err := u.Exclusively(ctx, func() error {
		result, err := u.Etcd.Free(ctx, out.Plan, o)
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
	PrintSizes(p, plan.Sizes)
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
	PrintSizes(p, out.Result.Sizes)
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

// PrintAlarms lists alarms.
func PrintAlarms(p *term.Page, alarms []maintain.Alarm) {
	if len(alarms) == 0 {
		p.Line("no alarms")
		return
	}
	t := term.NewTable("kind", "member", "id", "note")
	for _, a := range alarms {
		note := ""
		if a.Gone {
			note = "its member was removed"
		}
		t.Row(a.Kind, a.Name, a.ID, note)
	}
	p.Table(t)
}

// DisarmOperation is that of [Disarm].
var DisarmOperation = session.Operation{Command: "alarm disarm", Changes: session.ChangesSystem}

// DisarmOptions can limit the alarms to one kind, and give a reason for overriding soft preconditions.
type DisarmOptions struct{ Kind, Force string }

// Disarm disarms the alarms whose cause is fixed.
func Disarm(ctx context.Context, s *session.Session, o DisarmOptions) error {
	kind := strings.ToUpper(o.Kind)
	if kind != "" && kind != "NOSPACE" && kind != "CORRUPT" {
		return s.Usage("--kind %s: want NOSPACE or CORRUPT", o.Kind)
	}
	u, err := NewMaintenance(ctx, s, o.Force)
	if err != nil {
		return err
	}
	if u.View, err = u.Etcd.LookForDisarm(ctx); err != nil {
		return err
	}
	alarms := append([]maintain.Alarm{}, maintain.Alarms(u.View)...)
	alarms = slices.DeleteFunc(alarms, func(a maintain.Alarm) bool { return kind != "" && a.Kind != kind })
	title := "disarmed:"
	if s.Flags.DryRun {
		title = "would disarm:"
	}
	if len(alarms) > 0 {
		if err := u.RequirePassed(maintain.GatesOfDisarm(u.View, alarms)); err != nil {
			return err
		}
		if !s.Flags.DryRun {
			if err := u.disarm(ctx, alarms); err != nil {
				return err
			}
		}
	}
	return s.Answer(disarmAnswer{Disarmed: alarms, DryRun: s.Flags.DryRun}, func(p *term.Page) {
		if len(alarms) > 0 {
			p.Line("%s", title)
		}
		PrintAlarms(p, alarms)
	})
}

type disarmAnswer struct {
	Disarmed []maintain.Alarm `json:"disarmed"`
	DryRun   bool             `json:"dry_run"`
}

// disarm disarms alarms, and checks that they are not raised again at once.
func (u *Maintenance) disarm(ctx context.Context, alarms []maintain.Alarm) error {
	if err := u.Etcd.Disarm(ctx, u.View, alarms); err != nil {
		return err
	}
	v, err := u.Etcd.Look(ctx)
	if err != nil {
		return err
	}
	for _, a := range maintain.Alarms(v) {
		if slices.Contains(alarms, a) {
			return fail.Hint(fmt.Errorf("alarm %s of %s was raised again", a.Kind, a.Name),
				hint.F("fix its cause first: {steward nospace}, or {steward health}"))
		}
	}
	return nil
}
