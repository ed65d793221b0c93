package membercmd

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/cmd/internal/operation/members"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/input"
	"etcd-steward/internal/term"
	"etcd-steward/membership/maintain"
)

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
