package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"etcd-steward/backup/point"
	"etcd-steward/backup/query"
	"etcd-steward/backup/revision"
)

// Undone counts the keys of one type that a restore to an earlier revision changes.
type Undone struct {
	Type    string
	Example string // the lowest of the keys
	Vanish  int    // they were created since
	Return  int    // they were deleted since
	Change  int    // they get another value
}

// undoneMax bounds how many keys are counted.
const undoneMax = 300_000

// errUncounted is returned if the changes since a restore point cannot be counted.
var errUncounted = errors.New("the changes since the restore point cannot be counted")

// CountUndone reads the change log after a restore point, and counts by type what the restore undoes. It
// downloads a snapshot only if that has some of the changes, and o.Scratch is set. Keys for which typeOf
// returns "" are left out.
func CountUndone(ctx context.Context, l *point.Located, o ViewOptions,
	typeOf func(revision.KeyValue) string,
) ([]Undone, error) {
	if l.Revision >= l.Top {
		return nil, nil
	}
	span, err := point.LocateSpan(ctx, o.Repo, point.Point{Revision: l.Revision + 1, Timeline: l.Timeline},
		point.Point{Revision: l.Top, Timeline: l.Timeline}, point.Options{Identities: o.Identities})
	if err != nil {
		return nil, err
	}
	if span.Snapshot != nil && o.Scratch == "" {
		return nil, fmt.Errorf("%w: they are in a snapshot", errUncounted)
	}
	touched := map[string]fate{}
	for c, err := range History(ctx, span, query.Prefix(""), o) {
		if err != nil {
			return nil, err
		}
		key := string(c.KeyValue.Key)
		f, known := touched[key]
		if !known {
			if f.kind = typeOf(c.KeyValue); f.kind == "" {
				continue
			}
			if len(touched) == undoneMax {
				return nil, fmt.Errorf("%w: more than %d keys", errUncounted, undoneMax)
			}
			f.before = c.Deleted || revision.Revision(c.KeyValue.CreateRevision) <= l.Revision
		}
		f.after = !c.Deleted
		touched[key] = f
	}
	return countFates(touched), nil
}

// A fate is the type of a key, and whether it exists before and after some changes.
type fate struct {
	kind          string
	before, after bool
}

func countFates(touched map[string]fate) (all []Undone) {
	byType := map[string]*Undone{}
	for key, f := range touched {
		if !f.before && !f.after {
			continue
		}
		u := byType[f.kind]
		if u == nil {
			u = &Undone{Type: f.kind, Example: key}
			byType[f.kind] = u
		}
		u.Example = min(u.Example, key)
		switch {
		case !f.before:
			u.Vanish++
		case !f.after:
			u.Return++
		default:
			u.Change++
		}
	}
	for _, u := range slices.SortedFunc(maps.Values(byType), func(a, b *Undone) int {
		return cmp.Or(cmp.Compare(b.Vanish+b.Return, a.Vanish+a.Return), cmp.Compare(b.Change, a.Change),
			cmp.Compare(a.Type, b.Type))
	}) {
		all = append(all, *u)
	}
	return all
}

// KeyGroup returns a type for a key of any application: its first part, or the second of three or more.
func KeyGroup(kv revision.KeyValue) string {
	parts := strings.SplitN(strings.TrimPrefix(string(kv.Key), "/"), "/", 3)
	if len(parts) == 3 {
		parts = parts[1:]
	}
	return cmp.Or(parts[0], "/")
}
