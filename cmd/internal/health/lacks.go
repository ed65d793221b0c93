package health

import (
	"slices"

	"github.com/coreos/go-semver/semver"

	"etcd-steward/internal/probe"
)

// Each function here returns why a check lacks its facts, or "" if it has them.

const noMetrics = "no metrics"

func unless(known bool, reason string) string {
	if known {
		return ""
	}
	return reason
}

func lacksMetrics(a *probe.Answer) string { return unless(a.Metrics != nil, noMetrics) }

func lacksQuota(a *probe.Answer) string { return unless(a.Quota > 0 || a.Metrics != nil, noMetrics) }

func lacksClock(a *probe.Answer) string { return unless(a.ClockKnown, noMetrics) }

func lacksList(a *probe.Answer) string {
	return unless(a.Members != nil || a.Learner, "no member list")
}

func lacksVersion(a *probe.Answer) string {
	_, err := semver.NewVersion(a.Version)
	return unless(err == nil, "an unknown version")
}

func (j *judge) lacksMembers() string { return unless(len(j.agreed.Members) > 0, "no member list") }

func (j *judge) lacksPeerPort(a *probe.Answer) string {
	if len(j.agreed.Members) == 1 {
		return ""
	}
	if !a.PeerAsked {
		return "not tried"
	}
	return unless(a.PeerErr == nil || j.isNearPeers(), "none can be reached from here")
}

func (j *judge) lacksHash(a *probe.Answer) string {
	compared, _ := j.View.Compared()
	switch {
	case len(j.agreed.Members) == 1:
		return ""
	case a.Learner:
		return "a learner gives no hash"
	case !j.View.Hashed:
		return "no hash was requested"
	case len(j.ours()) == 1:
		return "no other member to compare with"
	case j.View.Kept && a.Hash != nil && compared > 1:
		return "too large for a fresh hash, so compared only as of a compaction"
	case j.View.Kept:
		return "too large for a fresh hash"
	case a.Hash == nil && a.AuthRefused:
		return "this user may not read hashes"
	case a.Hash == nil:
		return "no hash"
	}
	differently := func(b *probe.Answer) bool {
		return b.Hash != nil && (b.Hash.Revision != a.Hash.Revision || b.Hash.Compact != a.Hash.Compact)
	}
	return unless(compared > 1 && !slices.ContainsFunc(j.ours(), differently), "no hash to compare with")
}

// lacksCompaction needs one member only, since all compact together.
func (j *judge) lacksCompaction() string {
	return unless(slices.ContainsFunc(j.ours(), func(a *probe.Answer) bool {
		return a.Metrics != nil || a.Hash != nil || a.Revision < longHistory
	}), noMetrics)
}

// lacksV2 needs one member only, since all have the same keys.
func (j *judge) lacksV2() string {
	var why string
	for _, a := range j.ours() {
		if a.V2Err == nil {
			return ""
		}
		why = a.V2Err.Error()
	}
	return why
}

func (j *judge) lacksFiles() string {
	files := j.Examined.Unread
	if len(files) == 0 {
		return ""
	}
	return files[0].Path + " cannot be read"
}

func (j *judge) lacksBackups() string {
	switch b := j.Backup; {
	case b == nil:
		return "the store was not asked"
	case !b.Configured:
		return "no store is configured"
	case b.Err != nil:
		return "the store cannot be read"
	case b.Upkeep.Plan != nil && b.Upkeep.Plan.Phase == "":
		return "whether a plan is open cannot be read"
	}
	return ""
}
