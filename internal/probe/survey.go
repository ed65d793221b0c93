package probe

import (
	"context"
	"math"
	"slices"
	"time"
)

const (
	// hashWithin bounds how long a backup waits for hashes.
	hashWithin = 5 * time.Second
	// tinyDatabase is the size up to which a hash takes about as long as a write's own fsync.
	tinyDatabase = 2 << 20
)

// AddHashes adds the hashes that cost writers nothing to a survey: those of tiny databases, or else those
// that members have kept of a compaction. If the survey suggests a difference, it asks as health does. A
// member without a hash is no error.
func AddHashes(ctx context.Context, access Access, v *View) {
	addHashes(ctx, access, v, tinyDatabase)
}

// AddQuickHashes is AddHashes for a rare occasion. It always asks as health does.
func AddQuickHashes(ctx context.Context, access Access, v *View) {
	addHashes(ctx, access, v, math.MaxInt64)
}

func addHashes(ctx context.Context, access Access, v *View, keptAbove int64) {
	c := SidesOf(v)
	o := Options{GivenOnly: true, Hash: true, Harmless: true, HashTimeout: hashWithin}
	suspect := len(c.Differences) > 0 || slices.ContainsFunc(c.answers, isAlarmed)
	access.Endpoints = nil
	for _, a := range c.answers {
		if a.Quorum { // any other would be waited for again
			access.Endpoints = append(access.Endpoints, a.Endpoint)
			o.KeptOnly = o.KeptOnly || !suspect && a.DBInUse > keptAbove
		}
	}
	if len(access.Endpoints) < 2 {
		return
	}
	hashed, err := Look(ctx, access, o)
	if err == nil {
		CopyHashes(v, hashed)
	}
}

func isAlarmed(a *Answer) bool {
	return slices.ContainsFunc(a.Alarms, func(alarm Alarm) bool { return alarm.Kind == "CORRUPT" })
}

// WholeView returns a survey of all members, given one of the local member alone. A master may be unable to
// reach the others, so they get little time. If they say nothing of that member, it returns the given survey.
func WholeView(ctx context.Context, access Access, local *View) *View {
	own := local.Answering()
	if len(own) != 1 || len(own[0].Members) < 2 {
		return local
	}
	access.Timeout = time.Second
	v, err := Look(ctx, access, Options{})
	if err != nil {
		return local
	}
	again := v.ByID(own[0].MemberID)
	if again == nil || v.Agreed().ClusterID != own[0].ClusterID || again.Quorum != own[0].Quorum {
		return local
	}
	return v
}
