package restorecmd

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/backup/revision"
	"etcd-steward/cmd/internal/restore/terminating"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube/deleted"
	"etcd-steward/restore/kube/keyring"
)

const (
	// deletionPatience bounds the search for earlier points: somebody is waiting to restore a cluster.
	deletionPatience = 10 * time.Second
	// deletionRows is how many deletions get a warning of their own.
	deletionRows = 3
)

// A deletionCheck warns, once each, of the deletions that are under way at a restore point.
type deletionCheck struct {
	view   backup.ViewOptions // without a Repo for a file
	at     point.Point
	finder *terminating.Finder // nil until something was read
	err    error
	// isPreview is set while finder has read only the change log.
	isPreview bool
	warned    map[string]bool
}

func (c *deletionCheck) newFinder(ctx context.Context) *terminating.Finder {
	return &terminating.Finder{Keys: keyring.New(ctx, keyring.Options{
		Root: "/", Repo: c.view.Repo, Identities: c.view.Identities, Note: func(string, ...any) {},
	})}
}

// inspect is a restore.Inspector.
func (c *deletionCheck) inspect(ctx context.Context, db string, first revision.Revision) {
	f := c.newFinder(ctx)
	if err := f.ReadFile(ctx, db, first); err != nil || c.finder == nil || c.isPreview || f.HasObjects() {
		c.finder, c.err, c.isPreview = f, err, false // an etcd for events must not hide the main one
	}
}

// preview is for the time before there is a database. The restore needs the same segments, so reading them
// has no deadline.
func (c *deletionCheck) preview(ctx context.Context, s *command.Session, at *point.Located) {
	if c.finder != nil {
		return
	}
	view := c.view
	view.Progress = s.Bars.Update
	c.finder, c.isPreview = c.newFinder(ctx), true
	c.err = c.finder.ReadLog(ctx, at, view)
	s.Bars.Erase()
}

// isNews reports whether a subject comes up for the first time.
func (c *deletionCheck) isNews(subject string) bool {
	if c.warned == nil {
		c.warned = map[string]bool{}
	}
	known := c.warned[subject]
	c.warned[subject] = true
	return !known
}

func (c *deletionCheck) warn(ctx context.Context, s *command.Session) {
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
	for _, w := range c.finder.VolumeWarnings() {
		if c.isNews(w) {
			s.Alert("after the restore, %s", w)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, deletionPatience)
	defer cancel()
	all := slices.DeleteFunc(c.finder.Found(), func(d terminating.Deletion) bool { return !c.isNews(d.Key) })
	var others []string
	for i, d := range all {
		if i >= deletionRows-1 && i < len(all)-1 { // the point before the oldest is before all
			others = append(others, term.Clean(d.Name))
			continue
		}
		s.Alert("%s is being deleted at this point, since %s.", d.Ref, term.Time(d.Began))
		if deleted.IsContainer(d.Ref) {
			s.Note("  Kubernetes will finish that, and delete all its objects.")
		}
		c.offerEarlier(ctx, s, d)
	}
	if others != nil {
		s.Alert("%d more in between: %.300s", len(others), strings.Join(others, ", "))
	}
}

func (c *deletionCheck) offerEarlier(ctx context.Context, s *command.Session, d terminating.Deletion) {
	if c.view.Repo == nil {
		s.Note("  To keep them, restore a file from before that time.")
		if d.Before > 0 {
			s.Note("  This file still has them for `steward kube apply`: --to-revision %d", d.Before)
		}
	} else if l := c.finder.LocateBefore(ctx, d, c.at, c.view); l != nil {
		s.Note("  Before the deletion: --timeline %s --to-revision %d", l.Timeline, l.Revision)
	} else {
		s.Note("  No restore point before the deletion was found.")
	}
}
