package backupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/verify"
	"etcd-steward/cmd/internal/pruning"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

type pruneOptions struct {
	allowLarge      bool
	alone           bool
	allowUnverified string
	rules           map[pruning.Rule]*string
}

func pruneCommand() *command.Spec {
	o := &pruneOptions{rules: map[pruning.Rule]*string{}}
	return &command.Spec{
		Name:    "prune",
		Summary: "remove backups that the retention policy does not keep",
		Help: `Keeps a backup if any rule does. Each --keep flag replaces one configured rule.
Only verified backups replace others, and the newest good ones always stay.`,
		Details: `Of an hour, day, week or month, the newest backup is kept; periods without one do
not count. Locked backups stay until their lock expires. Of the change log it keeps what any moment
of the window (any_moment, --keep-any-moment) needs, and what follows the newest backup.

A backup counts as verified after "steward backup verify" with an identity, so that write access to
the store is not enough to push backups out. With prune.without_identity, as setup writes it, prune
reads the backups of trusted hosts back, and that is enough (docs/backup/backups.md). An interrupted
prune is finished by the next one.`,
		Examples: []string{
			"steward backup prune --dry-run",
			"steward backup prune --keep-daily 14 --yes",
		},
		Flags: []*command.Flag{
			command.Bool(&o.allowLarge, "allow-large",
				"allow an unusually large prune (after a policy change or a long pause)"),
			command.String(&o.allowUnverified, "allow-unverified",
				"let unverified backups replace others, recording the `REASON`"),
			o.retentionFlag("keep-last", "last", "keep this `NUMBER` of the newest backups"),
			o.retentionFlag("keep-hourly", "hourly", "keep one backup each of the last `N` hours"),
			o.retentionFlag("keep-daily", "daily", "keep one backup each of the last `N` days"),
			o.retentionFlag("keep-weekly", "weekly", "keep one backup each of the last `N` ISO weeks"),
			o.retentionFlag("keep-monthly", "monthly", "keep one backup each of the last `N` months"),
			o.retentionFlag("keep-within", "within", "keep all younger than this `DURATION`, as in 14d"),
			o.retentionFlag("keep-any-moment", "any_moment", "keep any moment of the last `DURATION`, as in 72h"),
			command.String(new(string), "prune-host", "let only the host with this `NAME` prune").Sets("cluster.prune.host"),
			command.Bool(&o.alone, "alone", "promise that nothing else prunes a store without locks; prune.host still applies"),
		},
		Uses:    command.Store | command.Asking | command.Signatures | command.DryRun,
		Changes: session.ChangesBackups,
		Trust:   session.Caretaker,
		Run:     o.run,
	}
}

// retentionFlag overrides a field of the configured retention. The configuration parses its value.
func (o *pruneOptions) retentionFlag(name string, rule pruning.Rule, usage string) *command.Flag {
	o.rules[rule] = new(string)
	return command.String(o.rules[rule], name, usage).Sets("cluster.retention." + string(rule))
}

func (o *pruneOptions) run(ctx context.Context, s *command.Call) error {
	if s.Flags.S3OldestVersions { // a hidden backup would count as one that is kept
		return s.Usage("--s3-oldest-versions is for reading, not for pruning")
	}
	if s.Config.FromCard() {
		return fail.New(fail.Usage, errors.New("a recovery card cannot prune: its retention may be outdated"),
			hint.F("on a master or the janitor: %s", hint.F("{steward backup prune --dry-run}").Elsewhere()))
	}
	ctx = s.ShowProgress(ctx)
	job, err := o.prepare(ctx, s)
	if err != nil {
		return err
	}
	shown := false
	job.Confirm = func(res *backup.PruneResult) error {
		if !s.JSON() {
			shown = true
			if err := s.PrintTo(s.Stdout, func(p *term.Page) { prunePlan(p, res, time.Now()) }); err != nil {
				return err
			}
		}
		return s.Confirm(ctx, pruneQuestion(res))
	}
	job.Progress = func(stage string, done, total int64) { s.Bars.UpdateCount(stage, int(done), int(total)) }
	var typed []pruning.Rule
	for rule, flag := range o.rules {
		if s.Given(flag) {
			typed = append(typed, rule)
		}
	}
	res, err := pruning.Run(ctx, job, typed...)
	if res != nil && res.Policy != job.Policy.String() {
		s.Note("another machine is set to keep more, so this policy applies: %s", res.Policy)
	}
	s.StoreFull = res != nil && res.Full
	if err != nil {
		return cmp.Or(ctx.Err(), err) // the object at which Ctrl-C has come is of no interest
	}
	return s.Answer(res, func(p *term.Page) {
		if !shown {
			prunePlan(p, res, time.Now())
		}
		pruneReport(p, res)
	})
}

func (o *pruneOptions) prepare(ctx context.Context, s *command.Call) (backup.PruneOptions, error) {
	job := backup.PruneOptions{
		DryRun: s.Flags.DryRun, AllowLarge: o.allowLarge,
		AllowUnverified: strings.TrimSpace(o.allowUnverified), Host: session.Hostname(),
	}
	if s.Given(&o.allowUnverified) && job.AllowUnverified == "" {
		return job, s.Usage("--allow-unverified needs a reason")
	}
	cl, err := s.Cluster()
	if err != nil {
		return job, err
	}
	job.Policy, job.Location = cl.Policy(), cl.Location()
	if job.Repo, err = s.IntactRepository(ctx); err != nil {
		return job, err
	}
	if _, ok := job.Repo.Identity(); !ok {
		return job, session.Wanting(hint.F("check --store and --cluster: {steward config show}"),
			"no repository in %s", job.Repo.Store())
	}
	if !job.DryRun && (!o.alone || cl.Prune.Host != "") {
		if err := pruning.CheckHost(ctx, job.Repo, cl, job.Host); err != nil {
			return job, err
		}
	}
	for _, warning := range cl.RetentionWarnings(time.Now()) {
		s.Warn("%s", warning)
	}
	if job.WithoutIdentity = pruning.ReadsBack(job.Repo, cl); job.WithoutIdentity {
		job.VerifyFirst = &verify.Options{Host: job.Host, Progress: s.Bars.Update}
		if !job.DryRun {
			job.VerifyFirst.Scratch, err = s.SpoolDir()
		}
	}
	return job, err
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
		p.Line("%s only because newer backups are not verified: `%s` with an identity, or --allow-unverified REASON",
			term.Counted(res.Unverified, "backup stays", "backups stay"), hint.F("{steward backup verify --all}"))
	}
	if res.Unreadable > 0 {
		p.Line("%s, for example because it is archived: see %s",
			term.Counted(res.Unreadable, "unreadable backup stays", "unreadable backups stay"),
			hint.F("{steward backup list --all}"))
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
		p.Line("the store is full and the policy keeps everything in it: raise its quota, or keep less (%s)",
			hint.F("{steward backup prune --help}"))
	}
}

// until returns when a lock expires; "" if that is unknown.
func until(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return " until " + term.Time(t)
}
