package keys

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/backup/revision"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/diff"
)

// LaterHistory is what was recorded after a restore point. The checks of that point share one reading of it.
// The restore itself does not need that reading, so it is bounded.
type LaterHistory struct {
	Repo *Repo
	At   *point.Located
	// Without are the keys of segments to ignore.
	Without []string
	// Scratch returns the directory for snapshots. It is called only if one is fetched.
	Scratch func() (string, error)
	// Patience bounds the reading.
	Patience time.Duration

	end     *point.Located
	changes *laterChanges
}

// laterChanges are the result of the reading, as far as it got.
type laterChanges struct {
	undone []backup.Undone
	span   *point.Span
	// hasObjects reports that objects of Kubernetes have changed. byKubernetes also counts its other keys.
	hasObjects, byKubernetes bool
	// byOthers reports a write of a client that is neither Kubernetes nor steward.
	byOthers bool
	err      error
}

// newest returns the newest point of the timeline; l.At if there is no later one.
func (l *LaterHistory) newest(ctx context.Context) *point.Located {
	if l.end == nil {
		l.end = l.Repo.laterOf(ctx, l.At, point.Point{Timeline: l.At.Timeline, Without: strings.Join(l.Without, ",")})
	}
	return l.end
}

// lastRevision returns the newest revision of the timeline. The Top of a point that was named by its backup
// does not reach later backups.
func (l *LaterHistory) lastRevision(ctx context.Context) revision.Revision {
	return max(l.At.Top, l.newest(ctx).Revision)
}

// readChanges reads the changes once.
func (l *LaterHistory) readChanges(ctx context.Context) *laterChanges {
	if l.changes != nil {
		return l.changes
	}
	l.changes = &laterChanges{}
	if last := l.lastRevision(ctx); last > l.At.Revision && l.Repo.file == nil {
		ctx, cancel := withPatience(ctx, l.Patience)
		defer cancel()
		if err := l.countChanges(ctx, last); err != nil {
			l.changes.err = cmp.Or(context.Cause(ctx), err)
		}
	}
	return l.changes
}

func withPatience(ctx context.Context, patience time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, patience, fmt.Errorf("not finished within %v", patience))
}

func (l *LaterHistory) countChanges(ctx context.Context, last revision.Revision) (err error) {
	c, at, view := l.changes, l.At, l.Repo.View
	c.span, err = l.Repo.LocateSpan(ctx, point.Point{Revision: at.Revision + 1, Timeline: at.Timeline},
		point.Point{Revision: last, Timeline: at.Timeline, Without: strings.Join(l.Without, ",")})
	if err == nil && c.span.Snapshot != nil {
		view.Scratch, err = l.Scratch()
	}
	if err != nil {
		return err
	}
	types := kube.NewReader(kube.Options{})
	upToLast := &point.Located{Timeline: at.Timeline, Revision: at.Revision, Top: last}
	c.undone, err = backup.CountUndone(ctx, upToLast, view, func(kv revision.KeyValue) string {
		stored, isObject := types.Object(kv)
		c.hasObjects = c.hasObjects || isObject || kube.ResemblesObject(kv.Value)
		if isOfKubernetes(kv) {
			c.byKubernetes = true
		} else if !IsOfSteward(kv.Key) {
			c.byOthers = true
		}
		switch {
		case !isObject:
			return backup.KeyGroup(kv)
		case (&diff.Comparison{}).Selects(stored):
			return stored.Type()
		}
		return ""
	})
	return err
}
