package membercmd

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/operation/members"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/input"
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
		Run: func(ctx context.Context, s *command.Call) error {
			return members.FreeSpace(ctx, s.Session, *o)
		},
	}
}

type compactOptions struct {
	revision    int64
	keep, force string
}

// Compact returns `steward compact`.
func Compact() *command.Spec {
	o := new(compactOptions)
	return &command.Spec{
		Name: "compact", Summary: "remove old revisions from etcd",
		Help: `Removes earlier revisions of keys from every member; the current ones stay. The database files do
not become smaller: steward defrag returns their free pages to the disk. To compact backups, use
steward backup compact.`,
		Details: `Revisions that are not in the change log yet are kept. --revision is refused if it would remove
them. Clients that watch from a removed revision must list again. Kubernetes' API servers compact every five
minutes.`,
		Examples: []string{
			"steward compact",
			"steward compact --keep 30m    # by the times in the change log",
			"steward compact --revision 123456",
		},
		Flags: []*command.Flag{
			command.Int64(&o.revision, "revision", "remove the history before `REVISION`").DefaultText("by --keep"),
			command.String(&o.keep, "keep", "keep this number of `REVISIONS`, or a duration, as in 30m").
				DefaultText(fmt.Sprint(maintain.DefaultKeep)),
			maintenanceForceFlag(&o.force),
		},
		Uses: command.Store | command.Etcd | command.DryRun, Changes: session.ChangesSystem,
		Run: o.run,
	}
}

// compactAnswer is what was done, or would be.
type compactAnswer struct {
	DryRun bool `json:"dry_run"`
	maintain.Compact
	Recorded int64 `json:"recorded_through,omitempty"`
	// Done is false if etcd was already compacted.
	Done bool `json:"done"`
}

func (o *compactOptions) run(ctx context.Context, s *command.Call) error {
	rule, age, err := o.parseRule(s)
	if err != nil {
		return err
	}
	u, err := members.NewMaintenance(ctx, s.Session, o.force)
	if err != nil {
		return err
	}
	if rule.Recorded, err = u.RecordedThrough(ctx); err != nil {
		return err
	}
	if age > 0 {
		if rule.Revision, err = revisionAt(ctx, u, time.Now().Add(-age)); err != nil {
			return err
		}
	}
	p, gates := maintain.PlanCompact(u.View, rule)
	if err := u.RequirePassed(gates); err != nil {
		return err
	}
	out := compactAnswer{DryRun: s.Flags.DryRun, Compact: p, Recorded: rule.Recorded}
	if p.Revision > 0 && !out.DryRun {
		if out.Done, err = u.Etcd.Compact(ctx, u.View, p.Revision); err != nil {
			return err
		}
	}
	return s.Answer(out, out.printResult)
}

// parseRule reads --revision and --keep. age is set if that is a duration.
func (o *compactOptions) parseRule(c *command.Call,
) (rule maintain.CompactRule, age time.Duration, err error) {
	rule = maintain.CompactRule{Revision: o.revision, Keep: maintain.DefaultKeep}
	keep := o.keep
	switch {
	case c.Given(&o.revision) && keep != "":
		return rule, 0, c.Usage("--revision and --keep are mutually exclusive")
	case c.Given(&o.revision) && rule.Revision < 1:
		return rule, 0, c.Usage("--revision %d: want 1 or more", rule.Revision)
	case keep == "":
		return rule, 0, nil
	}
	if rule.Keep, err = strconv.ParseInt(keep, 10, 64); err != nil {
		if age, err = input.ParseDuration(keep); err != nil {
			return rule, 0, c.Usage("--keep takes a number of revisions or a duration: %v", err)
		}
		rule.Keep = 0
	}
	if rule.Keep < 0 || rule.Keep == 0 && age == 0 && keep != "0" {
		return rule, 0, c.Usage("--keep %s: want a number of revisions or a duration, as in 10000 or 30m",
			keep)
	}
	return rule, age, nil
}

// revisionAt returns the newest revision at a time, by the change log.
func revisionAt(ctx context.Context, u *members.Maintenance, at time.Time) (int64, error) {
	if u.Config.Store == "" {
		return 0,
			fail.New(fail.Usage, errors.New(
				"--keep DURATION needs the change log, and no store is configured"),
				"--keep REVISIONS")
	}
	r, err := u.Repository(ctx)
	if err != nil {
		return 0, err
	}
	ids, err := u.Identities()
	if err != nil {
		return 0, err
	}
	l, err := point.Locate(ctx, r, point.Point{Time: at}, point.Options{Identities: ids})
	if err == nil && uint64(l.Timeline.Cluster) != u.View.Agreed().ClusterID {
		err = fmt.Errorf("the change log of that time is of another cluster, %s", l.Timeline.Cluster)
	}
	if err != nil {
		return 0, fail.Hint(fmt.Errorf("find the revision at %s: %w", at.UTC().Format(time.RFC3339), err),
			"--keep REVISIONS")
	}
	return int64(l.Revision), nil
}

func (a compactAnswer) printResult(p *term.Page) {
	if a.Revision == 0 {
		p.Line("nothing to remove: the newest revision is %d", a.Current)
		return
	}
	what, capped := "was already removed", ""
	if a.DryRun {
		what = "would be removed"
	} else if a.Done {
		what = "is removed"
	}
	if a.Capped {
		capped = "; later revisions are not in the change log yet (to remove them: --revision and --force)"
	}
	p.Line("history before revision %d of %d %s%s", a.Revision, a.Current, what, capped)
}

type defragOptions struct {
	all                       bool
	minSize, minFragmentation string
	pause                     time.Duration
	force                     string
}

// Defrag returns `steward defrag`.
func Defrag() *command.Spec {
	o := &defragOptions{minSize: "100MiB", minFragmentation: "45%", pause: maintain.DefaultPause}
	return &command.Spec{
		Name: "defrag", Summary: "return free pages of the databases to the disk, one member at a time",
		Help: `Defragments members whose file has at least --min-size with --min-fragmentation of it free, and those
at more than 80 % of their quota. A member does not answer meanwhile, about 1 s for 50 MB of data.`,
		Details: `Followers come first, and the leader last, after its leadership was moved. All members must be
healthy before each step, and again after it for --pause. The first failure ends the command. A cluster of one
member needs confirmation.

The disk must have room for the data in use and 10 % more. That is checked on this machine only.`,
		Examples: []string{"steward defrag --dry-run", "steward defrag", "steward defrag --all --pause 1m"},
		Flags: []*command.Flag{
			command.Bool(&o.all, "all", "defragment every voter, whatever its size"),
			command.String(&o.minSize, "min-size", "skip files smaller than `SIZE`"),
			command.String(&o.minFragmentation, "min-fragmentation", "skip files with a smaller `SHARE` of free pages"),
			pauseFlag(&o.pause), maintenanceForceFlag(&o.force),
		},
		Uses: command.Store | command.Etcd | command.Asking | command.DryRun, Changes: session.ChangesSystem,
		Preserves: true,
		Run:       o.run,
	}
}

// defragAnswer is what was done, or would be.
type defragAnswer struct {
	DryRun bool `json:"dry_run"`
	maintain.Defrag
	// Unseen are members whose disk is not on this machine.
	Unseen []string        `json:"disk_not_seen,omitempty"`
	Done   []maintain.Done `json:"done"`
}

func (o *defragOptions) parseRule(c *command.Call) (maintain.Rule, error) {
	r := maintain.Rule{All: o.all}
	size, err := config.ParseSize(o.minSize)
	if err != nil {
		return r, c.Usage("--min-size: %v", err)
	}
	r.MinSize = int64(size)
	share := o.minFragmentation // 45, 45% or 0.45
	r.MinFree, err = strconv.ParseFloat(strings.TrimSuffix(strings.TrimSpace(share), "%"), 64)
	if r.MinFree > 1 || strings.HasSuffix(share, "%") {
		r.MinFree /= 100
	}
	if err != nil || !(r.MinFree > 0 && r.MinFree <= 1) {
		return r, c.Usage("--min-fragmentation %s: want a share of the file, as in 45%%", share)
	}
	if r.All && c.Given(&o.minSize, &o.minFragmentation) {
		return r, c.Usage("--all cannot be combined with --min-size or --min-fragmentation")
	}
	return r, nil
}

func (o *defragOptions) run(ctx context.Context, s *command.Call) error {
	rule, err := o.parseRule(s)
	if err != nil {
		return err
	}
	u, err := members.NewMaintenance(ctx, s.Session, o.force)
	if err != nil {
		return err
	}
	out := defragAnswer{
		DryRun: s.Flags.DryRun, Defrag: maintain.PlanDefrag(u.View, rule), Done: []maintain.Done{},
	}
	free := u.Etcd.Space()
	gates := maintain.GatesOfDefrag(u.View, out.Defrag, free)
	if len(out.Steps) > 0 {
		if err := u.RequirePassed(gates); err != nil {
			return err
		}
	}
	if out.Unseen = free.Unseen(out.Defrag); len(out.Unseen) > 0 {
		s.Caution("free disk space is unknown from here: %s", strings.Join(out.Unseen, ", "))
	}
	if out.Single && len(out.Steps) > 0 {
		s.Caution("the cluster has one member, which does not answer while it is defragmented, for up to %v",
			out.Steps[0].Limit.Round(time.Second))
	}
	if out.DryRun || len(out.Steps) == 0 {
		return s.Answer(out, out.printResult)
	}
	if out.Single {
		if err := s.Confirm(ctx, "Defragment it?"); err != nil {
			return err
		}
	}
	err = u.Exclusively(ctx, func() error {
		done, err := u.Etcd.Defrag(ctx, out.Defrag, maintain.Options{
			Pause: o.pause, Force: o.force, Known: gates,
		})
		out.Done = append(out.Done, done...)
		return err
	})
	if err == nil {
		return s.Answer(out, out.printResult)
	}
	for _, d := range out.Done {
		s.Note("already done: %s, %s before, %s after", d.Name, term.Bytes(d.Before), term.Bytes(d.After))
	}
	return members.WithHint(err, hint.F("{steward health}; then repeat the command: it skips members that are done"))
}

func (a defragAnswer) printResult(p *term.Page) {
	if len(a.Steps) == 0 {
		p.Line("no member needs a defragmentation")
	}
	if len(a.Steps)+len(a.Left) == 0 {
		return
	}
	t := term.NewTable("member", "role", ">size", ">in use", ">size after", ">took", "~why")
	for _, step := range a.Steps {
		role, after, took := "", "", ""
		if step.Leader {
			role = "leader"
		}
		for _, d := range a.Done {
			if d.Name == step.Name {
				after, took = term.Bytes(d.After), term.Seconds(d.Seconds)
			}
		}
		t.Row(step.Name, role, term.Bytes(step.Size), term.Bytes(step.InUse), after, took, step.Why)
	}
	for _, l := range a.Left {
		t.Row(l.Name, "skipped", "", "", "", "", l.Why)
	}
	p.Table(t)
}

func maintenanceForceFlag(reason *string) *command.Flag {
	return command.String(reason, "force", "override soft preconditions, for this `REASON`")
}

func pauseFlag(pause *time.Duration) *command.Flag {
	return command.Duration(pause, "pause", "`DURATION` between two members")
}
