package source

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"etcd-steward/backup/copies"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/term"
)

// comparePatience is how long a copy may be silent while the first store has the point.
const comparePatience = 5 * time.Second

// stores are the first store and its copies, with the point to find in them.
type stores struct {
	copies []string
	// open returns the repository in a copy, or in copies.First.
	open func(ctx context.Context, name string) (*repo.Repo, error)
	note func(format string, a ...any)

	point  point.Point
	locate func(context.Context, *repo.Repo) (*point.Located, error)
	// firstOnly lets no copy stand in for a first store that is down or lacks the point.
	firstOnly bool
}

func storesOf(s *session.Session) stores {
	names := session.StoreNames(s)
	sessions := map[string]*session.Session{} // made now: an abandoned request must not read s later
	for _, name := range names {
		sessions[name] = session.InStore(s, name)
	}
	open := func(ctx context.Context, name string) (*repo.Repo, error) {
		return session.ReachRepository(ctx, sessions[name])
	}
	return stores{copies: names[1:], open: open, note: s.Note}
}

// A listedCopy is a copy with backups.
type listedCopy struct {
	name       string
	inventory  *timeline.Inventory
	end        timeline.Side
	comparison timeline.CopyComparison
}

// A survey is what the stores have.
type survey struct {
	first *timeline.Inventory // nil if it cannot be listed
	// copy can stand in for the first store, whose problem is why. Without a problem, the first store
	// does not continue this copy.
	copy *listedCopy
	why  error
}

// survey fails only if the first store is down and no copy can be used.
func (q stores) survey(ctx context.Context) (found survey, _ error) {
	r, why := q.open(ctx, copies.First)
	if why == nil {
		found.first, why = timeline.TakeInventory(ctx, r)
	}
	if why == nil {
		why = q.lack(ctx, found.first)
	}
	down := copies.Down(why)
	switch {
	case ctx.Err() != nil:
	case why == nil && (q.point.ID == "" || q.point.ID == point.Newest):
		found.copy = q.contradicting(ctx, found.first)
	case !q.firstOnly && (down || found.first != nil && copies.Lacks(q.point, why)):
		found.copy, found.why = q.standIn(ctx, down), why
	}
	if down && found.copy == nil && ctx.Err() == nil {
		return found, why
	}
	return found, ctx.Err()
}

// lack returns why a store cannot provide the point. For the newest one, any backup of its timeline will do.
func (q stores) lack(ctx context.Context, inv *timeline.Inventory) (err error) {
	if isNewest(q.point) {
		_, err = inv.Newest(ctx, q.point.Timeline)
	} else {
		_, err = q.locate(ctx, inv.Repo)
	}
	return err
}

func isNewest(p point.Point) bool {
	return p.Revision == 0 && p.Time.IsZero() && (p.ID == "" || p.ID == point.Newest)
}

// standIn returns the newest copy that has the point; nil if none does. If the first store is down, a copy
// without the point is better than none: it names its nearest restore points.
func (q stores) standIn(ctx context.Context, down bool) *listedCopy {
	all := q.eachCopy(func(name string) (*listedCopy, error) { return q.list(ctx, name) },
		func(name string, why error) { term.Warn(q.note, "copy %s cannot be used: %v", name, why) })
	for _, c := range all {
		if q.lack(ctx, c.inventory) == nil {
			return c
		}
	}
	if down && len(all) > 0 {
		return all[0]
	}
	return nil
}

// contradicting returns the newest copy that the first store does not continue; nil if there is none.
func (q stores) contradicting(ctx context.Context, first *timeline.Inventory) *listedCopy {
	all := q.eachCopy(func(name string) (*listedCopy, error) {
		ctx, cancel := repo.WithListTimeout(ctx, comparePatience)
		defer cancel()
		return copies.Within(ctx, func(ctx context.Context) (*listedCopy, error) {
			c, err := q.list(ctx, name)
			if err == nil {
				c.comparison, err = first.Compare(ctx, c.inventory)
			}
			return c, err
		})
	}, func(name string, why error) {
		if !errors.Is(why, timeline.ErrNoBackup) {
			term.Warn(q.note, "copy %s was not compared with the first store: %v", name, why)
		}
	})
	for _, c := range all {
		// A timeline decides nothing if both stores have one of that name.
		switch named := q.point.Timeline; {
		case named != object.Timeline{} && len(c.inventory.On(named)) == 0:
		case c.comparison.Cause != "":
			return c
		case c.comparison.Doubt != "":
			term.Warn(q.note, "copy %s may have more: %s; --store %[1]s selects it", c.name, c.comparison.Doubt)
		}
	}
	return nil
}

// eachCopy asks all copies at once, and returns those that have answered, the newest first.
func (q stores) eachCopy(ask func(name string) (*listedCopy, error), failed func(name string, why error),
) (all []*listedCopy) {
	answers, errs := make([]*listedCopy, len(q.copies)), make([]error, len(q.copies))
	var wg sync.WaitGroup
	for i, name := range q.copies {
		wg.Go(func() { answers[i], errs[i] = ask(name) })
	}
	wg.Wait()
	for i, name := range q.copies {
		if errs[i] != nil {
			failed(name, errs[i])
		} else {
			all = append(all, answers[i])
		}
	}
	slices.SortStableFunc(all, func(a, b *listedCopy) int { return b.end.Time.Compare(a.end.Time) })
	return all
}

func (q stores) list(ctx context.Context, name string) (*listedCopy, error) {
	r, err := q.open(ctx, name)
	if err != nil {
		return nil, err
	}
	inv, err := timeline.TakeInventory(ctx, r)
	if err != nil {
		return nil, err
	}
	newest, err := inv.Default(ctx)
	if err != nil {
		return nil, err
	}
	end, err := inv.End(ctx, newest)
	return &listedCopy{name: name, inventory: inv, end: end}, err
}

// cause describes the break between the copy and the first store.
func (c *listedCopy) cause() string {
	return "the first store does not continue copy " + c.name + ": " + c.comparison.Cause
}
