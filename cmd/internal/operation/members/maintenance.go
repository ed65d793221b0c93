package members

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"etcd-steward/backup/planstore"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/membership"
	"etcd-steward/membership/change"
	"etcd-steward/membership/maintain"
)

// A Maintenance is an operation on a running cluster.
type Maintenance struct {
	*session.Session
	Etcd  *maintain.Cluster
	View  *probe.View
	force string // the reason for overriding soft preconditions
}

// NewMaintenance surveys the cluster.
func NewMaintenance(ctx context.Context, s *session.Session, force string) (*Maintenance, error) {
	access, err := s.Access()
	if err != nil {
		return nil, err
	}
	site := &change.Site{Access: access}
	etcd := &maintain.Cluster{
		Access: access, Say: func(line string) { s.Note("%s", line) },
		Space: func() maintain.FreeSpace { return freeSpace(s.Machine()) },
		MoveLeader: func(ctx context.Context, from uint64) error {
			return site.MoveLeaderFrom(ctx, membership.ID(from), s.Note)
		},
	}
	v, err := etcd.Look(ctx)
	if err != nil {
		return nil, err
	}
	if _, err := v.OneCluster(); err != nil {
		return nil, err
	}
	noteUnchecked(s, v)
	return &Maintenance{s, etcd, v, force}, nil
}

// noteUnchecked names the members whose size or quota is unknown, since the command decides without them.
func noteUnchecked(s *session.Session, v *probe.View) {
	var unseen, withoutQuota []string
	agreed, standings := v.Agreed(), v.Standings()
	for _, m := range agreed.Members {
		switch a := v.ByID(m.ID); {
		case standings[m.ID].IsHidden():
			unseen = append(unseen, agreed.NameOf(m.ID))
		case a != nil && a.Quota == 0 && a.Metrics == nil:
			withoutQuota = append(withoutQuota, agreed.NameOf(m.ID))
		}
	}
	if len(unseen) > 0 {
		s.Caution("not checked: %s (no answer from here)", strings.Join(unseen, ", "))
	}
	if len(withoutQuota) > 0 {
		s.Caution("not checked: the quota of %s (no metrics)", strings.Join(withoutQuota, ", "))
	}
}

// freeSpace returns the free disk space of the members whose data directories are on this machine and
// readable. The data tells which member it belongs to: names can be reused.
func freeSpace(m *host.Machine) maintain.FreeSpace {
	free := maintain.FreeSpace{}
	for i := range m.Etcds {
		e := &m.Etcds[i]
		who, err := m.Whose(e)
		if err != nil {
			continue
		}
		dir, err := e.DataDir()
		if err != nil {
			continue
		}
		if n, err := disk.FreeSpace(m.Path(filepath.Join(dir, "member", "snap"))); err == nil {
			free[who.Member] = n
		}
	}
	return free
}

// RequirePassed refuses a change if a gate forbids it, and reports overridden ones. If the members are in
// disorder, the hint is how to fix that.
func (u *Maintenance) RequirePassed(gates []membership.Gate) error {
	forced, err := membership.PassGates(gates, u.force, nil)
	for _, line := range forced {
		u.Warn("%s", line)
	}
	if err == nil {
		return nil
	}
	place := session.RestorePlace(u.Session, u.Machine())
	if next := membership.Advise(u.View, place, 0).Next(); !next.IsZero() {
		return fail.Hint(err, next.Here())
	}
	return err
}

// RecordedThrough returns the revision up to which the change log is complete, so that a compaction makes no
// gap in it; 0 if there is none. With --force, an unreachable store is ignored, but not its answer: the
// reason may be for another gate.
func (u *Maintenance) RecordedThrough(ctx context.Context) (int64, error) {
	if u.Config.Store == "" {
		return 0, nil
	}
	r, err := u.Repository(ctx)
	if err == nil {
		mark, ok, e := r.Marks().LatestRecorded(ctx)
		if e == nil && ok && uint64(mark.Timeline.Cluster) == u.View.Agreed().ClusterID && mark.Ended == "" {
			return int64(mark.Through), nil
		}
		err = e
	}
	switch {
	case err == nil:
		return 0, nil
	case u.force != "":
		u.Warn("cannot determine how far changes are recorded: %v", err)
		return 0, nil
	}
	return 0, fail.Hint(fmt.Errorf("determine how far changes are recorded: %w", err),
		`compacting further would make a gap in the change log; --force "REASON" accepts that`)
}

const exclusiveTimeout = 15 * time.Second // of a store that does not answer

// Exclusively runs f while no other operator defragments: two at once could stop two members at the same
// moment. The lock is in the store. If the store is unusable, f runs without it, since a full etcd cannot
// wait.
func (u *Maintenance) Exclusively(ctx context.Context, f func() error) error {
	if u.Config.Store == "" {
		return f()
	}
	locked, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timeout := time.AfterFunc(exclusiveTimeout,
		func() { cancel(fmt.Errorf("no answer within %v", exclusiveTimeout)) })
	r, err := u.Repository(locked)
	if err == nil {
		var release func()
		if _, release, err = planstore.HoldMaintenance(locked, r.Store(), session.Hostname()); err == nil {
			timeout.Stop()
			defer release()
			return f()
		}
	}
	if held := new(plan.HeldError); errors.As(err, &held) {
		return fail.Refused(fmt.Errorf("another defragmentation of this cluster is running: %w", held),
			"wait until it has ended, then repeat the command")
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	u.Warn("the store cannot be used to lock out a second operator: %v", err)
	return f()
}

// PrintSizes lists the databases and their quotas.
func PrintSizes(p *term.Page, sizes []maintain.Size) {
	t := term.NewTable("member", ">size", ">in use", ">quota", ">of it")
	for _, s := range sizes {
		quota, share := "", ""
		if s.Quota > 0 {
			quota, share = term.Bytes(s.Quota), fmt.Sprintf("%.0f %%", 100*float64(s.Size)/float64(s.Quota))
		}
		t.Row(s.Name, term.Bytes(s.Size), term.Bytes(s.InUse), quota, share)
	}
	p.Table(t)
}

// WithHint adds a hint to an error that has none.
func WithHint(err error, advice hint.Text) error {
	return fail.Hint(err, session.AdviceFor(err).Or(advice))
}
