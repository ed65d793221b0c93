package history

import (
	"slices"
	"time"

	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/helm"
)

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
