package history

import (
	"slices"
	"time"

	"etcd-steward/backup/repo/object"
)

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
