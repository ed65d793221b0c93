package membercmd

import (
	"context"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/membership/maintain"
)

// AlarmCommand returns `steward alarm`.
func AlarmCommand() *command.Spec {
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
