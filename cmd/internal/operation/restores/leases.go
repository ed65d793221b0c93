package restores

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"etcd-steward/backup/point"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
	"etcd-steward/restore/datadir"
	"etcd-steward/restore/keys"
)

// A LeaseChoice decides which leases end with a restore. A lock that comes back belongs to its old holder.
// The zero value asks.
type LeaseChoice struct {
	// changed is set if the flag asks for those that have changed their holder or ended.
	changed bool
	// joining is set for one of several members whose cluster ID does not depend on this choice. If each
	// chose for itself, they would form one cluster with different data.
	joining bool

	// postponed is set while the comparison waits for the database that the restore rebuilds. rebuilt is set
	// once that database was read.
	postponed *keys.LaterHistory
	rebuilt   *keys.Leased

	decided bool
	ended   datadir.Leases
	// warning is about the leases that end, or about those that perhaps should.
	warning string
}

// Parse takes the value of --end-leases.
func (c *LeaseChoice) Parse(text string) error {
	c.changed, c.decided = text == "changed", text != "" && text != "changed"
	if !c.decided || text == "none" {
		return nil
	}
	err := c.ended.UnmarshalText([]byte(text))
	if err != nil {
		return fmt.Errorf("--end-leases: want one of none, changed and all, or IDs: %w", err)
	}
	c.warning = "all leases end, and their keys are deleted"
	if !c.ended.All {
		c.warning = leasesEnd(len(c.ended.IDs))
	}
	return nil
}

func leasesEnd(n int) string {
	return term.Counted(n, "lease ends, and its keys are deleted", "leases end, and their keys are deleted")
}

// decide names the leases that have changed since a restore point, and asks. Unless a person says so, none
// ends. rebuilds says that the database will be there in time for a warning. A comparison that leads to no
// question then waits for that database, and so reads neither the snapshot nor the change log again.
func (c *LeaseChoice) decide(ctx context.Context, s *session.Session, later *keys.LaterHistory, rebuilds bool,
) error {
	c.decided = true
	if c.changed && c.joining {
		return fail.New(fail.Usage, errors.New("with --initial-cluster-token, all members need the same --end-leases"),
			"pass the IDs that a dry run without the flag prints, or leave the token out")
	}
	if rebuilds && !c.changed && !mayAsk(s) {
		c.postponed = later
		return nil
	}
	l, err := c.compare(ctx, s, later)
	if rebuilds && errors.Is(err, keys.ErrNeedsDatabase) {
		c.postponed = later
		return ctx.Err()
	}
	return c.report(ctx, s, later.At, l, err)
}

func mayAsk(s *session.Session) bool { return s.Interactive() && !s.Flags.Yes && !s.Flags.DryRun }

// inspect reads the leased keys for a postponed comparison. The first database is that of the main etcd.
func (c *LeaseChoice) inspect(ctx context.Context, db string) {
	if c.postponed != nil && c.rebuilt == nil {
		c.rebuilt = keys.LeasedIn(ctx, db, c.postponed.At.Revision)
	}
}

// finish makes a postponed comparison, and returns its warning. It is too late to end a lease.
func (c *LeaseChoice) finish(ctx context.Context, s *session.Session) (warning string, _ error) {
	later := c.postponed
	if later == nil || c.rebuilt == nil { // the restore has failed before it had a database
		return "", nil
	}
	c.postponed = nil
	l, err := c.compare(ctx, s, later)
	err = c.report(ctx, s, later.At, l, err)
	return c.warning, err
}

// report names the leases that a comparison has found to be stale, and offers to end them.
func (c *LeaseChoice) report(ctx context.Context, s *session.Session, at *point.Located, l keys.Leases,
	err error,
) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err == nil {
		err = doubtOf(l)
	}
	stale := staleLeases(l)
	switch {
	case err != nil && c.changed:
		return fail.Refused(fmt.Errorf("cannot tell which leases have changed: %w", err),
			"end every lease with --end-leases all, or leave the flag out")
	case err != nil && len(stale) > 0:
		s.Warn("more locks may have changed their holder: %v", err)
	case errors.Is(err, keys.ErrNeedsDatabase):
		c.warning = fmt.Sprintf("not checked whether locks have changed their holder: %.200v; to search them anyway and end their leases, add --end-leases changed", err)
	case err != nil:
		c.warning = fmt.Sprintf("not checked whether locks have changed their holder: %.200v; %s", err, c.advice("all"))
	case len(stale) == 0 && c.changed:
		s.Note("no lease ends: none has changed, as far as %s shows", laterState(l, at))
	}
	if len(stale) == 0 {
		return nil
	}
	noteLeases(s, l, stale, laterState(l, at))
	return c.offer(ctx, s, stale)
}

// staleLeases returns the leases that have lost a key, sorted.
func staleLeases(l keys.Leases) (stale []int64) {
	for _, k := range l.Keys {
		if k.Fate != keys.LeaseKept {
			stale = append(stale, k.Lease)
		}
	}
	slices.Sort(stale)
	return slices.Compact(stale)
}

func (c *LeaseChoice) compare(ctx context.Context, s *session.Session, later *keys.LaterHistory,
) (keys.Leases, error) {
	o := keys.LeaseOptions{
		Rebuilt: c.rebuilt, Patience: LossPatience, Thorough: c.changed,
		Kubernetes: len(s.Machine().Part("kube-apiserver")) > 0,
	}
	o.Live, _ = s.Access() // a restore needs no running cluster
	return keys.CompareLeases(ctx, later, o)
}

// doubtOf returns why a comparison may have missed changes that could be known.
func doubtOf(l keys.Leases) error {
	switch {
	case len(l.Keys) == 0 || l.Live:
		return nil
	case l.Denied:
		return errors.New("the running cluster refuses steward's user or password")
	case l.Stored == nil:
		return errors.New("nothing shows what has happened after this file")
	}
	return nil
}

func laterState(l keys.Leases, at *point.Located) string {
	if l.Stored != nil {
		at = l.Stored
	}
	if l.Live {
		return "the running cluster"
	}
	if at.AsOf.IsZero() {
		return fmt.Sprint("revision ", at.Revision)
	}
	return fmt.Sprintf("the store (up to %s)", term.Time(at.AsOf))
}

func (c *LeaseChoice) advice(leases string) string {
	if c.joining {
		return "to end leases before a client sees them, restore EVERY member with --end-leases " + leases
	}
	return "to end leases before a client sees them, add --end-leases " + leases
}

func (c *LeaseChoice) offer(ctx context.Context, s *session.Session, stale []int64) (err error) {
	end, flag := c.changed, "changed"
	switch many := len(stale) > datadir.MaxLeases; {
	case many && end:
		return fail.Refused(fmt.Errorf("more than %d leases have changed", datadir.MaxLeases),
			"end every lease with --end-leases all, or leave the flag out")
	case many:
		flag = "all"
	case c.joining:
		flag = datadir.Leases{IDs: stale}.String()
	case !end && c.rebuilt == nil && mayAsk(s):
		end, err = session.Typed(ctx, s, func() (bool, error) {
			return term.Confirm(s.Stdin, s.Stderr, "End these leases, and delete these keys, before a client sees them?")
		})
	}
	c.warning = term.Counted(len(stale), "lease returns although it has", "leases return although they have") +
		" lost a key since; " + c.advice(flag)
	if end {
		c.ended.IDs, c.warning = stale, leasesEnd(len(stale))
	}
	return err
}

// noteLeases lists all keys of the stale leases, which are sorted.
func noteLeases(s *session.Session, l keys.Leases, stale []int64, later string) {
	staleKeys := slices.DeleteFunc(slices.Clone(l.Keys), func(k keys.LeasedKey) bool {
		_, isStale := slices.BinarySearch(stale, k.Lease)
		return !isStale
	})
	shown := staleKeys
	if !s.Page().Wide {
		shown = staleKeys[:min(len(staleKeys), lossRows)]
	}
	s.Bars.Erase()
	s.Alert("the restore point has keys whose lease has lost them since.")
	s.Note("As %s shows:", later)
	fates := map[keys.LeaseFate]string{
		keys.LeaseTaken: "has another holder now", keys.LeaseGone: "is gone now", keys.LeaseKept: "shares the lease",
	}
	for _, k := range shown {
		s.Note("  lease %016x: %.200s %s", k.Lease, strconv.Quote(k.Key), fates[k.Fate])
	}
	if len(shown) < len(staleKeys) {
		s.Note("  and %d more; -o wide lists all", len(staleKeys)-len(shown))
	}
	s.Note("An exact restore gives such a lock back to its old holder, which may be a")
	s.Note("former primary database. In any case, start the newest holder first.")
}
