package main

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
	"etcd-steward/backup/revision"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/kubecmd"
	"etcd-steward/internal/term"
	"etcd-steward/restore"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/diff"
)

const (
	// lossRows is how many rows of counts are listed, and how many objects.
	lossRows = 12
	// lossPatience bounds the comparison of objects: somebody is waiting to restore a cluster.
	lossPatience = 20 * time.Second
)

// A loss is what a restore undoes: the recorded changes after its restore point.
type loss struct {
	keys    []backup.Undone
	summary *diff.Summary // nil unless the objects of Kubernetes were compared
	// direct and controlled are the first objects without and with a controller.
	direct, controlled []*diff.Object
	command            string // that lists everything
}

// findLoss counts the keys that have changed since a restore point, and compares the objects if they are
// Kubernetes'. It never fails: problems become notes.
func findLoss(ctx context.Context, s *command.Session, at *point.Located, o backup.ViewOptions,
	patience time.Duration,
) *loss {
	l := &loss{}
	if at.Revision >= at.Top {
		return l
	}
	types, isKubernetes := kube.NewReader(kube.Options{}), false
	var uncounted error
	l.keys, uncounted = backup.CountUndone(ctx, at, o, func(kv revision.KeyValue) string {
		object, ok := types.Object(kv)
		isKubernetes = isKubernetes || ok || kube.ResemblesObject(kv.Value)
		switch {
		case !ok:
			return backup.KeyGroup(kv)
		case (&diff.Comparison{}).Selects(object):
			return object.Type()
		}
		return ""
	})
	from, to, timeline := fmt.Sprint(at.Revision), fmt.Sprint(at.Top), at.Timeline.String()
	args := []string{
		"keys", "diff", "--from-revision", from, "--to-revision", to, "--from-timeline", timeline,
	}
	if isKubernetes || uncounted != nil {
		bounded, cancel := context.WithTimeoutCause(ctx, patience,
			fmt.Errorf("not finished within %v", patience))
		defer cancel()
		if err := l.compareInTime(bounded, s, at, o); !errors.Is(err, kube.ErrNotKubernetes) {
			if err == nil || isKubernetes {
				args = []string{"kube", "diff", from, to}
			}
			if uncounted = err; err != nil {
				uncounted = cmp.Or(context.Cause(bounded), err)
			}
		}
	}
	for _, key := range s.Words("without-segment") {
		args = append(args, "--without-segment", key)
	}
	l.command = restore.Command{
		Args: slices.Concat([]string{"steward"}, args, []string{"--timeline", timeline}, s.CommonArgs()),
	}.String()
	if uncounted != nil && ctx.Err() == nil {
		s.Note("cannot list the changes that will be lost: %v; try: %s", uncounted, l.command)
	}
	return l
}

// compareInTime is compareObjects that returns when ctx ends, even if a decoder does not. The lost changes
// may be an attacker's.
func (l *loss) compareInTime(ctx context.Context, s *command.Session, at *point.Located, o backup.ViewOptions) (
	err error,
) {
	if o.Scratch, err = s.SpoolDir(); err != nil {
		return err
	}
	found, done := &loss{keys: slices.Clone(l.keys)}, make(chan error, 1)
	go func() { done <- found.compareObjects(ctx, s.Silent(), at, o) }()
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

// compareObjects is `steward kube diff` from the restore point to the end of its timeline.
func (l *loss) compareObjects(ctx context.Context, s *command.Session, at *point.Located, o backup.ViewOptions) (
	err error,
) {
	d := &kubecmd.ObjectSides{Repo: &kubecmd.ObjectRepo{View: o}}
	defer func() { err = errors.Join(err, d.Close()) }()
	if d.Repo.Options, err = kubecmd.KubeOptions(ctx, s, o); err != nil {
		return err
	}
	var ends [2]*point.Located
	for i, r := range []revision.Revision{at.Revision, at.Top} {
		if ends[i], err = d.Repo.LocatePoint(ctx, point.Point{
			Revision: r, Timeline: at.Timeline, Without: strings.Join(s.Words("without-segment"), ","),
		}); err != nil {
			return err
		}
	}
	if err := d.OpenReaders(ctx, ends[0], ends[1]); err != nil {
		return err
	}
	c := &diff.Comparison{Each: func(o *diff.Object) error {
		list := &l.direct
		if o.Controlled {
			list = &l.controlled
		}
		if o.Fields = nil; len(*list) < lossRows {
			*list = append(*list, o)
		}
		return nil
	}}
	if err := d.CompareSides(ctx, c); err != nil {
		return err
	}
	l.summary = c.Summary()
	l.keys = slices.DeleteFunc(l.keys, func(u backup.Undone) bool {
		_, isObject := d.First.Object(revision.KeyValue{Key: []byte(u.Example)})
		return isObject || u.Example == "compact_rev_key" // the API servers' own
	})
	return nil
}

func (l *loss) printLoss(page *term.Page) {
	objects := l.summary != nil && l.summary.Total.Sum() > 0
	if !objects && len(l.keys) == 0 {
		return
	}
	page.Line("")
	page.Line("Changes since the restore point that will be lost:")
	if objects {
		l.printObjects(page)
	}
	if len(l.keys) > 0 {
		if l.summary != nil {
			page.Line("Keys outside of Kubernetes, which `steward keys diff` lists:")
		}
		t := term.NewTable("type", ">created", ">deleted", ">changed")
		for _, u := range l.keys[:min(lossRows, len(l.keys))] {
			t.Row(u.Type, u.Vanish, u.Return, u.Change)
		}
		page.Table(t)
		printRest(page, len(l.keys), "type")
	}
	page.Line("In full: %s", l.command)
}

func (l *loss) printObjects(page *term.Page) {
	groups := slices.SortedStableFunc(slices.Values(l.summary.Groups),
		func(a, b *diff.Group) int { return b.Sum() - a.Sum() })
	page.Table(diff.Table(groups[:min(lossRows, len(groups))]))
	printRest(page, len(groups), "row")
	page.Line("")
	objects := slices.Concat(l.direct, l.controlled)
	for _, o := range objects[:min(lossRows, len(objects))] {
		page.Line("%s", o.Title())
	}
	printRest(page, l.summary.Total.Sum(), "object")
}

func printRest(page *term.Page, all int, noun string) {
	if all > lossRows {
		page.Line("and %s", term.Counted(all-lossRows, "more "+noun, "more "+noun+"s"))
	}
}
