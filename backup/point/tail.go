package point

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"filippo.io/age"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// tailTried is how many segments at the end of a log are opened at first to confirm the newest revision.
const tailTried = 16

// tail finds the newest revision of a timeline whose segments are readable. With write access to the store,
// anybody can add a name, so names alone prove nothing, and garbage must not hide real segments.
type tail struct {
	*locator
	timeline object.Timeline
	promised object.Revision  // the newest revision, by the names
	bad      map[string]error // unreadable segments, by key
	damaged  []object.Segment // those that are not garbage: a trusted host has written them
}

// locate opens the last needed segments. If any is unreadable, it leaves that out and tries again with four
// times as many, so that no segment is opened twice and the rounds are few.
func (t *tail) locate(ctx context.Context) (*Located, error) {
	rev := t.promised
	for tried := tailTried; ; tried *= 4 {
		out, err := t.cover(ctx, t.timeline, rev)
		if err != nil {
			return nil, err
		}
		found, err := t.findUnreadable(ctx, out.Segments[max(0, len(out.Segments)-tried):])
		if err != nil {
			return nil, err
		}
		if len(found) == 0 {
			return out, t.judgeLoss(out)
		}
		if err := t.unfold(ctx, repo.EveryFold); err != nil { // the search widens
			return nil, err
		}
		more, err := t.findUnreadable(ctx, t.beside(found, tried*tailTried))
		if err != nil {
			return nil, err
		}
		maps.Copy(found, more)
		maps.Copy(t.bad, found)
		for _, s := range t.catalog.Segments {
			if found[s.Key] != nil && (t.Whole || t.repo.JudgeSegment(s).State == trust.Trusted) {
				t.damaged = append(t.damaged, s)
			}
		}
		t.leaveOut(found)
		if w, ok := LastWindow(t.windows, t.timeline); ok {
			rev = w.To
		}
	}
}

// beside returns the readable segments that end after the first unreadable one begins, the longest stored
// first.
func (t *tail) beside(bad map[string]error, most int) []object.Segment {
	all := t.catalog.SegmentsOf(t.timeline)
	from := object.RevisionMax
	for _, s := range all {
		if bad[s.Key] != nil {
			from = min(from, s.First)
		}
	}
	all = slices.DeleteFunc(all, func(s object.Segment) bool { return s.Last < from || bad[s.Key] != nil })
	slices.SortFunc(all, changelog.ByAge)
	return all[:min(len(all), most)]
}

// findUnreadable returns the segments that can be decrypted but not read. If no identity decrypts any of
// them, they may all be good.
func (t *tail) findUnreadable(ctx context.Context, segs []object.Segment) (map[string]error, error) {
	open := slices.DeleteFunc(slices.Clone(segs),
		func(s object.Segment) bool { return s.Encrypted && len(t.Identities) == 0 })
	bad, err := t.unreadable(ctx, open)
	if err != nil || len(bad) < len(open) {
		return bad, err
	}
	for _, problem := range bad {
		if _, ok := errors.AsType[*age.NoIdentityMatchError](problem); ok {
			return nil, nil
		}
	}
	return bad, nil
}

// judgeLoss returns an error if a damaged segment causes a loss of revisions: a person must decide whether to
// continue without it. Otherwise it adds a note about the segments that were left out.
func (t *tail) judgeLoss(out *Located) error {
	if len(t.bad) == 0 {
		return nil
	}
	for _, s := range t.damaged {
		if s.Last > out.Revision && errors.Is(t.bad[s.Key], store.Unreadable) {
			return fail.New(fail.Wanting,
				fmt.Errorf("revisions after %d are unreadable: %w", out.Revision, t.bad[s.Key]),
				hint.F("to continue without them, add --to-revision %d; or %s", out.Revision,
					store.HintFor(t.bad[s.Key]).Or(hint.Plain("upgrade steward"))))
		}
		if s.Last > out.Revision {
			return fail.New(fail.Wanting,
				fmt.Errorf("revisions after %d are lost: %w", out.Revision, t.bad[s.Key]), fmt.Sprintf(
					"look for an undamaged copy of that object; to continue without it: --to-revision %d",
					out.Revision))
		}
	}
	effect := "no revision is lost"
	if out.Revision < t.promised {
		effect = fmt.Sprintf("the newest readable revision is %d, not %d", out.Revision, t.promised)
	}
	key := slices.Min(slices.Collect(maps.Keys(t.bad)))
	note := fmt.Sprintf("segment %s cannot be read (%v)", key, t.bad[key])
	if len(t.bad) > 1 {
		note = fmt.Sprintf("%d segments cannot be read, such as %s (%v)", len(t.bad), key, t.bad[key])
	}
	out.Notes = append(out.Notes, note+": "+effect)
	return nil
}
