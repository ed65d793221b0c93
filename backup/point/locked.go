package point

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"filippo.io/age"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/envelope"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// An object is locked if none of the reader's identities opens it. A reader without identities has nothing
// locked: it may get them later.

// An unlocking is the result of the search for a snapshot that replaces a locked one.
type unlocking struct {
	locked object.SnapshotID
	// base is the revision of the older snapshot whose log was read; 0 if there was no search.
	base object.Revision
	// instead names an earlier point that the identities open, if the locked snapshot stays.
	instead string
}

// isLocked asks the store only for identities that do not know their recipients, such as those of plugins.
// These remember the answer for an object that they open, so its download needs no second touch. In doubt,
// the snapshot is not locked, and its download reports the problem.
func (r reader) isLocked(ctx context.Context, m *object.Manifest) bool {
	switch {
	case len(r.identities) == 0, !m.Object.Encrypted(),
		envelope.HoldsRecipient(m.Object.Recipients, r.identities):
		return false
	case envelope.KnowRecipients(r.identities):
		return true
	}
	head, err := r.repo.Data(ctx, m, 0, min(m.Object.Size, envelope.HeaderMax))
	if err != nil {
		return false
	}
	defer func() { _ = head.Close() }()
	header, _, err := envelope.SplitHeader(head)
	if err == nil {
		_, err = envelope.UnwrapFileKey(header, r.identities)
	}
	return errors.Is(err, envelope.ErrNoIdentity)
}

// forOthers returns those of the snapshots that somebody can open who cannot open m. Ordinarily there are
// none, and nobody needs to ask whether m is locked.
func (l *locator) forOthers(snaps []changelog.Snapshot, m *object.Manifest) []changelog.Snapshot {
	isOther := func(key string) bool { return !slices.Contains(m.Object.Recipients, key) }
	return slices.DeleteFunc(slices.Clone(snaps), func(s changelog.Snapshot) bool {
		o := l.manifests[s.ID].Object
		return s.Timeline != m.Timeline || o.Encrypted() && !slices.ContainsFunc(o.Recipients, isOther)
	})
}

// olderUnlocked returns the newest snapshot before m that is not locked, if m is.
func (l *locator) olderUnlocked(ctx context.Context, m *object.Manifest) (found changelog.Snapshot, ok bool) {
	older := slices.DeleteFunc(slices.Clone(l.snaps), func(s changelog.Snapshot) bool {
		return !precedes(s, m)
	})
	for l.isLockedAmong(ctx, m, older) {
		older = l.forOthers(older, m)
		found = slices.MaxFunc(older, func(a, b changelog.Snapshot) int {
			return cmp.Or(cmp.Compare(a.Revision, b.Revision), cmp.Compare(a.ID, b.ID))
		})
		m, ok = l.manifests[found.ID], true
	}
	return found, ok && !l.isLocked(ctx, m)
}

// isLockedAmong reports whether m is locked, and one of the snapshots may not be.
func (l *locator) isLockedAmong(ctx context.Context, m *object.Manifest, snaps []changelog.Snapshot) bool {
	return len(l.forOthers(snaps, m)) > 0 && l.isLocked(ctx, m)
}

func precedes(s changelog.Snapshot, m *object.Manifest) bool {
	return s.Timeline == m.Timeline && s.ID < m.ID && s.Revision <= m.Database.Revision
}

// avoidLocked returns the same revision from an older snapshot if the point's own is locked. If none leads
// there, the point stays as it is: only a person may choose an earlier revision.
func (l *locator) avoidLocked(ctx context.Context, at *Located) (*Located, error) {
	if l.point.ID != "" || l.KeepSnapshot {
		return at, nil
	}
	from, ok := l.olderUnlocked(ctx, at.Snapshot)
	if !ok {
		return at, nil
	}
	segs, _ := changelog.PreferOldest(l.catalog.SegmentsOf(at.Timeline))
	reached := min(changelog.Reach(segs)(from.Revision), at.Revision)
	other, err := l.coverUnlocked(ctx, from, reached)
	if err != nil {
		return nil, err
	}
	at.unlocking = unlocking{locked: at.Snapshot.ID, base: from.Revision}
	if other == nil || reached < at.Revision {
		if other == nil {
			reached = from.Revision
		}
		at.unlocking.instead = fmt.Sprintf("--id %s --to-revision %d", from.ID, reached)
		at.Notes = append(at.Notes, fmt.Sprintf("no identity opens backup %s; an earlier point opens with %s",
			at.Snapshot.ID, at.unlocking.instead))
		return at, nil
	}
	other.At, other.Moment, other.snaps, other.unlocking = at.At, at.Moment, at.snaps, at.unlocking
	other.Notes = append(at.Notes, fmt.Sprintf("%s; backup %s leads to the same revision, with its users and alarms",
		passedOver(at.Snapshot), from.ID))
	return other, nil
}

func passedOver(m *object.Manifest) string {
	return fmt.Sprintf("backup %s is passed over: it is encrypted to %.80s, and no identity matches", m.ID,
		strings.Join(m.Object.Recipients, ", "))
}

// coverUnlocked is cover from one snapshot. It returns nil if the log does not lead to the revision, or is
// locked at either end, as after a change of recipients.
func (l *locator) coverUnlocked(ctx context.Context, from changelog.Snapshot, rev object.Revision,
) (*Located, error) {
	all := l.snaps
	l.snaps = []changelog.Snapshot{from}
	out, err := l.cover(ctx, from.Timeline, rev)
	l.snaps = all
	if _, unreachable := errors.AsType[*changelog.UnreachableError](err); unreachable {
		return nil, nil
	}
	if err != nil || len(out.Segments) == 0 {
		return out, err
	}
	bad, err := l.unreadable(ctx, []object.Segment{out.Segments[0], out.Segments[len(out.Segments)-1]})
	for _, problem := range bad {
		if _, locked := errors.AsType[*age.NoIdentityMatchError](problem); locked {
			return nil, nil
		}
	}
	return out, err
}

// unlockedSpan is span without locked snapshots, if another one leads to its end. That may begin later,
// which Span.Complete shows.
func (l *locator) unlockedSpan(ctx context.Context, end *Located, first object.Revision) (*Span, error) {
	all := l.snaps
	var locked *object.Manifest // the first choice
	for {
		if err := l.unfoldSpanEdges(ctx, end, first); err != nil {
			return nil, err
		}
		s, err := l.span(end, first)
		if err != nil && locked != nil {
			l.snaps = all
			return l.span(end, first)
		}
		if err != nil {
			return nil, err
		}
		m := s.Snapshot
		if m != nil && !l.KeepSnapshot && (end.asked.ID == "" || m.ID != end.Snapshot.ID) &&
			l.isLockedAmong(ctx, m, l.snaps) {
			l.snaps, locked = l.forOthers(l.snaps, m), cmp.Or(locked, m)
			continue
		}
		if locked != nil && locked.ID != end.unlocking.locked {
			s.Notes = []string{passedOver(locked)}
		}
		return s, nil
	}
}

// ExplainLocked adds to envelope.ErrNoIdentity the flags of an earlier point that the identities open, if
// there is one.
func (l *Located) ExplainLocked(err error) error {
	if l.unlocking.instead == "" || !errors.Is(err, envelope.ErrNoIdentity) {
		return err
	}
	return fail.Hint(err, hint.Join("; ", fail.AdviceOf(err),
		hint.F("or, without the later changes, choose the point %s", l.unlocking.instead)))
}

// Recipients returns those of the point's snapshot, and then those of older snapshots that lead to its
// revision. It is for callers that have no identities yet, and cannot tell who can open the log.
func (l *Located) Recipients() []string {
	if !l.Snapshot.Object.Encrypted() {
		return nil
	}
	all := slices.Clone(l.Snapshot.Object.Recipients)
	segs, _ := changelog.PreferOldest(l.segments)
	reach := changelog.Reach(segs)
	for _, s := range l.snaps {
		if !precedes(s, l.Snapshot) || reach(s.Revision) < l.Revision {
			continue
		}
		for _, key := range l.manifests[s.ID].Object.Recipients {
			if !slices.Contains(all, key) {
				all = append(all, key)
			}
		}
	}
	return all
}

// NeedIdentity returns an error if the point needs encrypted objects and there are no identities, before
// anything is downloaded.
func (l *Located) NeedIdentity(ids []age.Identity) error {
	if m := l.Snapshot; m.Object.Encrypted() && len(ids) == 0 {
		return fail.New(fail.Usage, fmt.Errorf("backup %s is encrypted to %s, and no identity was given",
			m.ID,
			strings.Join(m.Object.Recipients, ", ")), hint.PassIdentity)
	}
	return requireIdentity(l.Segments, ids)
}

func requireIdentity(segs []object.Segment, ids []age.Identity) error {
	for _, s := range segs {
		if s.Encrypted && len(ids) == 0 {
			return fail.New(fail.Usage, errors.New("the change log is encrypted, and no identity was given"),
				hint.PassIdentity)
		}
	}
	return nil
}

// WantingSegment is damage.Wanting for an error about the change log, where a snapshot may still be good.
func WantingSegment(ctx context.Context, err error) error {
	if err = damage.Wanting(ctx, err); fail.ExitCode(err) == fail.Wanting && fail.AdviceOf(err).IsZero() {
		return fail.Hint(fmt.Errorf("the change log: %w", err),
			hint.F("choose a snapshot (--id), or a revision before the damage; `{steward backup list}` shows both"))
	}
	return err
}
