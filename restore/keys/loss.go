package keys

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/point"
	"etcd-steward/backup/query"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/hint"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/diff"
)

// LossOptions say how a loss is found.
type LossOptions struct {
	// Rebuilt is the path of the restore point's db file, if the restore has one by now.
	Rebuilt string
	// Patience bounds the comparison of objects, and Examples how many of them are named.
	Patience time.Duration
	Examples int
}

// A Loss is what a restore undoes: the recorded changes after its restore point.
type Loss struct {
	// Revisions is the number of writes, which is known even if they cannot be read.
	Revisions int64
	// Keys are those that Summary does not cover.
	Keys []backup.Undone
	// Summary is nil unless the objects of Kubernetes were compared.
	Summary *diff.Summary
	// Examples are the first objects that differ. Those with a controller come last.
	Examples []*diff.Object
	// Command lists everything.
	Command hint.Text
}

// FindLoss counts the keys that have changed since the restore point, and compares the objects if they are
// Kubernetes'. With an error, it still returns what it has found, and the command.
func FindLoss(ctx context.Context, later *LaterHistory, o LossOptions) (*Loss, error) {
	at, last := later.At, later.lastRevision(ctx)
	if at.Revision >= last {
		return &Loss{}, nil
	}
	changes := later.readChanges(ctx)
	l := &Loss{Revisions: int64(last - at.Revision), Keys: changes.undone}
	var without []string
	for _, key := range later.Without {
		without = append(without, "--without-segment", key)
	}
	l.Command = hint.F("{steward keys diff --from-revision %d --to-revision %d --from-timeline %s %s --timeline %s}",
		at.Revision, last, at.Timeline, without, at.Timeline)
	if !changes.hasObjects && changes.err == nil {
		return l, nil
	}
	ctx, cancel := withPatience(ctx, o.Patience)
	defer cancel()
	err := l.compareInTime(ctx, later, o)
	if errors.Is(err, kube.ErrNotKubernetes) {
		return l, changes.err
	}
	if err == nil || changes.hasObjects {
		l.Command = hint.F("{steward kube diff %d %d %s --timeline %s}", at.Revision, last, without, at.Timeline)
	}
	if err != nil {
		return l, cmp.Or(context.Cause(ctx), err)
	}
	return l, nil
}

// compareInTime is compareObjects that returns when ctx ends, even if a decoder does not. The lost changes
// may be an attacker's.
func (l *Loss) compareInTime(ctx context.Context, later *LaterHistory, o LossOptions) (err error) {
	d := &ObjectSides{Sides: Sides{Repo: &Repo{View: later.Repo.View}}}
	if !openRebuilt(ctx, &d.Sides, later, o.Rebuilt) {
		if d.Repo.View.Scratch, err = later.Scratch(); err != nil {
			return err
		}
	}
	found, done := &Loss{Revisions: l.Revisions, Keys: slices.Clone(l.Keys)}, make(chan error, 1)
	go func() {
		err := found.compareObjects(ctx, d, later, o.Examples)
		done <- errors.Join(err, d.Close())
	}()
	select {
	case err = <-done:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err == nil {
		*l = *found
	}
	return err
}

// openRebuilt reads both sides from the db file of the restore point and the later changes, so that neither
// repeats the rebuild. It reports false if there is no such file, or if the file has its bump already.
func openRebuilt(ctx context.Context, d *Sides, later *LaterHistory, path string) bool {
	span := later.changes.span
	if path == "" || span == nil || span.Snapshot != nil {
		return false
	}
	if _, err := span.Settle(ctx); err != nil {
		return false
	}
	f, err := dbfile.Open(path)
	if err != nil {
		return false
	}
	if newest, _, err := f.Revisions(); err != nil || newest != later.At.Revision {
		_ = f.Close() // it was only read
		return false
	}
	side := func(p query.Point) kube.Source {
		return func(ctx context.Context, r query.Range) iter.Seq2[revision.KeyValue, error] {
			return query.Get(ctx, p, r)
		}
	}
	segments := rebuild.FromRepo(d.Repo.View.Repo, span.Segments, d.Repo.View.Identities)
	d.Before = side(query.Point{File: f, Revision: later.At.Revision})
	d.After = side(query.Point{File: f, Segments: segments, Revision: span.Last})
	d.close = append(d.close, f.Close)
	return true
}

// openSnapshots reads each side from its own snapshot and segments.
func (l *Loss) openSnapshots(ctx context.Context, d *Sides, later *LaterHistory) (err error) {
	at := later.At
	var ends [2]*point.Located
	for i, r := range []revision.Revision{at.Revision, at.Revision + revision.Revision(l.Revisions)} {
		if ends[i], err = d.Repo.Locate(ctx, point.Point{
			Revision: r, Timeline: at.Timeline, Without: strings.Join(later.Without, ","),
		}); err != nil {
			return err
		}
	}
	return d.OpenViews(ctx, ends[0], ends[1])
}

// compareObjects is `steward kube diff` from the restore point to the end of its timeline.
func (l *Loss) compareObjects(ctx context.Context, d *ObjectSides, later *LaterHistory, named int) error {
	view := d.Repo.View
	d.Repo.Kube.Keys = kube.NewKeyring(ctx, kube.KeyringOptions{
		Root: "/", Repo: view.Repo, Identities: view.Identities, Note: func(string, ...any) {},
	})
	if d.Before == nil {
		if err := l.openSnapshots(ctx, &d.Sides, later); err != nil {
			return err
		}
	}
	if err := d.readSides(ctx); err != nil {
		return err
	}
	var direct, controlled []*diff.Object
	c := &diff.Comparison{Each: func(changed *diff.Object) error {
		list := &direct
		if changed.Controlled {
			list = &controlled
		}
		if changed.Fields = nil; len(*list) < named {
			*list = append(*list, changed)
		}
		return nil
	}}
	if err := d.Compare(ctx, c); err != nil {
		return err
	}
	examples := slices.Concat(direct, controlled)
	l.Summary, l.Examples = c.Summary(), examples[:min(named, len(examples))]
	l.Keys = slices.DeleteFunc(l.Keys, func(u backup.Undone) bool {
		_, isObject := d.First.Object(revision.KeyValue{Key: []byte(u.Example)})
		return isObject || u.Example == compactKey // the API servers' own
	})
	return nil
}
