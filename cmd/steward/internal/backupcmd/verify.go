package backupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/trust"
	"etcd-steward/backup/verify"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

type verifyOptions struct {
	all, deep  bool
	acceptLoss bool
	last       int
	file       source.File
	point      command.PointOptions // only Without
}

func verifyCommand() *command.Spec {
	o := new(verifyOptions)
	return &command.Spec{
		Name:    "verify",
		Summary: "read backups again and check every byte",
		Args:    "[ID|newest...]",
		Help: `Verifies the newest backup, or the named ones, and the change log. Without an
identity nothing is decrypted, and RESULT is "bytes only". Exits with 3 if anything is damaged,
missing or unreadable.`,
		Details: `With an identity, it opens the databases, runs bbolt's check and compares them
with their manifests. The change log is verified after each of these backups, and wherever it never
was before: no revision may be missing or have two versions. The newest node kit of each master is
verified as well: with an identity, also whether it and the backup can restore an empty machine.

With --deep, each backup is restored with stock etcdutl into a scratch etcd on loopback and read
back. The change log is checked by rebuilding databases and comparing them with the hashes of the
cluster's members.

"steward backup list" shows the results. Without damage, it exits with 4 if a backup was skipped
because no trusted host has signed it.`,
		Examples: []string{
			"steward backup verify --identity steward-identity.txt",
			"steward backup verify --deep --last 3 --identity steward-identity.txt",
			"steward backup verify --all",
		},
		Flags: append([]*command.Flag{
			command.Bool(&o.all, "all", "verify every backup"),
			command.Int(&o.last, "last", "verify this `NUMBER` of the newest backups").Alias("n").DefaultText("1"),
			command.Bool(&o.deep, "deep",
				"also restore into a scratch etcd, and prove the change log by rebuilding databases"),
			command.Bool(&o.acceptLoss, "accept-loss", "stop reporting what is now lost of the older change log"),
			o.point.WithoutFlag(),
		}, command.FileFlags(&o.file)...),
		Uses:  command.Reading | command.Spool,
		Trust: session.Caretaker,
		Run:   o.run,
	}
}

func (o *verifyOptions) run(ctx context.Context, s *command.Call) error {
	session.BoundMemory()
	if err := o.file.Check(s.Session, "all", "last", "accept-loss", "without-segment"); err != nil {
		return err
	}
	if o.file.Name != "" {
		return o.verifyFile(ctx, s)
	}
	ctx = s.ShowProgress(ctx)
	job, err := o.prepare(ctx, s)
	if err != nil {
		return err
	}
	job.Progress = s.Bars.Update
	rep, err := verify.Run(ctx, job)
	if err == nil && o.acceptLoss {
		rep, err = acceptLosses(ctx, s, job, rep)
	}
	if err != nil {
		return cmp.Or(ctx.Err(), err) // an object that Ctrl-C has cut off would look damaged
	}
	if err := s.Answer(rep, func(p *term.Page) { verifyPage(p, rep, time.Now()) }); err != nil {
		return err
	}
	noteLoose(s, rep.Unfinished, rep.Missing, rep.Strange)
	noteImplausible(s, rep.Implausible, rep.ImplausibleCount)
	noteVerified(s, rep)
	if rep.OK {
		return nil
	}
	n := len(rep.Problems()) + rep.ImplausibleCount - len(rep.Implausible)
	if n == 0 && rep.Newer != nil {
		return session.Answered(damage.Wanting(ctx, rep.Newer))
	}
	if unread := len(rep.Unreadable()); n == 0 && unread > 0 {
		return unreadableObjects(unread, rep.Store)
	}
	if n == 0 {
		return refusedBackups(rep)
	}
	if err := twoHistories(rep, n); err != nil {
		return err
	}
	if store.AbilitiesOfURL(s.Config.Store).Versions && !s.Flags.S3OldestVersions {
		s.Note("if objects were overwritten or deleted in a bucket with versions, add --s3-oldest-versions")
	}
	return session.Wanting(adviseOnDamage(ctx, job.Repo, rep, o.acceptCommand()),
		"%s damaged or missing in %s", term.Counted(n, "object is", "objects are"), rep.Store)
}

// twoHistories returns the error of a verification whose problems all lie between intact objects; else nil.
func twoHistories(rep *verify.Report, problems int) error {
	what, unfollowed := "the backups hold two histories", false
	for _, log := range rep.Changes {
		for _, f := range log.Findings {
			if f.Cause == "" {
				continue
			}
			problems--
			if f.Cause == verify.CauseLostKeys {
				what = "etcd has lost keys without deletions"
			}
			unfollowed = unfollowed || !slices.ContainsFunc(rep.Backups, func(v verify.Verdict) bool {
				return v.Timeline == log.Timeline && v.Revision >= f.Last && v.Revision > f.First
			})
		}
	}
	if problems > 0 {
		return nil
	}
	advice := hint.F("delete nothing; if data are missing, restore an earlier backup by its ID: {steward backup list}")
	if unfollowed {
		advice = hint.F("%s; if etcd has the right data: {steward backup create}", advice)
	}
	return session.Wanting(advice, "%s; the objects in %s are not damaged", what, rep.Store)
}

func unreadableObjects(n int, where string) error {
	return session.Wanting(damage.UnreadableHint(), "%s unreadable in %s, and may be intact",
		term.Counted(n, "object is", "objects are"), where)
}

// adviseOnDamage asks for a new backup only while none follows the damage. Otherwise the advice would be a
// circle: the next verification finds the same objects.
func adviseOnDamage(ctx context.Context, r *repo.Repo, rep *verify.Report, accept hint.Text) hint.Text {
	isNoIndex := func(d verify.Damage) bool { return !object.IsIndexKey(d.Key) }
	if docs := rep.DamagedDocuments; len(docs) > 0 && len(docs) == len(rep.Problems()) &&
		!slices.ContainsFunc(docs, isNoIndex) {
		return hint.Plain("delete the indexes that are named above: restores do not use them")
	}
	newest := intactAfterDamage(ctx, r, rep)
	if newest != nil {
		advice := hint.F("delete nothing; the newest backup, %s, is intact: check the store's disks, and replace the damaged objects from a copy if you have one",
			newest.ID)
		if hasLosses(rep) {
			return hint.F("%s; if the changes are lost for good: %s", advice, accept)
		}
		return advice
	}
	return hint.F("delete nothing; take a good backup now: {steward backup create}")
}

// intactAfterDamage returns the newest backup if it follows all damage, and otherwise nil. The last backup of
// the report can be an imported file, which a restore would not use.
func intactAfterDamage(ctx context.Context, r *repo.Repo, rep *verify.Report) *object.Manifest {
	d, err := backup.Show(ctx, r, point.Newest)
	if err != nil || !followsDamage(d.Manifest, rep) {
		return nil
	}
	return d.Manifest
}

// followsDamage reports whether a backup was found intact, and no later backup or change is damaged.
func followsDamage(m *object.Manifest, rep *verify.Report) bool {
	later := func(f verify.ChangesFinding) bool { return f.Last > m.Database.Revision }
	for _, log := range rep.Changes {
		if log.Timeline == m.Timeline && slices.ContainsFunc(log.Findings, later) {
			return false
		}
	}
	return slices.ContainsFunc(rep.Backups, func(v verify.Verdict) bool { return v.ID == m.ID && v.OK }) &&
		!slices.ContainsFunc(rep.Backups, func(v verify.Verdict) bool { return v.ID > m.ID && !v.OK }) &&
		!slices.ContainsFunc(rep.Missing, func(l verify.Loose) bool { return l.ID > m.ID })
}

// refusedBackups returns the error of a verification that has found no damage, but has skipped backups.
func refusedBackups(rep *verify.Report) error {
	n, advice := 0, hint.F("see who signed them: {steward backup trust list}")
	for _, v := range rep.Backups {
		if v.Refused() {
			n++
		}
		if v.Result == verify.ResultUnsigned {
			advice = hint.F("if a release without signatures wrote them: {steward backup trust adopt}")
		}
	}
	return fail.Refused(session.Answered(fmt.Errorf("%s not verified: not signed by a trusted host",
		term.Counted(n, "backup was", "backups were"))), advice)
}

func (o *verifyOptions) prepare(ctx context.Context, s *command.Call) (job verify.Options, err error) {
	job = verify.Options{
		IDs: command.BackupIDs(s.Arguments), All: o.all, Last: o.last, Host: session.Hostname(),
		Without: strings.Join(o.point.Without, ","), OpenKits: true,
	}
	switch {
	case len(job.IDs) > 0 && (o.all || s.Given(&o.last)), o.all && s.Given(&o.last):
		return job, s.Usage("IDs, --last and --all are mutually exclusive")
	case s.Given(&o.last) && o.last < 1:
		return job, s.Usage("--last %d: want 1 or more", o.last)
	}
	if job.Identities, job.Scratch, job.Repo, err = s.ForReading(ctx); err != nil || !o.deep {
		return job, err
	}
	if len(job.Identities) == 0 && !isUnencrypted(ctx, s, job.Repo) {
		return job, fail.New(fail.Usage, errors.New("--deep needs an identity to decrypt the backups"),
			"--identity FILE")
	}
	job.Boot = session.DeepBoot()
	return job, nil
}

// isUnencrypted reports whether backups need no identity. No setting outweighs an encrypted newest backup.
func isUnencrypted(ctx context.Context, s *command.Call, r *repo.Repo) bool {
	e := s.Config.Encryption
	if !e.None && (len(e.Recipients) > 0 || e.RecipientsFile != "") {
		return false
	}
	m, err := session.NewestManifest(ctx, r)
	if err != nil {
		return e.None
	}
	return len(m.Object.Recipients) == 0
}

// lossesOf returns the findings of a change log that a person can accept. What is unreadable may be intact.
func lossesOf(log verify.ChangesVerdict) (all []timeline.Loss) {
	for _, f := range log.Findings {
		if !f.Unreadable {
			all = append(all, timeline.Loss{
				First: f.First, Last: f.Last, Host: session.Hostname(), At: time.Now().UTC(),
			})
		}
	}
	return all
}

func hasLosses(rep *verify.Report) bool {
	return slices.ContainsFunc(rep.Changes, func(log verify.ChangesVerdict) bool {
		return len(lossesOf(log)) > 0
	})
}

// acceptLosses records the losses in a report, and returns the report of the next verification. It accepts
// nothing while a plain restore depends on what is lost.
func acceptLosses(ctx context.Context, s *command.Call, job verify.Options, rep *verify.Report,
) (*verify.Report, error) {
	if !hasLosses(rep) {
		s.Note("the change log has no new loss to accept")
		return rep, nil
	}
	if intactAfterDamage(ctx, job.Repo, rep) == nil {
		s.Note("nothing is accepted, since no backup that was verified now follows the loss")
		return rep, nil
	}
	for _, log := range rep.Changes {
		losses := lossesOf(log)
		if len(losses) == 0 {
			continue
		}
		err := timeline.AcceptLosses(ctx, job.Repo, log.Timeline, losses)
		if err != nil {
			return nil, err
		}
	}
	return verify.Run(ctx, job)
}

// acceptCommand returns a command that finds the same losses as this one, and accepts them.
func (o *verifyOptions) acceptCommand() hint.Text {
	var flags []string
	if o.all || o.last > 1 {
		flags = append(flags, "--all")
	}
	if o.deep {
		flags = append(flags, "--deep")
	}
	return hint.F("{steward backup verify --accept-loss %s}", flags)
}

// verifyPage has one row for each backup, range of the change log and document that was verified.
func verifyPage(p *term.Page, rep *verify.Report, now time.Time) {
	t := term.NewTable("id", "+>age", ">revision", "checked", "result", "+>read", "+>took", "+>restore took",
		"+>hashes equal")
	for _, v := range rep.Backups {
		restore := ""
		if v.RestoreSeconds > 0 {
			restore = term.Seconds(v.RestoreSeconds)
		}
		if v.Refused() || v.Result == verify.ResultUnreadable {
			v.Level = "nothing"
		}
		t.Row(v.ID, term.Age(now.Sub(v.Time)), v.Revision, v.Level, resultWord(v.Result), term.Bytes(v.Bytes),
			term.Seconds(v.Seconds), restore)
		t.Note(string(v.ID), v.Problem)
	}
	for _, v := range rep.Changes {
		log, proofs := "changes "+v.Timeline.String(), ""
		if v.Proofs > 0 {
			proofs = fmt.Sprint(v.Proofs)
		}
		checked := cmp.Or(command.LogVerifyReach(v.Reach, v.Last), command.LogVerifyLevel(v.Level))
		t.Row(log, "", fmt.Sprintf("%d-%d", v.First, v.Last), checked, resultWord(v.Result),
			term.Bytes(v.Bytes), term.Seconds(v.Seconds), "", proofs)
		for _, f := range v.Findings {
			t.Note(cmp.Or(f.Key, log), f.Problem)
		}
	}
	for _, m := range rep.Missing {
		t.Row(m.ID, term.Age(now.Sub(m.Time)), m.Revision, coord.LevelBytes, "LOST")
		t.Note(string(m.ID), "its data object is missing")
	}
	for _, d := range rep.DamagedDocuments {
		t.Row(d.Key, "", "", coord.LevelBytes, "BAD")
		t.Note(d.Key, d.Problem)
	}
	for _, d := range rep.UnreadableDocuments {
		t.Row(d.Key, "", "", "nothing", verify.ResultUnreadable)
		t.Note(d.Key, d.Problem)
	}
	p.Table(t)
	signersLine(p, slices.Values(rep.Backups), func(v verify.Verdict) trust.Verdict { return v.Signed })
	for _, k := range rep.Kits {
		if k.Restores {
			p.Line("node kit of %s: restores an empty machine with %s", k.Host, k.Backup)
			for _, file := range k.NeededKeys {
				p.Line("  if you keep %s elsewhere, or set kit.ca_keys", file)
			}
			continue
		}
		p.Line("node kit of %s: NOT enough to restore an empty machine", k.Host)
		for _, x := range k.Problems {
			p.Line("  %s: %s", x.Path, x.Problem)
		}
		if len(k.Problems) == 0 {
			p.Line("  no good backup was verified with it")
		}
	}
}

// resultWord returns a result for the table, in which bad ones stand out.
func resultWord(result string) string {
	if result == verify.ResultBad {
		return "BAD"
	}
	return result
}

// signersLine counts who signed the backups. Without pinned keys there is no line.
func signersLine[T any](p *term.Page, backups iter.Seq[T], signed func(T) trust.Verdict) {
	n := map[string]int{}
	for b := range backups {
		if v := signed(b); v.State != "" {
			n[v.String()]++
		}
	}
	var all []string
	for _, name := range slices.Sorted(maps.Keys(n)) {
		all = append(all, fmt.Sprintf("%s (%d)", name, n[name]))
	}
	if len(all) > 0 {
		p.Line("signed by: %s", strings.Join(all, ", "))
	}
}

func noteVerified(c *command.Call, rep *verify.Report) {
	for _, v := range rep.Backups {
		if v.Note != "" {
			c.Note("%s: %s", v.ID, v.Note)
		}
	}
	for _, v := range rep.Changes {
		for _, n := range v.Notes[:min(len(v.Notes), notesMax)] {
			c.Note("changes %s: %s", v.Timeline, n)
		}
		if more := len(v.Notes) - notesMax; more > 0 {
			c.Note("changes %s: and %s", v.Timeline, term.Counted(more, "more note", "more notes"))
		}
	}
}
