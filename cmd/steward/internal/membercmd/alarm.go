package membercmd

import (
	"context"

	"etcd-steward/cmd/internal/operation/members"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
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

func listAlarms(ctx context.Context, s *command.Call) error {
	u, err := members.NewMaintenance(ctx, s.Session, "")
	if err != nil {
		return err
	}
	alarms := maintain.Alarms(u.View)
	err = s.Answer(map[string]any{"alarms": alarms}, func(p *term.Page) { members.PrintAlarms(p, alarms) })
	if err != nil || len(alarms) == 0 {
		return err
	}
	return session.Wanting(alarmHint(alarms), "%s raised", term.Counted(len(alarms), "alarm is", "alarms are"))
}

// alarmHint is about CORRUPT first: nothing else works while it is raised.
func alarmHint(alarms []maintain.Alarm) hint.Text {
	if alarms[0].Kind == "CORRUPT" { // alarms are sorted by kind
		return hint.F("{steward health} shows which member differs; once all are equal: {steward alarm disarm}")
	}
	return hint.F("{steward nospace}")
}

func disarmCommand() *command.Spec {
	o := new(members.DisarmOptions)
	return &command.Spec{
		Name: "disarm", Summary: "disarm alarms whose cause is fixed",
		Help: `NOSPACE is disarmed if every database is below 90 % of its quota; steward nospace frees the space.
CORRUPT is disarmed if the hashes of all members are equal. Alarms of removed members are disarmed like the
others.`,
		Examples: []string{"steward alarm disarm", "steward alarm disarm --kind NOSPACE"},
		Flags: []*command.Flag{
			command.String(&o.Kind, "kind", "disarm only this `KIND`: NOSPACE or CORRUPT"),
			maintenanceForceFlag(&o.Force),
		},
		Uses: command.Etcd | command.DryRun, Operation: members.DisarmOperation, Preserves: true,
		Run: func(ctx context.Context, s *command.Call) error { return members.Disarm(ctx, s.Session, *o) },
	}
}

// Nospace returns `steward nospace`.
func Nospace() *command.Spec {
	o := new(members.NospaceOptions)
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
			command.Bool(&o.NoBackup, "no-backup", "take no backup first"),
			pauseFlag(&o.Pause).DefaultText("none: no writes are served anyway"), maintenanceForceFlag(&o.Force),
		},
		Uses: command.Changing | command.Spool | command.DryRun, Operation: members.NospaceOperation,
		Run: func(ctx context.Context, s *command.Call) error { return members.FreeSpace(ctx, s.Session, *o) },
	}
}
