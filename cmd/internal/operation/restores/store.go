package restores

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"etcd-steward/backup/copies"
	"etcd-steward/backup/planstore"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/planner"
)

// choosePlanStore decides where a new restore plan is kept: in the store that its data come from. Each store
// has a lock of its own, so it refuses while a restore is in progress in another one, as far as it can know.
func (o *planning) choosePlanStore(ctx context.Context, s *session.Session) (err error) {
	o.source, err = source.ChooseStore(ctx, s,
		source.Request{Use: source.Restoring, Point: o.At, IsNamed: o.IsNamed})
	if err != nil {
		return adviseOffline(s, "", forward, err)
	}
	unreachable := false
	for _, name := range s.Config.Stores().OtherStores() {
		if name == copies.First && o.source.FirstDown {
			unreachable = true
			continue
		}
		open, err := hasRestore(ctx, session.InStore(s, name), "")
		if unreachable = unreachable || err != nil; open {
			return fail.Refused(fmt.Errorf("a restore is in progress in store %s", name), hint.F(
				"resume it: {steward restore run --store %s}; undo it: {steward restore rollback --store %[1]s}; to ignore that store, pass --store with a URL",
				name))
		}
	}
	if j, _, none := NodeOf(s).Kept(""); unreachable && none == nil {
		if here, _ := hasRestore(ctx, s.Silent(), j.Plan.ID); !here {
			return fail.Refused(
				fmt.Errorf("this master is in the middle of restore %s, whose store is unreachable",
					j.Plan.ID),
				hint.F("on every master, finish it: {steward restore run --offline}; or undo it: {steward restore rollback --offline}").Elsewhere())
		}
	}
	return ctx.Err()
}

// FollowPlan switches to the copy that has the restore in progress. A plan is in one store only, and joining
// it never falls back, so its masters cannot end up in different stores. Without a store, it is local.
func FollowPlan(ctx context.Context, s *session.Session, id string) error {
	if dir := planner.LastLocalStore(s.StateDir()); dir != "" && s.Config.Store == "" {
		s.Config.Store = planner.StoreURL(dir)
		nameLocal(s)
		return nil
	}
	if len(s.Config.Stores().Spares()) == 0 {
		return nil
	}
	names := session.StoreNames(s)
	var wg sync.WaitGroup
	for i, name := range names {
		other := session.InStore(s, name)
		wg.Go(func() {
			if has, _ := hasRestore(ctx, other, id); !has {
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
			hint.F("add the --store that was printed where the plan was made; to compare: {steward restore status --store %s}",
				names[1]))
	}
	if err := session.SwitchStore(s, names[0]); err != nil {
		return err
	}
	s.Alert("the restore was planned in COPY %s (%s), which may be older than the first store",
		names[0], s.Config.Store)
	return nil
}

// hasRestore reports whether the store has the plan of an ID, or without one, a restore that some master has
// yet to finish.
func hasRestore(ctx context.Context, s *session.Session, id string) (bool, error) {
	r, err := session.ReachRepository(ctx, s)
	if err != nil {
		return false, err
	}
	stored := planstore.Open(r, s.StateDir(), s.Note)
	if id != "" {
		_, err := stored.Status(ctx, id)
		return err == nil, err
	}
	current, err := stored.Current(ctx)
	return current.Open && current.Status.Kind == cluster.Kind, err
}

// adoptAfterCopy is what a cluster needs that was restored from a copy: only that store has the record of it.
// It is for the first store, and so must not get the --store of this run.
var adoptAfterCopy = hint.F("{steward backup create --adopt}").Elsewhere()
