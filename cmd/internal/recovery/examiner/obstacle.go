package examiner

import (
	"cmp"
	"context"
	"slices"

	"etcd-steward/cmd/internal/health/diagnosis"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/membership/pki/check"
)

// A Member is a master's etcd, with what has been found out about it.
type Member struct {
	Machine *host.Machine
	// Etcd is nil if the machine has none.
	Etcd  *host.Workload
	Start diagnosis.Start
	// Ended is the result of [diagnosis.Start.Ended].
	Ended *host.Cause
	Roles []check.Result
	// Doubt is that about an etcd that runs.
	Doubt Doubt
}

// FindObstacle adds to a master's facts what would keep its etcd from working, whatever its data. A disk
// that is not where the data is becomes one that was not checked.
func (m Member) FindObstacle(ctx context.Context, f *recovery.Master) {
	runs := f.Disk.State == recovery.InUse
	if !runs {
		m.findMisplaced(ctx, f)
	}
	if m.Etcd == nil || f.Blank {
		return
	}
	f.Obstacle = cmp.Or(f.Obstacle, m.Start.Obstacle(ctx, control.New(m.Machine), m.Ended))
	certificates, isObstacle := diagnosis.Certificates(m.Roles, m.Etcd)
	f.Certificates = certificates
	if isObstacle {
		f.Obstacle = cmp.Or(f.Obstacle, certificates)
	}
	if f.Disk.State == recovery.Sound || f.Disk.State == recovery.InUse {
		voters := recovery.Voters([]recovery.Master{*f})
		f.Obstacle = cmp.Or(Unreachable(m.Etcd, f.Disk, voters), f.Obstacle)
	}
	if runs {
		m.addDoubt(ctx, f)
		return
	}
	missing := diagnosis.MissingMount(m.Machine, m.Etcd)
	// An API server fills an empty etcd within seconds.
	if missing != nil && (hasNoKey(f.Disk) || IsNewborn(m.Machine, m.Etcd)) {
		misdirect(f, missing, missing.Text)
	}
}

// addDoubt also makes the doubt an obstacle if a mount or a setting brings the data back. New data would then
// go to the wrong place.
func (m Member) addDoubt(ctx context.Context, f *recovery.Master) {
	f.Doubt = m.Doubt.Cause
	isInUsualPlace := func(d EarlierData) bool { return slices.Contains(usualDirectories, d.Dir) }
	switch {
	case f.Doubt == nil:
	case f.Doubt.Kind == host.OfMount:
		f.Obstacle = f.Doubt
	case slices.ContainsFunc(m.Doubt.Earlier, isInUsualPlace):
		known := *f
		isBegunAnew := func(s recovery.Side) bool { return s.Has(f.Self) && s.Cluster == f.Disk.Cluster }
		known.Sides = slices.DeleteFunc(slices.Clone(f.Sides), isBegunAnew)
		setting := Misplaced(ctx, m.Machine, m.Etcd, known)
		f.Doubt, f.Obstacle = cmp.Or(setting, f.Doubt), cmp.Or(setting, f.Obstacle)
	}
}

// findMisplaced keeps a master from counting as one without data, if only etcd's settings are gone or wrong.
func (m Member) findMisplaced(ctx context.Context, f *recovery.Master) {
	isUnset := m.Etcd == nil || f.Packaged != nil
	hasNoLog := f.Disk.State == recovery.Damaged && f.Disk.Cluster == ""
	if (!hasNoLog && !hasNoKey(f.Disk)) || f.Disk.State == recovery.NotChecked || isUnset != f.Blank {
		return
	}
	cause := Misplaced(ctx, m.Machine, m.Etcd, *f)
	if cause != nil {
		misdirect(f, cause, "etcd's settings do not lead to it")
	}
}

// hasNoKey reports whether a stopped etcd's directory is known to have none.
func hasNoKey(d recovery.Disk) bool {
	return d.Revision <= 1 && (d.Revision != 0 || d.State != recovery.Damaged)
}

// misdirect records that the data is not in etcd's directory, which is then no evidence.
func misdirect(f *recovery.Master, cause *host.Cause, why string) {
	f.Obstacle = cause
	f.Disk = recovery.Disk{State: recovery.NotChecked, Dir: cmp.Or(f.Disk.Dir, "the data"), Unchecked: why}
}
