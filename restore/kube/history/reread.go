package history

import (
	"bytes"

	"etcd-steward/backup/repo/object"
	"etcd-steward/restore/kube/helm"
)

// A deletionID names a deletion in any reading of one history.
type deletionID struct {
	key      string
	timeline object.Timeline
	before   object.Revision
}

func (d *Deletion) id() deletionID { return deletionID{d.key, d.Timeline, d.Before} }

// Reread is Compare for a Tracker that has read its history. The second Tracker must read the same parts, of
// which it needs only some keys. List of the first one then includes the comparison.
func (t *Tracker) Reread(keys []string) (second *Tracker, needs func(key []byte) bool) {
	second = NewTracker()
	second.Compare(keys)
	second.described = map[deletionID]*Deletion{}
	second.needs = func(key []byte) bool { // Helm's records tell which edits belong to an uninstall
		return second.compared[string(key)] || bytes.Contains(key, []byte(helm.RecordPrefix))
	}
	t.second, t.compared = second, second.compared
	return second, second.needs
}

func (t *Tracker) skips(key []byte) bool { return t.needs != nil && !t.needs(key) }

// adoptContents takes over the contents that the second reading has found.
func (t *Tracker) adoptContents() {
	adopt := func(d *Deletion) {
		if same := t.second.described[d.id()]; same != nil {
			d.contents, d.earlier = same.contents, same.earlier
		}
	}
	for _, d := range t.list.Deletions {
		adopt(d)
	}
	for key := range t.compared {
		if v, same := t.objects[key], t.second.objects[key]; v != nil && same != nil {
			v.contents = same.contents
		}
		for _, l := range []loss{t.losses[key], t.olderLosses[key]} {
			if l.own != nil {
				adopt(l.own)
			}
		}
		if _, stays := t.second.edits[key]; !stays {
			delete(t.edits, key)
		}
	}
}
