package membercmd

import (
	"context"
	"strconv"
	"strings"
	"time"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/operation/members"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/membership/maintain"
)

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
