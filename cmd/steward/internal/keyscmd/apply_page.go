package keyscmd

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/restore/keys"
)

// shownKeys bounds each list on the screen.
const shownKeys = 20

// A keyList is a list on the screen.
type keyList struct {
	title string
	keys  keys.KeyList
}

func (r *applyRun) lists() []keyList {
	created, overwritten, deleted := "Created", "Overwritten", "Deleted"
	if r.DryRun {
		created, overwritten, deleted = "To create", "To overwrite", "To delete"
	}
	extra := "Kept, although the restore point lacks them"
	if r.job.Prune {
		extra = "Not deleted, because they have a lease or are steward's own"
	}
	return []keyList{
		{created, r.Created},
		{overwritten, r.Overwritten},
		{deleted, r.Deleted},
		{"Left with another value, which --overwrite would replace", r.Different},
		{"Left out for a lease", r.Leased},
		{"Left alone, because a client has changed them meanwhile", r.Concurrent},
		{"Left out as too large for one request", r.TooLarge},
		{"Written, and changed by a client since", r.ChangedSince},
		{extra, r.Extra},
	}
}

// preview prints the plan. If the outcome follows on the same screen, that needs to list only what differs.
func (r *applyRun) preview(p *term.Page) {
	r.print(p)
	if s := r.session; !s.Flags.Yes && term.IsTerminal(s.Stdout) && term.IsTerminal(s.Stderr) && !p.Wide {
		r.previewed = r.lists()
	}
}

func (r *applyRun) print(p *term.Page) {
	for i, list := range r.lists() {
		if list.keys.Count == 0 {
			continue
		}
		p.Line("%s: %s", list.title, term.Counted(list.keys.Count, "key", "keys"))
		if r.previewed != nil && r.previewed[i].keys.Count == list.keys.Count &&
			slices.EqualFunc(r.previewed[i].keys.First, list.keys.First, bytes.Equal) {
			continue
		}
		for _, key := range list.keys.First[:min(len(list.keys.First), shownKeys)] {
			p.Line("  %s", r.given.Escape(key, false))
		}
		if list.keys.Count > shownKeys {
			p.Line("  and %s more; -o json lists up to 1,000", term.Count(int64(list.keys.Count-shownKeys)))
		}
	}
	if r.Unchanged > 0 {
		p.Line("Already right: %s", term.Counted(r.Unchanged, "key", "keys"))
	}
}

func (r *applyRun) question() string {
	if r.Deleted.Count == 0 {
		return fmt.Sprintf("Write %s?", term.Counted(r.Writes(), "key", "keys"))
	}
	return fmt.Sprintf("Delete %s, and write %d?", term.Counted(r.Deleted.Count, "key", "keys"),
		r.Writes()-r.Deleted.Count)
}

// answer prints the outcome. Keys that should have been written and were not are a finding.
func (r *applyRun) answer() error {
	s := r.session
	err := s.Answer(r, r.print)
	if r.Extra.Count > 0 && r.job.Overwrite && !r.job.Prune && r.job.Selects == nil {
		s.Note("--prune would also delete the keys that the restore point lacks")
	}
	switch {
	case err != nil:
		return err
	case r.DryRun:
		s.Note("dry run: nothing was changed")
	case r.TooLarge.Count > 0:
		return session.Wanting(hint.F("raise etcd's --max-request-bytes, then repeat: %s", r.repeatCommand()),
			"%s too large for this cluster", term.Counted(r.TooLarge.Count, "key is", "keys are"))
	case r.Concurrent.Count > 0:
		return session.Wanting(hint.F("check those keys first, since a repeat can write them: %s", r.repeatCommand()),
			"a client has changed %s meanwhile", term.Counted(r.Concurrent.Count, "key", "keys"))
	case r.Leased.Count == r.Total() && r.Total() > 0:
		return session.Wanting(hint.F("each has one now, or had one then, and its client may write it again; "+
			"to put one back without a lease: {steward keys get KEY --print-value-only %s %s} | {etcdctl put KEY}",
			[]string{"--to-revision", fmt.Sprint(r.Point.Revision)}, r.given.file.Args()), "all these keys have a lease")
	}
	return nil
}

func (r *applyRun) nothingStored() error {
	s, o := r.session, r.given
	what := fmt.Sprintf("revision %d has no such key", r.Point.Revision)
	if o.deletedUntil > o.deletedAt {
		what = fmt.Sprintf("revisions %d to %d have deleted no such key", o.deletedAt, o.deletedUntil)
	} else if s.Given(&o.deletedAt) {
		what = fmt.Sprintf("revision %d has deleted no such key", o.deletedAt)
	}
	advice := hint.F("for the deletions, each with its undo: %s", o.deletionsOf(s, o.file.Args()...))
	if len(r.job.Range.End) == 0 {
		advice = hint.F("for all keys that begin with it, add --prefix; %s", advice)
	}
	return session.Wanting(advice, "%s", what)
}

// noteTarget says where the keys go, and what may make them other than the user expects.
func (r *applyRun) noteTarget() {
	s := r.session
	s.Note("to the cluster at %v, revision %d", r.endpoints, r.Compared)
	switch warning := keys.OtherClusterWarning(r.Point, r.cluster); {
	case warning != "":
		s.Warn("%s", warning)
	case r.isNewest && !object.IsArchive(r.Point.Timeline) && r.Compared > int64(r.Point.Revision):
		s.Warn("the store lacks the cluster's last %s, so the keys may have had later values; %s",
			term.Counted(int(r.Compared-int64(r.Point.Revision)), "revision", "revisions"), waitForLog)
	}
}

const waitForLog = "stewardd stores a change within about 10 seconds"

// checkQuota refuses writes that would raise the alarm NOSPACE, which stops those of all clients.
func (r *applyRun) checkQuota(ctx context.Context) error {
	const perKey = 100 // etcd's own fields, and bbolt's
	s, puts := r.session, r.Writes()-r.Deleted.Count
	if puts == 0 { // etcd accepts deletions beyond its quota
		return nil
	}
	access, err := s.Access()
	if err != nil {
		return err
	}
	ctx, cancel := s.SurveyContext(ctx)
	defer cancel()
	v, err := probe.Look(ctx, access, probe.Options{Metrics: true}) // before 3.6, only those tell the quota
	if err != nil {
		s.Warn("the keys may exceed etcd's quota, which could not be read: %v", err)
		return nil
	}
	need, checked := (r.Bytes+perKey*int64(puts))*4/3, false // pages are not filled to the brim
	for _, a := range v.Answering() {
		checked = checked || a.Quota > 0
		if a.Quota > 0 && max(a.DBSize+min(need, batchBytes), a.DBInUse+need) > a.Quota {
			return fail.Refused(fmt.Errorf("the keys need about %s, and etcd already uses %s of its quota of %s",
				term.Bytes(need), term.Bytes(a.DBSize), term.Bytes(a.Quota)),
				hint.F("raise quota-backend-bytes, or free space first: {steward health}"))
		}
	}
	if !checked {
		s.Warn("the keys may exceed etcd's quota, which no member tells")
	}
	return nil
}

// batchBytes is the largest request. etcd adds that to the size of its file, also if there are free pages.
const batchBytes = 1 << 20
