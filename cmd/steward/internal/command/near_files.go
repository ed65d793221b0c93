package command

import (
	"errors"
	"slices"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/hint"
)

// A typedPoint is the flags of a restore point, and the time that they name.
type typedPoint struct {
	flags *PointOptions
	time  time.Time
	// timeFlag is that of flags, or --since.
	timeFlag *string
}

// adviseNearFiles returns this command with an imported file in place of a refused point. It returns nothing
// for any other error. It drops --yes, since nobody has agreed to the file yet.
func (c *Call) adviseNearFiles(err error) hint.Text {
	near, isNear := errors.AsType[*object.NearFilesError](err)
	if !isNear || len(c.points) == 0 {
		return hint.Text{}
	}
	// A step of this command has parsed a relative time again, and then no point has the same.
	i := slices.IndexFunc(c.points, func(p typedPoint) bool { return p.time.Equal(near.Asked) })
	o := c.points[max(i, 0)].flags
	return near.Advice(func(id object.SnapshotID) hint.Text {
		selection := []string{string(id)} // without a flag for it, the backup is the argument
		if flag := c.FlagName(&o.ID); flag != "" {
			selection = []string{flag, string(id)}
		}
		return hint.F("{%s %s %s %s %s}", program, c.spec.path, c.Arguments, selection,
			c.RepeatAll(&o.ID, &o.Time, &o.Timeline, &c.Flags.Yes))
	})
}
