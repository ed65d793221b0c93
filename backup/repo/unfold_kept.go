package repo

import (
	"bytes"
	"context"
	"encoding/gob"
	"slices"
	"strings"

	"etcd-steward/backup/repo/object"
)

// A command with a segmentcache can keep the members of folds on disk, and so lists each of them once.

// listingName stands for the members of a fold. A copy has the same ones, but with other dates.
func (r *Repo) listingName(f object.Segment) string {
	return r.docs.Store.String() + string(f.Fold.Sum[:])
}

// keepMembers keeps the members of the folds among segs. listed has them, in the order of their keys.
func (r *Repo) keepMembers(ctx context.Context, segs, listed []object.Segment) {
	for _, f := range segs {
		if f.Fold == nil {
			continue
		}
		CacheListing(ctx, r.listingName(f), func() []byte {
			end, _ := slices.BinarySearchFunc(listed, f.Fold.Before,
				func(s object.Segment, key string) int { return strings.Compare(s.Key, key) })
			members := slices.Clone(listed[max(0, end-CountSegments(f)):end])
			for i := range members {
				members[i].Judged = nil // the fold has the verdict
			}
			var data bytes.Buffer
			_ = gob.NewEncoder(&data).Encode(members) // keptMembers checks the result
			return data.Bytes()
		})
	}
}

// keptMembers returns nil unless the members of all folds were kept.
func (r *Repo) keptMembers(ctx context.Context, folds []object.Segment) (all []object.Segment) {
	for _, f := range folds {
		var listed []object.Segment
		data := CachedListing(ctx, r.listingName(f))
		if data == nil || gob.NewDecoder(bytes.NewReader(data)).Decode(&listed) != nil {
			return nil
		}
		var members []object.Segment
		for _, s := range listed {
			members = AppendFoldMember(f, members, s)
		}
		if !IsFoldComplete(f, members) {
			return nil
		}
		all = append(all, members...)
	}
	return all
}
