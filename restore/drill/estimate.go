package drill

import (
	"fmt"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/internal/term"
	"etcd-steward/restore"
)

// Describe returns one line that says when a restore was last rehearsed, and how long it took; "" without
// any drill. The drills are those that [coord.Marks.Drills] returned.
func Describe(drills []coord.Drill, now time.Time) string {
	text := ""
	if d, ok := coord.StandingDrillFailure(drills); ok {
		text = fmt.Sprintf("A drill FAILED %s ago on %s: %s.", term.Age(now.Sub(d.At)), d.Host, d.Problem)
	}
	d, ok := coord.LastProvenDrill(drills)
	if !ok {
		return text
	}
	if text != "" {
		text += " "
	}
	api := ""
	if d.NoAPI != "" {
		api = "; API not rehearsed"
	}
	return text + fmt.Sprintf("Last rehearsed by a drill %s ago on %s: %s restored in %s%s.",
		term.Age(now.Sub(d.At)), d.Host, term.Bytes(d.Bytes), term.Seconds(d.RestoreSeconds), api)
}

// fixedBytes is the size below which a drill's time says nothing about its rate.
const fixedBytes = 64 << 20

// Estimate returns the times that a machine like that of a drill needs for a database of this size. Part of
// them is fixed, so a smaller database is not assumed to be faster.
func Estimate(d coord.Drill, bytes int64) restore.Trial {
	scale, boot := max(1, float64(bytes)/float64(max(d.Bytes, fixedBytes))), 0.0
	for _, p := range d.Phases {
		if p.Name == "boot" {
			boot = min(p.Seconds, d.RestoreSeconds)
		}
	}
	return restore.Trial{RebuildSeconds: scale * (d.RestoreSeconds - boot), BootSeconds: scale * boot}
}
