package examiner

import (
	"cmp"
	"context"

	"etcd-steward/cmd/internal/incident"
	"etcd-steward/cmd/internal/incident/diagnosis"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/setup"
	"etcd-steward/membership/pki/check"
)

// A Member is a master's etcd, with what has been found out about it.
type Member struct {
	Machine *host.Machine
	// Etcd is nil if the machine has none.
	Etcd  *host.Workload
	Start diagnosis.Start
	// Ended is the result of [diagnosis.Start.Ended].
	Ended *incident.Cause
	Roles []check.Result
}

// FindObstacle adds to a master's facts what would keep its etcd from working, whatever its data. A disk
// that is not where the data is becomes one that was not checked.
func (m Member) FindObstacle(ctx context.Context, f *incident.Master) {
	m.findMisplaced(ctx, f)
	if m.Etcd == nil || f.Blank {
		return
	}
	f.Obstacle = cmp.Or(f.Obstacle, m.Start.Obstacle(ctx, setup.NewControl(m.Machine), m.Ended))
	certificates, isObstacle := diagnosis.Certificates(m.Roles, m.Etcd)
	f.Certificates = certificates
	if isObstacle {
		f.Obstacle = cmp.Or(f.Obstacle, certificates)
	}
	if f.Disk.State == incident.Sound || f.Disk.State == incident.InUse {
		voters := incident.Voters([]incident.Master{*f})
		f.Obstacle = cmp.Or(Unreachable(m.Etcd, f.Disk, voters), f.Obstacle)
	}
	missing := diagnosis.MissingMount(m.Machine, m.Etcd)
	// An API server fills an empty etcd within seconds.
	if missing != nil && (hasNoKey(f.Disk) || IsNewborn(m.Machine, m.Etcd)) {
		misdirect(f, missing, missing.Text)
	}
}

// findMisplaced keeps a master from counting as one without data, if only etcd's settings are gone or wrong.
func (m Member) findMisplaced(ctx context.Context, f *incident.Master) {
	hasNoLog := f.Disk.State == incident.Damaged && f.Disk.Cluster == ""
	if (!hasNoLog && !hasNoKey(f.Disk)) || f.Disk.State == incident.NotChecked || (m.Etcd == nil) != f.Blank {
		return
	}
	cause := Misplaced(ctx, m.Machine, m.Etcd, *f)
	if cause != nil {
		misdirect(f, cause, "etcd's settings do not lead to it")
	}
}

// hasNoKey reports whether etcd's directory is known to have none. One that has some is where the data is,
// whatever /etc/fstab or another directory says.
func hasNoKey(d incident.Disk) bool {
	isUnread := d.Revision == 0 && (d.State == incident.InUse || d.State == incident.Damaged)
	return d.Revision <= 1 && !isUnread
}

// misdirect records that the data is not in etcd's directory, which is then no evidence.
func misdirect(f *incident.Master, cause *incident.Cause, why string) {
	f.Obstacle = cause
	if f.Disk.State != incident.InUse {
		f.Disk = incident.Disk{State: incident.NotChecked, Dir: cmp.Or(f.Disk.Dir, "the data"), Unchecked: why}
	}
}
