package membercmd

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/membership/maintain"
)

// Alarm returns `steward alarm`.
func Alarm() *command.Spec {
	return &command.Spec{
		Name: "alarm", Summary: "list and disarm etcd's alarms",
		Commands: []*command.Spec{alarmListCommand(), disarmCommand()},
	}
}

func alarmListCommand() *command.Spec {
	return &command.Spec{
		Name: "list", Aliases: []string{"ls"}, Summary: "list the alarms that etcd has raised",
		Help: `An alarm affects the whole cluster, even after the member that raised it was removed. NOSPACE: a
database has reached its quota, and etcd refuses writes. CORRUPT: the members' data differs, and etcd refuses
all requests. Exits with 3 if there are alarms.`,
		Examples: []string{"steward alarm list"},
		Uses:     command.Etcd,
		Run:      listAlarms,
	}
}

func listAlarms(ctx context.Context, s *command.Session) error {
	u, err := newMaintenance(ctx, s, "")
	if err != nil {
		return err
	}
	alarms := maintain.Alarms(u.view)
	err = s.Answer(map[string]any{"alarms": alarms}, func(p *term.Page) { printAlarms(p, alarms) })
	if err != nil || len(alarms) == 0 {
		return err
	}
	return command.Wanting(alarmHint(alarms), "%s raised", term.Counted(len(alarms), "alarm is", "alarms are"))
}

// alarmHint is about CORRUPT first: nothing else works while it is raised.
func alarmHint(alarms []maintain.Alarm) hint.Text {
	if alarms[0].Kind == "CORRUPT" { // alarms are sorted by kind
		return hint.F("{steward health} shows which member differs; once all are equal: {steward alarm disarm}")
	}
	return hint.F("{steward nospace}")
}

func printAlarms(p *term.Page, alarms []maintain.Alarm) {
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

type disarmOptions struct{ kind, force string }

func disarmCommand() *command.Spec {
	o := new(disarmOptions)
	return &command.Spec{
		Name: "disarm", Summary: "disarm alarms whose cause is fixed",
		Help: `NOSPACE is disarmed if every database is below 90 % of its quota; steward nospace frees the space.
CORRUPT is disarmed if the hashes of all members are equal. Alarms of removed members are disarmed like the
others.`,
		Examples: []string{"steward alarm disarm", "steward alarm disarm --kind NOSPACE"},
		Flags: []*command.Flag{
			command.String(&o.kind, "kind", "disarm only this `KIND`: NOSPACE or CORRUPT"),
			maintenanceForceFlag(&o.force),
		},
		Uses: command.Etcd | command.DryRun, Changes: command.ChangesSystem, Preserves: true,
		Run: o.run,
	}
}

func (o *disarmOptions) run(ctx context.Context, s *command.Session) error {
	kind := strings.ToUpper(o.kind)
	if kind != "" && kind != "NOSPACE" && kind != "CORRUPT" {
		return s.Usage("--kind %s: want NOSPACE or CORRUPT", o.kind)
	}
	u, err := newMaintenance(ctx, s, o.force)
	if err != nil {
		return err
	}
	if u.view, err = u.etcd.LookForDisarm(ctx); err != nil {
		return err
	}
	alarms := append([]maintain.Alarm{}, maintain.Alarms(u.view)...)
	alarms = slices.DeleteFunc(alarms, func(a maintain.Alarm) bool { return kind != "" && a.Kind != kind })
	title := "disarmed:"
	if s.Flags.DryRun {
		title = "would disarm:"
	}
	if len(alarms) > 0 {
		if err := u.requirePassed(maintain.GatesOfDisarm(u.view, alarms)); err != nil {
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
		printAlarms(p, alarms)
	})
}

type disarmAnswer struct {
	Disarmed []maintain.Alarm `json:"disarmed"`
	DryRun   bool             `json:"dry_run"`
}

// disarm disarms alarms, and checks that they are not raised again at once.
func (u *maintenance) disarm(ctx context.Context, alarms []maintain.Alarm) error {
	if err := u.etcd.Disarm(ctx, u.view, alarms); err != nil {
		return err
	}
	v, err := u.etcd.Look(ctx)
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
