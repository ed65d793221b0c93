package restores

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/history"
)

const (
	// deletionPatience bounds the search for earlier points: somebody is waiting to restore a cluster.
	deletionPatience = 10 * time.Second
	// deletionRows is how many deletions get a warning of their own.
	deletionRows = 3
	// stuckAfter is how long a deletion has hung when it is no accident that somebody has just halted.
	stuckAfter = 24 * time.Hour
)

// A DeletionCheck warns, once each, of the deletions that are under way at a restore point. Those that
// destroy the data of volumes need consent, since no further restore brings that back.
type DeletionCheck struct {
	View backup.ViewOptions // without a Repo for a file
	At   point.Point
	// lastRan is when the cluster was last in this state, if the point is its newest; else zero.
	lastRan time.Time
	finder  *history.TerminatingFinder // nil until something was read
	err     error
	// isPreview is set while finder has read only the change log.
	isPreview bool
	warned    map[string]bool
}

func (c *DeletionCheck) newFinder(ctx context.Context) *history.TerminatingFinder {
	return &history.TerminatingFinder{Keys: kube.NewKeyring(ctx, kube.KeyringOptions{
		Root: "/", Repo: c.View.Repo, Identities: c.View.Identities, Note: func(string, ...any) {},
	})}
}

// locate says which point of a repository is checked.
func (c *DeletionCheck) locate(view backup.ViewOptions, at *point.Located) {
	c.View, c.At.Timeline = view, at.Timeline
	if c.lastRan.IsZero() && at.Revision == at.Top && at.Current == (object.Timeline{}) {
		c.lastRan = at.AsOf
	}
}

// Inspect is a restore.Inspector. The end of a standby's database will do only for a newest point without
// deletions.
func (c *DeletionCheck) Inspect(ctx context.Context, db string, first revision.Revision) {
	f := c.newFinder(ctx)
	err := f.ReadFile(ctx, db, first)
	if first > 0 && (len(f.Losses()) > 0 || f.SawKubernetes && c.lastRan.IsZero()) {
		f = c.newFinder(ctx)
		err = f.ReadFile(ctx, db, 0)
	}
	if err != nil || c.finder == nil || c.isPreview || f.HasObjects() {
		c.finder, c.err, c.isPreview = f, err, false // an etcd for events must not hide the main one
	}
}

// preview is for the time before there is a database. The restore needs the same segments, so reading them
// has no deadline.
func (c *DeletionCheck) preview(ctx context.Context, s *session.Session, at *point.Located) {
	if c.finder != nil {
		return
	}
	view := c.View
	view.Progress = s.Bars.Update
	c.finder, c.isPreview = c.newFinder(ctx), true
	c.err = c.finder.ReadLog(ctx, at, view)
	s.Bars.Erase()
}

// isNews reports whether a subject comes up for the first time.
func (c *DeletionCheck) isNews(subject string) bool {
	if c.warned == nil {
		c.warned = map[string]bool{}
	}
	known := c.warned[subject]
	c.warned[subject] = true
	return !known
}

// Warn names the deletions that it has not named before.
func (c *DeletionCheck) Warn(ctx context.Context, s *session.Session) {
	if c.finder == nil || ctx.Err() != nil {
		return
	}
	if err := cmp.Or(c.err, c.finder.Encrypted); err != nil && c.isNews("") {
		s.Caution("not checked whether a namespace, CRD or claim is being deleted at this point: %v", err)
	}
	if c.err != nil {
		return
	}
	if c.isPreview && (c.finder.SawKubernetes || len(s.Machine().Part("kube-apiserver")) > 0) {
		s.Note("not checked yet whether a deletion began before the snapshot; the restore will say")
	}
	for _, l := range c.finder.Losses() {
		if l.Volume != "" {
			s.Alert("after the restore, %s", l)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, deletionPatience)
	defer cancel()
	all := slices.DeleteFunc(c.finder.Found(), func(d history.OngoingDeletion) bool {
		return !c.isNews(d.Key)
	})
	var others []string
	for i, d := range all {
		if i >= deletionRows-1 && i < len(all)-1 { // the point before the oldest is before all
			others = append(others, term.Clean(d.Name))
			continue
		}
		s.Alert("%s is being deleted at this point, since %s.", d.Ref, term.Time(d.Began))
		if history.IsContainer(d.Ref) {
			s.Note("  Kubernetes will finish that, and delete all its objects.")
		}
		c.offerEarlier(ctx, s, d)
	}
	if others != nil {
		s.Alert("%d more in between: %.300s", len(others), strings.Join(others, ", "))
	}
}

// An earlierChosen ends a restore whose point a person has exchanged for the one before a deletion.
type earlierChosen struct{ session.Answer }

func (e earlierChosen) Error() string { return e.Label }

// chooseEarlier reports whether err asks to begin again, and then sets the point for that.
func chooseEarlier(err error, at *point.Point) bool {
	earlier, isChosen := errors.AsType[earlierChosen](err)
	if isChosen {
		*at = earlier.Instead(*at)
	}
	return isChosen
}

// consent warns, and is the gate of every restore that puts its point into service. What could not be read
// stops none, and neither does a deletion with which the cluster has lived to its end.
func (c *DeletionCheck) consent(ctx context.Context, s *session.Session) error {
	if c.Warn(ctx, s); c.finder == nil || c.err != nil || s.Flags.Deletions || ctx.Err() != nil {
		return ctx.Err()
	}
	// etcd may have run on after somebody stopped the control plane to save a volume.
	lived := cmp.Or(c.finder.ControllersRan(), c.lastRan)
	losses := slices.DeleteFunc(c.finder.Losses(), func(l history.VolumeLoss) bool {
		return !c.lastRan.IsZero() && lived.Sub(l.Began) > stuckAfter
	})
	if len(losses) == 0 {
		return nil
	}
	if s.Flags.DryRun {
		s.Note("without a terminal or with --yes, a loss of volumes needs %s", session.AcceptDeletionsFlag)
		return nil
	}
	answers := []session.Answer{{Label: "let Kubernetes delete the data", AcceptsDeletions: true}}
	if c.View.Repo != nil {
		bounded, cancel := context.WithTimeout(ctx, deletionPatience)
		defer cancel()
		if l := c.finder.LocateBefore(bounded, losses[0].OngoingDeletion, c.At, c.View); l != nil {
			label := fmt.Sprintf("before the deletion, at revision %d", l.Revision)
			answers = slices.Insert(answers, 0, session.AnswerAt(label, l))
		}
	}
	cause := "at this restore point, " + losses[0].String()
	if len(losses) > 1 {
		cause += fmt.Sprintf(" (and %d more)", len(losses)-1)
	}
	a, err := s.Choose(ctx, cause, answers...)
	if err == nil && !a.AcceptsDeletions {
		return earlierChosen{a}
	}
	return err
}

func (c *DeletionCheck) offerEarlier(ctx context.Context, s *session.Session, d history.OngoingDeletion) {
	if c.View.Repo == nil {
		s.Note("  To keep them, restore a file from before that time.")
		if d.Before > 0 {
			s.Note("  This file still has them for `steward kube apply`: --to-revision %d", d.Before)
		}
	} else if l := c.finder.LocateBefore(ctx, d, c.At, c.View); l != nil {
		s.Note("  Before the deletion: --timeline %s --to-revision %d", l.Timeline, l.Revision)
	} else {
		s.Note("  No restore point before the deletion was found.")
	}
}
