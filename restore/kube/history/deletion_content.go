package history

import (
	"crypto/sha256"

	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/prepare"
)

// A digest stands for the content of an object. It is zero if that was not read.
type digest [sha256.Size]byte

// digestOf leaves out the fields that differ even after a successful undo.
func digestOf(o *kube.Object) digest {
	u, err := o.Decode()
	if err != nil {
		return digest{}
	}
	u = prepare.Content(u)
	switch o.Type() {
	case "services":
		for _, a := range prepare.Addresses(u) {
			a.Drop()
		}
	case "cronjobs.batch":
		prepare.Suspend(u)
	case "persistentvolumes":
		prepare.Carry(u, nil, "spec", "claimRef", "uid")
		prepare.Carry(u, nil, "spec", "claimRef", "resourceVersion")
	}
	text, _ := u.MarshalJSON() // it has only the types of JSON
	return sha256.Sum256(text)
}

// Compare makes the Tracker read the content of some keys, which is slow. They are DeletionList.Recreated of
// an earlier reading of the same history.
func (t *Tracker) Compare(keys []string) {
	t.compared = map[string]bool{}
	for _, key := range keys {
		t.compared[key] = true
	}
}

// contents are the first and the last content of an object, before its deletion began.
type contents struct {
	first, last digest
	changed     int64 // the revision that has written the last content
}

// lastContent is zero if the version is not compared.
func (v *version) lastContent() digest {
	if v.contents == nil {
		return digest{}
	}
	return v.contents.last
}

func (t *Tracker) readContents(v *version, o *kube.Object) {
	if !t.compared[o.Key] {
		return
	}
	now := digestOf(o)
	if v.contents == nil {
		v.contents = &contents{first: now}
	}
	if v.contents.last != now {
		v.contents.last, v.contents.changed = now, o.Revision
	}
}

// replaces reports whether an object was created after a deletion, with other content. An object that came
// back and was edited later does not count, and neither does one that has got the old content by now.
func (v *version) replaces(d *Deletion) bool {
	if v.created == d.created || v.contents == nil || d.contents == nil {
		return false
	}
	if d.earlier != nil && v.contents.last == d.earlier.last { // the deletion was a step of an undo
		return false
	}
	old := d.contents.last
	return old != digest{} && v.contents.first != old && v.contents.last != old
}
