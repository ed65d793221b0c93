package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"etcd-steward/backup/copies"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/internal/backup/planstore"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
	"etcd-steward/restore/cluster"
)

// storePatience is how long a store can take to return one small document before another store is used.
const storePatience = 15 * time.Second

// storeNames returns the names of the first store and of the copies that can stand in for it.
func storeNames(s *session) []string {
	names := []string{copies.First}
	for _, cp := range s.cfg.Stores().Spares() {
		names = append(names, cp.Name)
	}
	return names
}

// inStore returns a silent session for the store of a name.
func inStore(s *session, name string) *session {
	other := s.silent()
	other.cfg = s.cfg.Stores().Using(name)
	return other
}

// reachRepository is repository within storePatience. The session must not be used again after an error.
func reachRepository(ctx context.Context, s *session) (*repo.Repo, error) {
	ctx, cancel := context.WithTimeout(ctx, storePatience)
	defer cancel()
	r, err := copies.Within(ctx, s.repository)
	if errors.Is(err, copies.ErrSilent) {
		err = fail.Hint(err, "to wait longer, add --store "+cmp.Or(s.cfg.Stores().CopyInUse(), copies.First))
	}
	return r, err
}

// switchStore continues the command as if --store had named a copy. The commands that it prints for other
// masters then have that flag.
func switchStore(s *session, name string) (err error) {
	if err := s.Set("store", name); err != nil {
		return err
	}
	s.cfg, err = s.resolveConfig()
	return err
}

// fallBack switches to the newest copy that has a restore point, if the first store is down or lacks it. The
// zero point only needs a backup. Without such a copy, the command reports the problem of the first store.
func fallBack(ctx context.Context, s *session, at point.Point) error {
	if len(s.cfg.Stores().Spares()) == 0 {
		return nil
	}
	var o point.Options
	if !at.Time.IsZero() {
		ids, err := s.identitiesOrAsk(ctx)
		if err != nil {
			return err
		}
		s.typedIdentities, o.Identities = ids, ids // a pipe cannot be read again
	}
	first, why := reachRepository(ctx, inStore(s, copies.First))
	if why == nil {
		why = locateIn(ctx, first, at, o)
	}
	down := copies.Down(why)
	if ctx.Err() != nil || !down && (first == nil || !copies.Lacks(at, why)) {
		return ctx.Err()
	}
	name, newest := newestCopy(ctx, s, at, o, down)
	if name == "" {
		if down && ctx.Err() == nil {
			return why
		}
		return ctx.Err()
	}
	if err := switchStore(s, name); err != nil {
		return err
	}
	problem := "lacks this restore point"
	if s.firstDown = down; down {
		problem = "is unreachable"
	}
	s.fellBack = fmt.Sprintf("USING COPY %s (%s), WHICH MAY BE OLDER: its newest data are of %s, %s ago",
		name, s.cfg.Store, term.Time(newest), term.Age(time.Since(newest)))
	s.note("WARNING: the first store %s: %v", problem, why)
	s.note("WARNING: %s", s.fellBack)
	s.note("to use only the first store, add --store %s", copies.First)
	return nil
}

// locateIn returns why a repository cannot provide a point. For the newest one, any backup will do.
func locateIn(ctx context.Context, r *repo.Repo, at point.Point, o point.Options) error {
	if at.ID != "" || at.Revision != 0 || !at.Time.IsZero() {
		_, err := point.Locate(ctx, r, at, o)
		return err
	}
	c, err := repo.BackupCatalog(ctx, r)
	if err == nil && len(c.Backups()) == 0 {
		err = fmt.Errorf("%w in %s", point.ErrNone, r.Store())
	}
	return err
}

// newestCopy returns the copy with the newest data among those that have a point; "" if none does. If the
// first store is down, a copy without the point is better than none: it names its nearest restore points.
func newestCopy(ctx context.Context, s *session, at point.Point, o point.Options, down bool) (name string,
	newest time.Time,
) {
	found := false
	for _, cp := range s.cfg.Stores().Spares() {
		r, err := reachRepository(ctx, inStore(s, cp.Name))
		var its time.Time
		if err == nil {
			its, err = copies.Newest(ctx, r)
		}
		if err == nil && its.IsZero() {
			err = fmt.Errorf("%w in %s", point.ErrNone, r.Store())
		}
		if err != nil {
			s.note("warning: copy %s cannot be used: %v", cp.Name, err)
			continue
		}
		has := locateIn(ctx, r, at, o) == nil
		if has && !found || has == found && (has || down) && its.After(newest) {
			name, newest, found = cp.Name, its, has
		}
	}
	return name, newest
}

// choosePlanStore decides where a new restore plan is kept: in the store that its data come from. Each store
// has a lock of its own, so it refuses while a restore is in progress in another one, as far as it can know.
func choosePlanStore(ctx context.Context, s *session) error {
	if len(s.cfg.Copies) == 0 {
		return nil
	}
	at, err := s.silent().point(s.String("id"), "to")
	if err != nil {
		return err
	}
	if err := fallBack(ctx, s, at); err != nil {
		return adviseOffline(s, "run", err)
	}
	unreachable := false
	for _, name := range s.cfg.Stores().OtherStores() {
		if name == copies.First && s.firstDown {
			unreachable = true
			continue
		}
		open, err := hasRestore(ctx, inStore(s, name), "")
		if unreachable = unreachable || err != nil; open {
			return fail.Refused(fmt.Errorf("a restore is in progress in store %s", name), fmt.Sprintf(
				"resume it: steward restore run --store %s; "+
					"undo it: steward restore rollback --store %[1]s; "+
					"to ignore that store, pass --store with a URL", name))
		}
	}
	if j, _, none := keptRestore(s); unreachable && none == nil {
		if here, _ := hasRestore(ctx, s.silent(), j.plan.ID); !here {
			return fail.Refused(
				fmt.Errorf("this master is in the middle of restore %s, whose store is unreachable",
					j.plan.ID),
				"on every master, finish it: steward restore run --offline; "+
					"or undo it: steward restore rollback --offline")
		}
	}
	return ctx.Err()
}

// followPlan switches to the copy that has the restore in progress. A plan is in one store only, and joining
// it never falls back, so its masters cannot end up in different stores.
func followPlan(ctx context.Context, s *session) error {
	if len(s.cfg.Stores().Spares()) == 0 {
		return nil
	}
	names := storeNames(s)
	var wg sync.WaitGroup
	for i, name := range names {
		other := inStore(s, name)
		wg.Go(func() {
			if has, _ := hasRestore(ctx, other, s.Args().First()); !has {
				names[i] = "" // the command reports a problem of the first store
			}
		})
	}
	wg.Wait()
	switch names = slices.DeleteFunc(names, func(name string) bool { return name == "" }); {
	case ctx.Err() != nil, len(names) == 0, len(names) == 1 && names[0] == copies.First:
		return ctx.Err()
	case len(names) > 1:
		return fail.Refused(
			fmt.Errorf("restores are in progress in several stores: %s", strings.Join(names, ", ")),
			"add the --store that was printed where the plan was made; "+
				"to compare: steward restore status --store "+names[1])
	}
	if err := switchStore(s, names[0]); err != nil {
		return err
	}
	s.note("WARNING: the restore was planned in COPY %s (%s), which may be older than the first store",
		names[0], s.cfg.Store)
	return nil
}

// hasRestore reports whether the store has the plan of an ID, or without one, a restore that some master has
// yet to finish.
func hasRestore(ctx context.Context, s *session, id string) (bool, error) {
	r, err := reachRepository(ctx, s)
	if err != nil {
		return false, err
	}
	plans, named := planstore.Open(r, s.stateDir(), s.note), id != ""
	if !named {
		if id, err = plans.Newest(ctx); errors.Is(err, planstore.ErrNoPlan) {
			return false, nil
		} else if err != nil {
			return false, err
		}
	}
	st, err := plans.Status(ctx, id)
	if err != nil {
		return false, err
	}
	return named || st.Kind == cluster.Kind && st.Phase != "" && !st.Finished, nil
}

// adoptAfterCopy is what a cluster needs that was restored from a copy: only that store has the record of it.
const adoptAfterCopy = "steward backup create --adopt"
