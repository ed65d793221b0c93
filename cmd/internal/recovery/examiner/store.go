package examiner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/point"
	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/health/diagnosis"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/internal/fact"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/restore/survivor"
)

// Stores says which stores may be read.
type Stores int

// The choices.
const (
	// FirstOnly is for a member that decides without a person: a copy may lack the newest members.
	FirstOnly Stores = iota
	// OrCopy lets a copy stand in, as it does for a restore.
	OrCopy
)

// StoreFacts describe the default restore point.
type StoreFacts struct {
	recovery.Store
	// Err is the Problem: why the store cannot be read.
	Err error
	// History is nil if the store was not read, or is empty.
	History *timeline.History
	// HasBackups includes those that cannot be used.
	HasBackups bool
	// Repo and Point are nil without a backup that can be used.
	Repo  *repo.Repo
	Point *point.Located
	// ClientURLs are those of the point's members.
	ClientURLs []string

	// location is the store's URL as the daemon spells it.
	location string
}

// Store reads the facts of the session's store.
func Store(ctx context.Context, s *session.Session, which Stores) StoreFacts {
	f := StoreFacts{Store: recovery.NoStore()}
	if s.Config.Store == "" {
		return f
	}
	f.Configured, f.KitStatus = true, fact.Status{Why: "nobody has listed them"}
	r, err := open(ctx, s, which)
	if err == nil {
		err = f.read(ctx, r)
	}
	if err != nil {
		advice := s.Complete(session.AdviceFor(err))
		unread := recovery.Store{Configured: true, Problem: err.Error(), Advice: advice}
		return StoreFacts{Store: unread, Err: err}
	}
	f.Recording = time.Since(f.AsOf) < cmp.Or(s.Pace.Recently, recovery.Recently)
	return f
}

// ExplainEmptiness adds the signs on a master that a store without backups has had some.
func (f *StoreFacts) ExplainEmptiness(s *session.Session) {
	if !f.Configured || f.HasBackups {
		return
	}
	known := remembered(s)
	newest := cmp.Or(append(known.Lost, known.Newest.ID)...)
	if f.Err == nil && newest != "" && strings.HasPrefix(known.Store, f.location) {
		f.Incomplete = fmt.Sprintf("stewardd remembers backup %s of %s there", newest, term.Time(newest.Time()))
		f.Advice = hint.F("mount the store, or correct its address: {steward config show}")
	}
	missing := diagnosis.UnmountedAbove(s.Machine(), store.Directory(s.Config.Store))
	if missing != nil {
		f.Incomplete = missing.Text + ", although " + missing.File + " says so"
		f.Advice = hint.F("%s, so mount it", missing.Text)
	}
}

// CompareRunning marks the sides of a survey that are breaks. A member tells its revision before it catches
// up, so another survey must lie between the reading and this one. founded is when this master's own member
// began empty.
func (f *StoreFacts) CompareRunning(ctx context.Context, access probe.Access, v *probe.View,
	m *recovery.Master, founded time.Time,
) {
	if f.History == nil {
		return
	}
	// A stray etcd was never backed up. It is a break only on its own side, which its data must show.
	isStray := func(b timeline.Break) bool { return b.Stray != "" }
	open := f.History.Open()
	hasStray := slices.ContainsFunc(open, isStray)
	m.Store.Break = len(slices.DeleteFunc(open, isStray)) > 0
	for _, a := range v.Answering() {
		member := recovery.Member{ID: recovery.ID(a.MemberID)}
		i := slices.IndexFunc(m.Sides, func(s recovery.Side) bool {
			return s.Cluster == recovery.ID(a.ClusterID) && s.Has(member)
		})
		if i < 0 || !a.Quorum || m.Sides[i].IsBreak {
			continue
		}
		c := timeline.ClusterOf(a, object.Revision(a.Revision), m.Host)
		if member.ID == m.Disk.Member {
			c.Founded = founded
		}
		_, m.Sides[i].IsBreak = f.History.Compare(c)
		if hasStray && !m.Sides[i].IsBreak {
			answer := f.History.CompareData(ctx, c.ID.String(), recorder.Comparer(ctx, access, a))
			m.Sides[i].IsBreak = answer == timeline.Different
		}
	}
}

// Redate takes the date back at which a stopped member began empty, if its data continues the backups.
func (f *StoreFacts) Redate(ctx context.Context, dir string, d *recovery.Disk) {
	compare := func(past timeline.Past) (v timeline.Verdict, err error) {
		err = dbfile.Read(Request{Dir: dir}.db(), func(db *dbfile.File) error {
			now, err := timeline.ReadSnapshot(ctx, db, past)
			v = timeline.Compare(past, now.Present)
			return err
		})
		return v, err
	}
	if f.History.IsMisdated(ctx, timeline.ClusterData{Cluster: d.Cluster, Founded: d.Founded}, compare) {
		d.Founded = time.Time{}
	}
}

// Clusters reads only what a verdict needs.
func Clusters(ctx context.Context, r *repo.Repo) (timeline.Clusters, error) {
	inv, err := timeline.InventoryOfBackups(ctx, r)
	if err != nil {
		return nil, err
	}
	history, err := inv.WholeHistory(ctx)
	return history.Clusters(), err
}

func open(ctx context.Context, s *session.Session, which Stores) (*repo.Repo, error) {
	if which == FirstOnly {
		return session.ReachRepository(ctx, s)
	}
	src, err := source.ChooseStore(ctx, s, *source.Read(point.Point{}))
	if err != nil {
		return nil, err
	}
	r, err := session.ReachRepository(ctx, s)
	if err == nil {
		err = src.ChooseHistory(ctx, r)
	}
	return src.Repo, err
}

func (f *StoreFacts) read(ctx context.Context, r *repo.Repo) error {
	inv, err := timeline.TakeInventory(ctx, r)
	if err != nil {
		return err
	}
	c := inv.Catalog
	f.location = r.Store().String()
	objects := len(c.Backups()) + len(c.Segments) + len(c.Recorded) + c.ImplausibleCount + inv.Omitted
	f.HasBackups = objects > 0 || len(r.Documents().Ignored()) > 0
	if !f.HasBackups {
		return nil
	}
	f.History, err = inv.WholeHistory(ctx)
	if err != nil {
		return err
	}
	f.Break, f.Clusters = len(f.History.Open()) > 0, f.History.Clusters()
	inv.Unattended = true // a break is a fact here, and no question
	at, err := point.Locate(ctx, inv.Repo, point.Point{}, point.Options{})
	if err != nil {
		_, unlisted := inv.Default(ctx)
		if !errors.Is(unlisted, timeline.ErrNoBackup) {
			return err
		}
		f.Incomplete = err.Error()
		return nil
	}
	f.Repo, f.Point = inv.Repo, at
	f.describe(ctx, at)
	return nil
}

func (f *StoreFacts) describe(ctx context.Context, at *point.Located) {
	f.State, f.Revision = fact.Read, int64(at.Revision)
	f.AsOf = at.AsOf
	f.Cluster = recovery.ID(uint64(at.Timeline.Cluster))
	f.Timeline = at.Timeline.String()
	noted := len(at.Notes)
	at.ReadMembers(ctx)
	if len(at.Notes) > noted {
		f.Incomplete = at.Notes[noted]
	}
	for _, m := range at.Members() {
		f.Members = append(f.Members, recovery.Member{Name: m.Name, PeerURL: cmp.Or(m.PeerURLs...)})
		f.ClientURLs = append(f.ClientURLs, m.ClientURLs...)
	}
}

// Recorded returns the highest revision that the point's timeline is known to have had in the store.
func (f *StoreFacts) Recorded(ctx context.Context) (int64, error) {
	inv, err := timeline.TakeInventory(ctx, f.Repo)
	if err != nil {
		return 0, err
	}
	t := f.Point.Timeline
	mark, _, err := f.Repo.Marks().Recorded(ctx, t)
	if store.KindOf(err) == store.Denied { // a released policy may hide marks
		err = nil
	}
	highest := mark.Through
	for _, s := range inv.Catalog.SegmentsOf(t) {
		if s.Last > max(highest, f.Point.Revision) && f.Repo.Trust().Decides(f.Repo.JudgeSegment(s)) {
			highest = s.Last
		}
	}
	return int64(highest), err
}

// Standing returns how a survivor stands to the store, by the comparison that `restore survivor` has made.
func Standing(h *survivor.History) probe.DiskStanding {
	return probe.DiskAgainstStore(int64(h.Survived), int64(h.Stored), contents[h.Relation])
}

var contents = map[survivor.Relation]probe.ContentComparison{
	survivor.Unproven: probe.ContentNotCompared,
	survivor.Same:     probe.ContentSame,
	survivor.Forked:   probe.ContentForked,
}
