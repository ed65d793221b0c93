package backupcmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup"
	"etcd-steward/backup/verify"
	"etcd-steward/cmd/internal/pruning"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/term"
)

func BackupPruneCommand() *cli.Command {
	flags := []cli.Flag{
		command.DryRunFlag(),
		command.BoolFlag("allow-large", "allow an unusually large prune (after a policy change or a long pause)"),
		command.TextFlag("allow-unverified", "let unverified backups replace others, recording the `REASON`"),
	}
	for _, k := range command.KeepFlags {
		flags = append(flags, command.TextFlag(k.Flag, k.Usage+" (default: as configured)"))
	}
	return &cli.Command{
		Name:  "prune",
		Usage: "remove backups that the retention policy does not keep",
		Description: `Keeps a backup if any rule does. Only verified backups (` + "`steward backup verify`" + ` with an identity) replace others, so that write access
to the store is not enough to push backups out. With prune.without_identity, as setup writes it, it reads the backups of trusted hosts back,
and that is enough (docs/backup/backups.md). The newest good backups always stay, and locked ones until their lock expires.
Of the change log it keeps what any moment of the window (any_moment, --keep-any-moment) needs, and what follows the newest backup.
An interrupted prune is finished by the next one.

   steward backup prune --dry-run
   steward backup prune --keep-daily 14 --yes`,
		Flags:  flags,
		Action: command.Configured(backupPrune),
	}
}

func backupPrune(ctx context.Context, s *command.Session) error {
	o, err := pruneOptions(ctx, s)
	if err != nil {
		return err
	}
	shown := false
	o.Confirm = func(res *backup.PruneResult) error {
		if !s.JSON() {
			shown = true
			if err := s.PrintTo(s.Stdout, func(p *term.Page) { prunePlan(p, res, time.Now()) }); err != nil {
				return err
			}
		}
		return s.Confirm(ctx, pruneQuestion(res))
	}
	o.Progress = s.Bars.Update
	res, err := pruning.Run(ctx, o)
	s.StoreFull = res != nil && res.Full
	if err != nil {
		return err
	}
	return s.Answer(res, func(p *term.Page) {
		if !shown {
			prunePlan(p, res, time.Now())
		}
		pruneReport(p, res)
	})
}

func pruneOptions(ctx context.Context, s *command.Session) (backup.PruneOptions, error) {
	o := backup.PruneOptions{
		DryRun: s.Bool("dry-run"), AllowLarge: s.Bool("allow-large"),
		AllowUnverified: strings.TrimSpace(s.String("allow-unverified")), Host: command.Hostname(),
	}
	if s.IsSet("allow-unverified") && o.AllowUnverified == "" {
		return o, s.Usage("--allow-unverified needs a reason")
	}
	cl, err := s.Cluster()
	if err != nil {
		return o, err
	}
	o.Policy, o.Location = cl.Policy(), cl.Location()
	if o.Repo, err = s.IntactRepository(ctx); err != nil {
		return o, err
	}
	if _, ok := o.Repo.Identity(); !ok {
		return o, command.Wanting("check --store and --cluster: steward config show", "no repository in %s",
			o.Repo.Store())
	}
	for _, warning := range cl.RetentionWarnings(time.Now()) {
		s.Note("warning: %s", warning)
	}
	if o.WithoutIdentity = pruning.ReadsBack(o.Repo, cl); o.WithoutIdentity {
		o.VerifyFirst = &verify.Options{Host: o.Host, Progress: s.Bars.Update}
		if !o.DryRun {
			o.VerifyFirst.Scratch, err = s.SpoolDir()
		}
	}
	return o, err
}

// prunePlan shows what is removed and what stays, and why.
func prunePlan(p *term.Page, res *backup.PruneResult, now time.Time) {
	t := term.NewTable("what", "id", "+time", ">age", "+>revision", "+>stored", "~why")
	add := func(what string, f backup.Fate) {
		if !f.LockedUntil.IsZero() {
			what = "locked"
			f.Why = append([]string{"until " + term.Time(f.LockedUntil)}, f.Why...)
		}
		t.Row(what, f.ID, term.Time(f.Time), term.Age(now.Sub(f.Time)), f.Revision, term.Bytes(f.Bytes),
			strings.Join(f.Why, ", "))
	}
	for _, f := range res.Remove {
		add("remove", f)
	}
	for _, f := range res.Keep {
		add("keep", f)
	}
	p.Table(t)
	if n := len(res.Kits); n > 0 {
		p.Line("%s can go: no kept backup needs them", term.Counted(n, "node kit", "node kits"))
	}
	if len(res.Segments) == 0 {
		return
	}
	t = term.NewTable("what", "change log", "revisions", ">segments", "+>stored", "+from", "+to", "~why")
	for _, f := range res.Segments {
		what := "remove"
		if f.Keep {
			what = "keep"
		}
		t.Row(what, f.Timeline, fmt.Sprintf("%d-%d", f.First, f.Last), term.Count(int64(f.Segments)),
			term.Bytes(f.Bytes), term.Time(f.Oldest), term.Time(f.Newest), f.Why)
	}
	p.Line("")
	p.Table(t)
}

func pruneQuestion(res *backup.PruneResult) string {
	segments := 0
	for _, f := range res.Segments {
		if !f.Keep {
			segments += f.Segments
		}
	}
	text := "Remove " + term.Counted(len(res.Remove), "backup", "backups")
	if segments > 0 {
		text += " and " + logSegments(segments)
	}
	if n := len(res.Kits); n > 0 {
		text += " and " + term.Counted(n, "node kit", "node kits")
	}
	return text + "?"
}

func logSegments(n int) string {
	return term.Counted(n, "segment of the change log", "segments of the change log")
}

// pruneReport shows what was done.
func pruneReport(p *term.Page, res *backup.PruneResult) {
	for _, l := range res.Left {
		p.Line("%s stays: %s%s", l.ID, l.Kept, until(l.LockedUntil))
	}
	if n := len(res.Resumed); n > 0 && !res.DryRun {
		p.Line("finished %s first", term.Counted(n, "interrupted prune", "interrupted prunes"))
	}
	if res.Unverified > 0 {
		p.Line(
			"%s only because newer backups are not verified: "+
				"`steward backup verify --all` with an identity, or --allow-unverified REASON",
			term.Counted(res.Unverified, "backup stays", "backups stay"))
	}
	if res.Unreadable > 0 {
		p.Line("%s, for example because it is archived: see steward backup list --all",
			term.Counted(res.Unreadable, "unreadable backup stays", "unreadable backups stay"))
	}
	if res.SegmentsRemoved > 0 {
		p.Line("removed %s", logSegments(res.SegmentsRemoved))
	}
	if res.KitsRemoved > 0 {
		p.Line("removed %s", term.Counted(res.KitsRemoved, "node kit", "node kits"))
	}
	if res.SegmentsLocked > 0 {
		p.Line("%s locked by the store%s", term.Counted(res.SegmentsLocked, "segment of the change log is",
			"segments of the change log are"), until(res.SegmentsLockedUntil))
	}
	switch {
	case res.DryRun && res.Refused != "":
		p.Line("dry run: nothing was removed; a real run would refuse: %s", res.Refused)
	case res.DryRun:
		p.Line("dry run: nothing was removed; policy: %s", res.Policy)
	default:
		p.Line("%d removed, %s freed, %d kept; policy: %s", res.Removed, term.Bytes(res.Freed), len(res.Keep),
			res.Policy)
	}
	if res.Full && res.Removed+res.SegmentsRemoved == 0 {
		p.Line(
			"the store is full and the policy keeps everything in it: raise its quota, or keep less " +
				"(steward backup prune --help)")
	}
}

// until returns when a lock expires; "" if that is unknown.
func until(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return " until " + term.Time(t)
}
