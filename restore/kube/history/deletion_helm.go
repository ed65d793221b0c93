package history

import (
	"bytes"
	"maps"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"etcd-steward/backup/repo/object"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/helm"
)

// A release is what its records have said so far.
type release struct {
	// name has the namespace of the records, and marks the one that the objects are annotated with.
	name, marks kube.Release
	// records has the versions of those that exist, by key. installed is the revision that last created one.
	records   map[string]int
	installed int64
	// The last of each.
	uninstall *Deletion
	operation *operation
	purge     purge
}

// A purge is a run of deletions of a release's records. Helm deletes old ones only to write a new one.
type purge struct {
	last object.Revision
	seen time.Time
	// row stands for the release once that is lost, and earlier are the deletions before that.
	row     *Deletion
	earlier []beginning
}

// An edit is a change to an object of a release after `helm uninstall` has begun, as by a hook.
type edit struct {
	object kube.Ref
	cause  *Deletion
	before digest
}

// helmStatus returns the status of one of Helm's records; "" for any other object, and for a missing one.
func (t *Tracker) helmStatus(key string) helm.Status {
	v := t.objects[key]
	if v == nil {
		return ""
	}
	o, meta := v.read(t.part.Reader, key)
	if o == nil {
		return ""
	}
	return helm.StatusOf(o.Ref, meta)
}

// releaseOf returns the release of a record or of an object with marks; nil if no record of it was seen.
func (t *Tracker) releaseOf(ref kube.Ref, meta *metav1.ObjectMeta) *release {
	name := helm.ReleaseOf(ref, meta)
	r := t.releases[name]
	if other := t.byMarks[name]; other != nil && !helm.IsRecord(ref) && (r == nil || len(r.records) == 0) {
		return other
	}
	return r
}

func (t *Tracker) followRecord(o *kube.Object) helm.Status {
	name, version := helm.ParseRecord(o.Ref)
	r := t.releases[name]
	if r == nil {
		r = &release{name: name, marks: name, records: map[string]int{}}
		t.releases[name] = r
	}
	if len(r.records) == 0 { // decoding is slow, and an installation keeps its namespace
		if record, err := helm.ReadRecord(o); err == nil {
			r.marks.Namespace = record.Namespace
		}
		t.byMarks[r.marks] = r
	}
	r.records[o.Key], r.installed = version, max(r.installed, o.Created)
	status := t.helmStatus(o.Key)
	delete(t.marked, o.Key)
	if status == helm.Uninstalling {
		t.marked[o.Key] = true
	}
	if !status.IsRemoval() {
		r.purge = purge{}
	}
	if status.IsPending() && t.step.before > 0 {
		t.followOperation(r, o, status)
		maps.DeleteFunc(t.edits, func(_ string, e edit) bool { return e.cause.Release == name })
	}
	return status
}

func (t *Tracker) forgetRecord(ref kube.Ref, key string) {
	name, _ := helm.ParseRecord(ref)
	if r := t.releases[name]; r != nil {
		delete(r.records, key)
		delete(t.marked, key)
	}
}

// beginUninstall makes a deletion stand for a release, if it removes the record that Helm works with, or the
// last one.
func (t *Tracker) beginUninstall(b beginning, meta *metav1.ObjectMeta) {
	d, r := b.deletion, b.release
	if !helm.IsRecord(d.Object) || r == nil || t.isUninstalling(r.uninstall) {
		return
	}
	status := helm.StatusOf(d.Object, meta)
	current := status == helm.Deployed || len(r.records) == 1
	purged := r.purge.row != nil && t.follows(r.purge.last, r.purge.seen)
	if !status.IsRemoval() && (!current || purged) {
		return
	}
	d.Release, d.Routine, r.uninstall = r.name, false, d
	if d.Before == 0 && status.IsRemoval() {
		d.SeenBy = helm.ModifiedAt(meta)
	}
}

// joinPurge makes one deletion of the records that go one after the other, in whichever order.
func (t *Tracker) joinPurge(b beginning) {
	d, p := b.deletion, &b.release.purge
	if !t.follows(p.last, p.seen) {
		*p = purge{}
	}
	p.last, p.seen = t.step.last, t.step.seen.By
	switch {
	case d.Release != kube.Release{}:
		for _, old := range p.earlier {
			t.absorbRecord(d, old)
		}
		p.row, p.earlier = d, nil
	case p.row != nil:
		d.parent = p.row
	default:
		p.earlier = append(p.earlier, b)
	}
}

// absorbRecord moves the beginning of a release's deletion back to that of an old record.
func (t *Tracker) absorbRecord(row *Deletion, b beginning) {
	old := b.deletion
	if old.Before > 0 && old.Before < row.Before {
		row.Before, row.SeenAfter, row.SeenBy, row.number = old.Before, old.SeenAfter, old.SeenBy, old.number
	}
	if name := old.Object.Type(); old.counted {
		t.list.Routine[name]--
		if t.list.Routine[name] == 0 {
			delete(t.list.Routine, name)
		}
	}
	old.parent, row.selected = row, row.selected || len(b.selectedBy) > 0
	row.With++
	t.recordLoss(b)
}

// isUninstalling reports whether Helm may still delete objects for a deletion, which may be nil.
func (t *Tracker) isUninstalling(d *Deletion) bool {
	if d == nil {
		return false
	}
	v := t.objects[d.key]
	return v != nil && v.deletion == d && t.helmStatus(d.key) != helm.Uninstalled
}

// followContent reads the content of a version. It remembers what an object was before an edit that is part
// of an uninstall, until the object has that content again.
func (t *Tracker) followContent(v *version, o *kube.Object) {
	_, known := t.edits[o.Key]
	if !known && len(t.marked) > 0 && bytes.Contains(v.data, []byte(helm.Domain)) {
		_, meta := v.read(t.part.Reader, o.Key)
		r := t.releaseOf(o.Ref, meta)
		if r != nil && t.isUninstalling(r.uninstall) && v.created <= int64(r.uninstall.Before) &&
			!isRoutine(o.Ref, meta) {
			t.edits[o.Key] = edit{o.Ref, r.uninstall, v.lastContent()}
		}
	}
	t.readContents(v, o)
	if v.contents != nil && v.contents.last == t.edits[o.Key].before {
		delete(t.edits, o.Key)
	}
}

// assignEdits tells the listed uninstalls which objects have stayed with other content. It returns the keys
// whose content is needed for that.
func (t *Tracker) assignEdits() (unread []string) {
	for key, e := range t.edits {
		switch d := e.cause; {
		case !d.listed:
		case !t.compared[key]:
			unread = append(unread, key)
		default:
			d.Replaced = append(d.Replaced, e.object)
			if d.State == Back || d.State == Partial {
				d.State = Replaced
			}
		}
	}
	return unread
}

// judgeUninstall corrects the state of a release, which its last record alone does not tell.
func (t *Tracker) judgeUninstall(d *Deletion) {
	switch r := t.releases[d.Release]; {
	case d.State == Back:
	case r != nil && r.installed > int64(d.Before) && d.Before > 0:
		d.State = Replaced
	case t.helmStatus(d.key) == helm.Uninstalled:
		d.State = Gone
	}
}

// An Upgrade is a `helm upgrade` or `helm rollback` that has deleted objects which left the manifest.
type Upgrade struct {
	Release kube.Release `json:"release"`
	Dropped []kube.Ref   `json:"dropped"`
	// Rollback is the version that has those objects. It is 0 if `helm rollback` cannot return to it.
	Rollback int `json:"rollback,omitempty"`
	// NeedBackup are the dropped objects that the rollback does not bring back with all that they had.
	NeedBackup []kube.Ref `json:"need_backup,omitempty"`

	from      string // the key of the record that has the objects
	deletions []*Deletion
}

// An operation is an installation, upgrade or rollback.
type operation struct {
	record *kube.Object
	seen   time.Time // when Helm last wrote it
	// from is the key of the record that Helm compares it with; "" if there is none.
	from string
	// row and manifest are set by its first deletion.
	row      *Deletion
	manifest helm.Manifest
}

// maxUpgrade ends an upgrade whose record stays pending, as after Helm was killed. It is twice Helm's
// timeout.
const maxUpgrade = 10 * time.Minute

// followOperation takes a pending record. An upgrade starts from the deployed version, and a rollback from
// the newest.
func (t *Tracker) followOperation(r *release, o *kube.Object, status helm.Status) {
	if op := r.operation; op != nil && op.record.Key == o.Key && op.record.Created == o.Created {
		op.seen = t.step.seen.By
		return
	}
	op := &operation{record: o.Clone(), seen: t.step.seen.By}
	for key, version := range r.records {
		fits := status == helm.PendingRollback || t.helmStatus(key) == helm.Deployed
		if fits && version < r.records[o.Key] && version > r.records[op.from] {
			op.from = key
		}
	}
	r.operation = op
}

// isUpgrading reports whether Helm is at work on a release, which may be nil. The restore point before a
// deletion is then in the middle of that work.
func (t *Tracker) isUpgrading(r *release) bool {
	return r != nil && r.operation != nil && t.step.seen.By.Sub(r.operation.seen) <= maxUpgrade &&
		t.helmStatus(r.operation.record.Key).IsPending()
}

// joinUpgrade gives the objects that an upgrade drops one cause.
func (t *Tracker) joinUpgrade(b beginning) {
	d, op := b.deletion, b.release.operation
	if d.Routine || !t.isUpgrading(b.release) || t.objects[op.from] == nil {
		return
	}
	if op.row == nil {
		op.row = &Deletion{Object: op.record.Ref, key: op.record.Key}
		op.row.Upgrade = &Upgrade{Release: b.release.name, from: op.from}
		if record, err := helm.ReadRecord(op.record); err == nil {
			op.manifest, _ = record.Objects() // without it, the marks and the time must do
		}
	}
	if op.manifest.Has(t.part.Reader, d.Object) { // somebody else has deleted it
		return
	}
	row, u := op.row, op.row.Upgrade
	if len(u.deletions) == 0 {
		row.Timeline, row.Before, row.number = d.Timeline, d.Before, d.number
		row.SeenAfter, row.SeenBy = d.SeenAfter, d.SeenBy
	}
	u.deletions, u.Dropped = append(u.deletions, d), append(u.Dropped, d.Object)
	d.parent, d.dropped = row, d
	switch {
	case d.Object.Is("", "secrets"), d.Object.Is("", "configmaps"):
		d.needsBackup = b.written > t.objects[op.from].written // somebody wrote it after Helm
	case converge.HoldsData(d.Object):
		d.needsBackup = true
	}
}

// judgeUpgrade completes a deletion whose losses are assigned.
func (t *Tracker) judgeUpgrade(d *Deletion) {
	u, r := d.Upgrade, t.releases[d.Upgrade.Release]
	u.Rollback, u.NeedBackup = 0, nil
	// Helm's command would move the objects of a release that Flux has installed into another namespace.
	if r != nil && r.marks == r.name && t.objects[d.key] != nil {
		u.Rollback = r.records[u.from]
	}
	gone := 0
	for _, dropped := range u.deletions {
		if v := t.objects[dropped.key]; v == nil || v.deletion != nil {
			gone++
		}
		if u.Rollback == 0 || dropped.needsBackup || slices.Contains(d.Replaced, dropped.Object) {
			u.NeedBackup = append(u.NeedBackup, dropped.Object)
		}
	}
	if gone == len(u.deletions) {
		d.State = Gone
	}
}
