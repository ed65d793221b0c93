package restores

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/keys"
	"etcd-steward/restore/kube/diff"
	"etcd-steward/restore/planner"
)

const (
	// lossRows is how many rows of counts are listed, and how many objects.
	lossRows = 12
	// LossPatience bounds the comparison of objects: somebody is waiting to restore a cluster.
	LossPatience = 20 * time.Second
	// countPatience bounds the reading of the changes after a restore point, if a plan counts them. If they
	// only show whether there are locks, glance does.
	countPatience = time.Minute
	glance        = 3 * time.Second
)

// A Loss is what a restore undoes.
type Loss struct {
	keys.Loss
	// hasSuccessor reports that the cluster has left the point's timeline. The counts end where it did.
	hasSuccessor bool
	// unlisted is why the changes are known only in part.
	unlisted error
}

// FindLoss never fails: problems become notes.
func FindLoss(ctx context.Context, s *session.Session, at *point.Located, o backup.ViewOptions,
	without string, patience time.Duration,
) *Loss {
	l := countLoss(ctx, laterFor(s, at, o, without), keys.LossOptions{Patience: patience})
	l.noteUnlisted(ctx, s)
	return l
}

// laterFor prepares the reading of what a plan discards.
func laterFor(s *session.Session, at *point.Located, o backup.ViewOptions, without string,
) *keys.LaterHistory {
	return &keys.LaterHistory{
		Repo: &keys.Repo{View: o}, At: at, Without: segments(without), Scratch: s.SpoolDir,
		Patience: countPatience,
	}
}

func countLoss(ctx context.Context, later *keys.LaterHistory, o keys.LossOptions) *Loss {
	o.Examples = lossRows
	l, err := keys.FindLoss(ctx, later, o)
	return &Loss{Loss: *l, hasSuccessor: later.At.Current != object.Timeline{}, unlisted: err}
}

// noteUnlisted completes the command that lists the loss, and offers it if the loss is known only in part.
func (l *Loss) noteUnlisted(ctx context.Context, s *session.Session) {
	l.Command = hint.F("{%s %s}", l.Command, s.CommonArgs())
	if l.unlisted != nil && ctx.Err() == nil {
		s.Note("cannot list the changes that will be lost: %v; try: %s", l.unlisted, l.Command)
	}
}

// Print shows nothing if nothing is lost.
func (l *Loss) Print(page *term.Page) {
	objects := l.Summary != nil && l.Summary.Total.Sum() > 0
	if !objects && len(l.Keys) == 0 {
		if l.unlisted != nil {
			page.Line("")
			page.Line("Lost: %s", l.summary())
		}
		return
	}
	page.Line("")
	page.Line("Changes since the restore point that will be lost:")
	if objects {
		l.printObjects(page)
	}
	if len(l.Keys) > 0 {
		if l.Summary != nil {
			page.Line("Keys outside of Kubernetes, which `steward keys diff` lists:")
		}
		t := term.NewTable("type", ">created", ">deleted", ">changed")
		for _, u := range l.Keys[:min(lossRows, len(l.Keys))] {
			t.Row(u.Type, u.Vanish, u.Return, u.Change)
		}
		page.Table(t)
		printRest(page, len(l.Keys), "group")
	}
	if l.hasSuccessor {
		page.Line("Every write since the last restore or break is lost too, and not counted here.")
	} else {
		page.Line("Writes that have not reached the store are lost too, and not counted here.")
	}
	page.Line("In full: %s", l.Command)
}

// summary counts the loss in one sentence; "" if none is known.
func (l *Loss) summary() string {
	var parts []string
	count := func(noun string, created, deleted, changed int) {
		if created+deleted+changed > 0 {
			parts = append(parts, fmt.Sprintf("%s created, %d deleted, %d changed",
				term.Counted(created, noun, noun+"s"), deleted, changed))
		}
	}
	if l.Summary != nil {
		n := l.Summary.Total
		count("object", n.Added, n.Removed, n.Sum()-n.Added-n.Removed)
	}
	var keys backup.Undone
	for _, u := range l.Keys {
		keys.Vanish += u.Vanish
		keys.Return += u.Return
		keys.Change += u.Change
	}
	count("key", keys.Vanish, keys.Return, keys.Change)
	switch {
	case parts == nil && l.Revisions > 0:
		return planner.LaterWrites(l.Revisions)
	case parts == nil:
		return ""
	}
	if l.hasSuccessor {
		return "every write since the last restore or break, and before that: " + strings.Join(parts, "; ")
	}
	// The counts are the store's, and etcd can be ahead of it.
	return "all changes since, at least " + strings.Join(parts, "; ")
}

func (l *Loss) printObjects(page *term.Page) {
	groups := slices.SortedStableFunc(slices.Values(l.Summary.Groups),
		func(a, b *diff.Group) int { return b.Sum() - a.Sum() })
	page.Table(diff.Table(groups[:min(lossRows, len(groups))]))
	printRest(page, len(groups), "row")
	page.Line("")
	for _, o := range l.Examples {
		page.Line("%s", o.Title())
	}
	printRest(page, l.Summary.Total.Sum(), "object")
}

func printRest(page *term.Page, all int, noun string) {
	if all > lossRows {
		page.Line("and %s", term.Counted(all-lossRows, "more "+noun, "more "+noun+"s"))
	}
}

// segments returns the keys in the Without of a point.
func segments(without string) []string {
	return strings.FieldsFunc(without, func(r rune) bool { return r == ',' })
}
