package point

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// Newest as an ID means the newest complete backup.
const Newest object.SnapshotID = "newest"

// ErrNone is returned for a repository without backups.
var ErrNone = timeline.ErrNoBackup

// ErrNoSuchID is returned for an abbreviated ID that no backup has.
var ErrNoSuchID = errors.New("no backup ID begins with")

// idPrefix matches the beginning of an ID, of at least four characters: they change every twelve days.
var idPrefix = regexp.MustCompile(`^[0-7][0-9A-HJKMNP-TV-Z]{3,25}$`)

// Find returns the entries of backups, each once. An ID may be abbreviated as long as it is unambiguous.
func Find(r *repo.Repo, c *repo.Catalog, ids []object.SnapshotID) ([]repo.Entry, error) {
	var entries []repo.Entry
	for _, id := range ids {
		e, err := findEntry(r, c, id)
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(entries, func(o repo.Entry) bool { return o.ID == e.ID }) {
			entries = append(entries, e)
		}
	}
	return entries, nil
}

func findEntry(r *repo.Repo, c *repo.Catalog, id object.SnapshotID) (repo.Entry, error) {
	if id == Newest || id == "" {
		e, ok := c.Newest()
		if !ok {
			return e, fail.New(fail.Wanting, fmt.Errorf("%w in %s", ErrNone, r.Store()),
				hint.F("{steward backup create}"))
		}
		return e, nil
	}
	c = timeline.WithArchive(c)
	id, err := completeID(c, id)
	if err != nil {
		return repo.Entry{}, err
	}
	e, ok := c.Find(id)
	switch {
	case !ok:
		return e, fail.New(fail.Wanting, fmt.Errorf("backup %s not found in %s", id, r.Store()),
			hint.F("{steward backup list --all}"))
	case e.Manifest.Key == "":
		return e, fail.New(fail.Wanting, fmt.Errorf("backup %s has no manifest: its upload did not finish",
			id), hint.F("choose another one: {steward backup list}"))
	}
	return e, nil
}

// completeID returns the ID that begins with prefix.
func completeID(c *repo.Catalog, prefix object.SnapshotID) (object.SnapshotID, error) {
	if _, err := object.ParseSnapshotID(string(prefix)); err == nil {
		return prefix, nil
	} else if !idPrefix.MatchString(string(prefix)) {
		return "", fail.New(fail.Usage, fmt.Errorf("%w, or %q", err, Newest), hint.F("{steward backup list}"))
	}
	var found []string
	for _, e := range c.Entries { // in order of their IDs
		if strings.HasPrefix(string(e.ID), string(prefix)) && !slices.Contains(found, string(e.ID)) {
			found = append(found, string(e.ID))
		}
	}
	switch len(found) {
	case 0:
		return "", fail.New(fail.Usage, fmt.Errorf("%w %q", ErrNoSuchID, prefix),
			hint.F("{steward backup list --all}"))
	case 1:
		return object.SnapshotID(found[0]), nil
	}
	return "", fail.New(fail.Usage, fmt.Errorf("%d backup IDs begin with %s: %s", len(found), prefix,
		strings.Join(found[:min(len(found), 3)], ", ")), hint.F("type more of the ID: {steward backup list --all}"))
}

// UsableCatalog sifts a catalog. If the newest backup is among the IDs, untrusted backups are left out,
// and damaged contains the newest one if its manifest is damaged: a verification must not skip that, although
// it may be garbage.
func UsableCatalog(ctx context.Context, r *repo.Repo, all *repo.Catalog, ids []object.SnapshotID) (
	usable *repo.Catalog, damaged []repo.Entry, err error,
) {
	if !slices.Contains(ids, Newest) {
		return all, nil, nil
	}
	if usable, err = siftNewest(ctx, r, all); err != nil {
		return nil, nil, err
	}
	newest, _ := all.Newest()
	if used, _ := usable.Newest(); used.ID != newest.ID {
		if _, err := r.Manifest(ctx, newest); errors.Is(err, object.ErrDamaged) {
			damaged = append(damaged, newest)
		}
	}
	return usable, damaged, nil
}

// segmentParts is how many parts a segment's key has: timeline, changes, day, name.
const segmentParts = 4

// WithoutSegments returns the catalog without the segments of a list, separated by commas. They must exist. A
// key may have the prefix of its bucket or directory.
func WithoutSegments(c *repo.Catalog, list string) (*repo.Catalog, error) {
	if list == "" {
		return c, nil
	}
	out, keys := map[string]bool{}, strings.Split(list, ",")
	for i, key := range keys {
		parts := strings.Split(key, "/")
		keys[i] = strings.Join(parts[max(0, len(parts)-segmentParts):], "/")
		out[keys[i]] = true
	}
	less := c.WithoutSegments(func(s object.Segment) bool {
		found := out[s.Key]
		delete(out, s.Key)
		return found
	})
	for _, key := range keys {
		if out[key] {
			return nil, fail.New(fail.Wanting, fmt.Errorf("segment %q not found", key),
				"pass the key exactly as printed in the message about the segment")
		}
	}
	return less, nil
}

// throughSegment returns the catalog without the segments that were closed after the one with that ID.
func throughSegment(c *repo.Catalog, id object.SnapshotID) *repo.Catalog {
	if id == "" {
		return c
	}
	return c.WithoutSegments(func(s object.Segment) bool { return s.ID > id })
}

// Through returns the ID of the segment that was closed last, for Point.Through; "" if there is none.
func (l *Located) Through() (id object.SnapshotID) {
	for _, s := range l.segments {
		id = max(id, s.ID)
	}
	return id
}

// Objects returns the keys of all objects that the point may need, relative to the repository.
func (l *Located) Objects(ctx context.Context) ([]string, error) {
	segs, err := l.needed(ctx)
	if err != nil {
		return nil, err
	}
	keys := []string{l.Snapshot.Object.Key}
	for _, s := range segs {
		keys = append(keys, s.Key)
	}
	return keys, nil
}

// between reports whether a segment has revisions after the snapshot's, up to the point's.
func (l *Located) between(s object.Segment) bool {
	return s.Last > l.Snapshot.Database.Revision && s.First <= l.Revision
}

// needed returns the segments that the point may need: also those that could replace damaged ones.
func (l *Located) needed(ctx context.Context) (all []object.Segment, _ error) {
	if err := l.unfoldChain(ctx); err != nil {
		return nil, err
	}
	for _, s := range l.segments {
		if l.between(s) || hasKey(l.Behind, s.Key) {
			all = append(all, s)
		}
	}
	return all, nil
}

// OpenAll opens every object that the point may need, to the end of its header. A store that does not return
// one of them is an error; a damaged one is not, as another may replace it.
func (l *Located) OpenAll(ctx context.Context) error {
	segs, err := l.needed(ctx)
	if err == nil {
		_, err = l.unreadable(ctx, segs)
	}
	return err
}
