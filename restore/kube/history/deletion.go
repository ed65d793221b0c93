package history

import (
	"crypto/sha256"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"etcd-steward/backup/repo/object"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/helm"
	"etcd-steward/restore/kube/prepare"
)

// MaxListed bounds a list. The newest deletions are kept.
const MaxListed = 10_000

// A DeletionState is what has become of a deleted object at the end of the history.
type DeletionState string

// The states.
const (
	Gone        DeletionState = "gone"
	Terminating DeletionState = "terminating"
	Back        DeletionState = "back"     // an object has its name again
	Partial     DeletionState = "partial"  // a namespace, CRD or release is back without some of its objects
	Replaced    DeletionState = "replaced" // it, or one of its objects, has other content now
)

// A Deletion is that of one object, with all that followed from it.
type Deletion struct {
	Object kube.Ref `json:"object"`
	UID    string   `json:"uid,omitempty"`
	// Release is set if Object is Helm's record of it.
	Release kube.Release `json:"release,omitzero"`
	// Upgrade is set if Object is the record of one. The objects that it has dropped went with it.
	Upgrade *Upgrade `json:"upgrade,omitempty"`
	// Timeline and Before name the last restore point before it began. Before is 0 if the history that was
	// read begins later.
	Timeline object.Timeline `json:"timeline,omitzero"`
	Before   object.Revision `json:"revision_before,omitempty"`
	// SeenAfter and SeenBy bound the time at which it began, as far as that is known.
	SeenAfter time.Time `json:"seen_after,omitzero"`
	SeenBy    time.Time `json:"seen_by,omitzero"`
	// With counts the objects that went with it, except events.
	With  int           `json:"with"`
	State DeletionState `json:"state"`
	// Routine reports that controllers delete such objects in normal operation.
	Routine bool `json:"routine,omitempty"`
	// Lost are the selected objects that it has removed and that are not back, except routine ones.
	Lost []kube.Ref `json:"-"`
	// Replaced are those that were created again with other content, or changed during an uninstall. It needs
	// Tracker.Compare.
	Replaced []kube.Ref `json:"replaced,omitempty"`
	// Burst is nil for a routine deletion, for one by `helm upgrade`, and if Before is 0.
	Burst *Burst `json:"-"`
	// Edited is the revision of the last edit of its objects, if that may lie within the burst. An earlier
	// restore point has older content. It needs Tracker.Compare.
	Edited object.Revision `json:"-"`

	created int64
	// contents are those of the object, and earlier those of the one that it had replaced.
	contents, earlier *contents
	key               string
	number            int // in the order in which deletions began
	// whole is set for a namespace, CRD or release that is itself selected, and so stands for its contents.
	whole            bool
	parent           *Deletion
	selected, listed bool
	// inherited is set once a restored cluster continues the deletion, whose objects are already counted.
	inherited bool
	// counted is set if it is in DeletionList.Routine.
	counted bool
	// dropped is the deletion by an upgrade that has led to this one, or is this one. needsBackup is set
	// there if more was lost than Helm can render.
	dropped     *Deletion
	needsBackup bool
}

// cause returns the deletion that led to this one, or else this one.
func (d *Deletion) cause() *Deletion {
	for d.parent != nil {
		d = d.parent
	}
	return d
}

// A Selection chooses the deletions that have removed one of its objects.
type Selection struct {
	// Query has no types, since a CRD may exist during only a part of the history.
	Query kube.Query
	// Types is a list for kube.Reader.ResolveList, or empty. It also selects routine deletions.
	Types string
	// Release, if set, replaces the others. Its Match is a deletion of its records.
	Release kube.Release
}

// A Match is the last deletion of a selected object.
type Match struct {
	// Cause is nil if there is none.
	Cause *Deletion
	// Written is the revision of the object's last change before that.
	Written int64
}

// A DeletionList is the result of a Tracker.
type DeletionList struct {
	// Deletions begin with the newest: in that order they can be undone.
	Deletions []*Deletion
	// Matches has an item for each selection.
	Matches []Match
	// Routine counts by type the routine deletions that are left out, and Dropped those beyond MaxListed.
	Routine map[string]int
	Dropped int
	// Recreated are the keys of the listed objects that were created again, or changed during an
	// uninstall or a burst, except replaced ones.
	Recreated []string
	// Warnings say what the listed deletions will still do to volumes.
	Warnings []string
}

// selects reports whether a selection has an object. It resolves the types once for each type of object.
func (t *Tracker) selects(i int, ref kube.Ref, meta *metav1.ObjectMeta) bool {
	s, namespace := t.selections[i], ref.Namespace
	switch {
	case s.Release != kube.Release{}:
		if r := t.releaseOf(ref, meta); r != nil {
			return s.Release == r.name || s.Release == r.marks
		}
		return s.Release == helm.ReleaseOf(ref, meta)
	case s.Types != "" && namespace == "":
		namespace = s.Query.Namespace
	case ref.Is("", "namespaces"):
		namespace = ref.Name
	}
	if q := s.Query; q.Name != "" && q.Name != ref.Name || q.Namespace != "" && q.Namespace != namespace ||
		!q.Selector.Matches(meta.Labels) {
		return false
	}
	if s.Types == "" {
		return true
	}
	question := typeInList{ref.Type(), s.Types}
	if _, known := t.inList[question]; !known {
		for name := range strings.SplitSeq(s.Types, ",") {
			types, _ := t.part.Reader.ResolveList(name) // its CRD may follow
			t.inList[question] = t.inList[question] ||
				slices.ContainsFunc(types, func(of kube.Type) bool { return ref.Is(of.Group, of.Resource) })
		}
	}
	return t.inList[question]
}

type typeInList struct{ name, list string }

// A burst ends with a pause. Where times are unknown, as in a snapshot file, revisions stand in for them.
const (
	burstPause     = time.Minute
	burstRevisions = 100
)

// A Burst is a run of deletions without a pause, as by `kubectl delete -f`. That they belong together is a
// guess: etcd does not record who deletes. Routine deletions neither join a burst nor prolong it.
type Burst struct {
	// Deletions begin with the oldest. They include those that are not selected.
	Deletions []*Deletion
	// Last is the revision of its last change.
	Last object.Revision

	seen time.Time // of that change
}

// continuesBurst reports whether the current step follows the newest burst without a pause.
func (t *Tracker) continuesBurst() bool {
	return t.burst != nil && t.follows(t.burst.Last, t.burst.seen)
}

// follows reports whether the current step comes after a change without a pause.
func (t *Tracker) follows(revision object.Revision, seen time.Time) bool {
	now := t.step.seen.By
	if now.IsZero() || seen.IsZero() {
		return t.step.last-revision <= burstRevisions
	}
	return now.Sub(seen) <= burstPause
}

// joinBurst adds a deletion that no other has caused. The second deletion of one name begins a new burst,
// since one restore point cannot undo both.
func (t *Tracker) joinBurst(d *Deletion) {
	name := d.key
	if d.Release.Name != "" { // each installation has other records
		name = d.Release.String()
	}
	if !t.continuesBurst() || t.burstKeys[name] || len(t.burstKeys) == MaxListed {
		t.burst, t.burstKeys = &Burst{Last: t.step.last, seen: t.step.seen.By}, map[string]bool{}
	}
	d.Burst, t.burstKeys[name] = t.burst, true
	t.burst.Deletions = append(t.burst.Deletions, d)
}

// prolongBurst counts a change that belongs to a deletion. kubectl waits for such changes before it goes on.
func (t *Tracker) prolongBurst(cause *Deletion) {
	if cause.Burst == t.burst && t.continuesBurst() {
		t.burst.Last, t.burst.seen = t.step.last, t.step.seen.By
	}
}

// noteWrite tells a listed deletion of the last change of an object that it removes. It reports whether that
// needs the object's content: most writes change only the status.
func (d *Deletion) noteWrite(created, written int64, c *contents) (needsContent bool) {
	b := d.Burst
	if !d.listed || b == nil || d == b.Deletions[0] || written <= int64(b.Deletions[0].Before) {
		return false
	}
	if c != nil && c.changed > created && c.changed <= int64(d.Before) {
		d.Edited = max(d.Edited, object.Revision(c.changed))
	}
	return true
}

// noteWritesOfRemaining is noteWrite for the objects that a terminating namespace or CRD has yet to remove.
// It returns the keys whose content is needed.
func (t *Tracker) noteWritesOfRemaining(listed []*Deletion) (keys []string) {
	isUnderWay := func(d *Deletion) bool { return d.State == Terminating && IsContainer(d.Object) }
	if !slices.ContainsFunc(listed, isUnderWay) {
		return nil
	}
	for key, v := range t.objects {
		if v.deletion != nil {
			continue
		}
		o, meta := v.read(t.part.Reader, key)
		if o == nil || isRoutine(o.Ref, meta) {
			continue
		}
		d := t.containerDeletion(o.Ref)
		if d != nil && d.cause().noteWrite(v.created, v.written, v.contents) {
			keys = append(keys, key)
		}
	}
	return keys
}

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
