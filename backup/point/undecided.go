package point

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// UndecidedError means that a person must choose among histories. Its exit code is fail.Unsafe. To continue,
// repeat the call with the Point of one of the choices.
type UndecidedError struct {
	Cause string
	// Choices begin with the default history.
	Choices []Choice
}

func (e *UndecidedError) Error() string { return "a break in history needs a decision: " + e.Cause }

// Choice is one history, with the restore point that it offers.
type Choice struct {
	// Label names the history. State describes its end, which was seen at Seen.
	Label, State string
	Seen         time.Time
	Point        Point
}

func newChoice(label string, side timeline.Side, p Point) Choice {
	p.Timeline = side.Timeline
	return Choice{Label: label, State: side.String(), Seen: side.Time, Point: p}
}

// Choose is CheckDecided and LocateListed, from one listing. It is for callers that act on the point, and so
// also refuses it with a [*RevokedError] or an [*OlderUsersError].
func Choose(ctx context.Context, r *repo.Repo, p Point, o Options) (*Located, *repo.Catalog, error) {
	inv, err := timeline.TakeInventory(ctx, r)
	if err == nil {
		err = CheckDecided(ctx, inv.Repo, p)
	}
	if err != nil {
		return nil, nil, err
	}
	l, c, err := locateUnrevoked(ctx, inv, p, o)
	if _, isOpen := errors.AsType[*RevokedError](err); isOpen && inv.Unattended && l != nil {
		err = nil
	}
	if err == nil {
		err = l.AskForUsers(ctx, o.Users)
	}
	if err != nil {
		return nil, nil, err
	}
	return l, c, nil
}

// CheckDecided returns an [*UndecidedError] if a point may lie on either side of an open break, or if it is
// the newest one of a timeline that the cluster has left. A point with a timeline or an ID is always decided.
func CheckDecided(ctx context.Context, r *repo.Repo, p Point) error {
	if p.Timeline != (object.Timeline{}) || p.ID != "" && p.ID != Newest {
		return r.Trust().Newer()
	}
	inv, err := timeline.TakeInventory(ctx, r)
	if err == nil {
		err = cmp.Or(r.Trust().Newer(), inv.History.Newer())
	}
	if err != nil || inv.Unattended || !inv.History.Established() {
		return err
	}
	breaks := slices.DeleteFunc(inv.History.Open(), func(b timeline.Break) bool {
		return !b.After.BackedUp()
	})
	switch {
	case len(breaks) > 0:
		return checkBreaks(ctx, inv.Repo, breaks, p)
	case p.isNewest():
		return checkRecorded(ctx, inv, p)
	}
	return nil
}

func (p Point) isNewest() bool {
	return p.Revision == 0 && p.Time.IsZero() && (p.ID == "" || p.ID == Newest)
}

// checkBreaks passes a point that only the earlier history has.
func checkBreaks(ctx context.Context, r *repo.Repo, breaks []timeline.Break, p Point) error {
	before := breaks[0].Before
	if !p.Time.IsZero() && !p.Time.After(before.Time) && p.Time.Before(breaks[0].Began) {
		return nil
	}
	if p.Revision != 0 {
		l, err := Locate(ctx, r, p, Options{})
		isAfter := func(b timeline.Break) bool { return b.After.Timeline == l.Timeline }
		if err == nil && !slices.ContainsFunc(breaks, isAfter) {
			return nil
		}
	}
	earlier := p
	if p.Time.After(before.Time) || p.Revision > before.Revision { // its end is the nearest that it has
		earlier.Time, earlier.Revision = time.Time{}, 0
	}
	choices := []Choice{newChoice("before the break", before, earlier)}
	for _, b := range breaks {
		choices = append(choices, newChoice("after the break", b.After, p))
	}
	return fail.Refused(&UndecidedError{Cause: breaks[0].Cause, Choices: choices},
		hint.F("if the new history is intended, accept it with `%s`", timeline.AcceptCommand))
}

// checkRecorded fails if another timeline was recorded after the default one was last seen. That happens
// when a restore is given up, or when the restored cluster has no backup. A timeline after an open break does
// not count: the default is meant to lie before it.
func checkRecorded(ctx context.Context, inv *timeline.Inventory, p Point) error {
	main, err := inv.Default(ctx)
	if err != nil || main.Manifest == nil {
		return err
	}
	end, err := inv.End(ctx, main)
	if err != nil {
		return err
	}
	all, err := readLastRecorded(ctx, inv)
	all = slices.DeleteFunc(all, func(m coord.Recorded) bool {
		isAfter := func(b timeline.Break) bool { return b.After.Timeline == m.Timeline }
		return m.Ended != "" || !m.Time.After(end.Time) || slices.ContainsFunc(inv.History.Open(), isAfter)
	})
	if len(all) == 0 {
		return err
	}
	last := slices.MaxFunc(all, func(a, b coord.Recorded) int { return a.Time.Compare(b.Time) }).Timeline
	if last == end.Timeline {
		return nil
	}
	open := &UndecidedError{
		Cause:   fmt.Sprintf("the cluster has continued on timeline %s, which lacks the newest backup", last),
		Choices: []Choice{newChoice("backed up last", end, p)},
	}
	if len(inv.On(last)) > 0 {
		b, err := inv.Newest(ctx, last)
		if err == nil {
			end, err = inv.End(ctx, b)
		}
		if err != nil {
			return err
		}
		open.Choices = append(open.Choices, newChoice("recorded last", end, p))
	}
	return fail.Refused(open, hint.F("if the running cluster has the right data, back it up with `{steward backup create}`"))
}

// readLastRecorded returns the recorders' marks, with the time of the last segment where that is later.
func readLastRecorded(ctx context.Context, inv *timeline.Inventory) ([]coord.Recorded, error) {
	closed := closingTimes(repo.WithoutForgedSegments(inv.Repo, inv.Catalog).Segments)
	all, err := ReadRecorded(ctx, inv.Repo, inv.Catalog)
	for i, m := range all {
		all[i].Time = lastSeen(m, closed)
	}
	return all, err
}

// ReadRecorded reads the recorders' marks. Without permission to read them, there are none.
func ReadRecorded(ctx context.Context, r *repo.Repo, c *repo.Catalog) ([]coord.Recorded, error) {
	all := make([]coord.Recorded, len(c.Recorded))
	err := Each(ctx, c.Recorded, func(ctx context.Context, i int, t object.Timeline) error {
		rec, _, err := r.Marks().Recorded(ctx, t)
		if store.KindOf(err) == store.Denied {
			return nil
		}
		all[i] = rec
		return err
	})
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(all, func(rec coord.Recorded) bool { return rec.Timeline == object.Timeline{} }),
		nil
}

// ReadSuccessors reads the records of restores. Unreadable ones count as none.
func ReadSuccessors(ctx context.Context, r *repo.Repo) ([]repo.Successor, error) {
	all, _, _, err := r.Successors(ctx)
	if _, about := damage.Of(ctx, err); about || store.KindOf(err) == store.Denied {
		return nil, nil
	}
	return all, err
}
