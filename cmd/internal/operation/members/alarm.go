package members

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/membership/maintain"
)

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
