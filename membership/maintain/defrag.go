package maintain

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
)

// Rule selects the members that are worth a defragmentation.
type Rule struct {
	All bool
	// MinSize (bytes) and MinFree (share of the file, 0 to 1) must both be reached; 0 is the default.
	MinSize int64
	MinFree float64
	// QuotaShare is the share of the quota above which a member is defragmented if anything is free; 0 is the
	// default.
	QuotaShare float64
}

// The defaults of a rule: those of OpenShift's operator, and the share of the quota at which one should act.
const (
	DefaultMinSize    = 100 << 20
	DefaultMinFree    = 0.45
	DefaultQuotaShare = 0.80
)

// Step is the defragmentation of one member.
type Step struct {
	Member   uint64        `json:"-"`
	ID       string        `json:"id"`
	Name     string        `json:"name"`
	Endpoint string        `json:"endpoint"`
	Leader   bool          `json:"leader"` // another member leads first
	Size     int64         `json:"size"`
	InUse    int64         `json:"in_use"`
	Quota    int64         `json:"quota,omitempty"`
	Why      string        `json:"why"`
	Limit    time.Duration `json:"-"` // how long to wait for it
}

// Left is a member that is not defragmented.
type Left struct {
	Name string `json:"name"`
	Why  string `json:"why"`
}

// Defrag is the plan of a rolling defragmentation.
type Defrag struct {
	Steps []Step `json:"steps"`
	Left  []Left `json:"left,omitempty"`
	// Single: the cluster has one voter, and does not answer meanwhile.
	Single bool `json:"single_member"`
	// Idle: writes are refused anyway, so a member that does not answer costs nothing.
	Idle bool `json:"idle,omitempty"`
	// MovesLeader: the last member leads, and another one can.
	MovesLeader bool `json:"moves_leader"`
}

// PlanDefrag plans followers first, those with the most free space before the others, and the leader last.
func PlanDefrag(v *probe.View, r Rule) Defrag {
	r.MinSize, r.MinFree = cmp.Or(r.MinSize, DefaultMinSize), cmp.Or(r.MinFree, DefaultMinFree)
	r.QuotaShare = cmp.Or(r.QuotaShare, DefaultQuotaShare)
	agreed := v.Agreed()
	var d Defrag
	voters := 0
	for _, m := range agreed.Members {
		if !m.Learner {
			voters++
		}
		name, a, why, worth := agreed.NameOf(m.ID), v.ByID(m.ID), "", false
		switch {
		case a == nil || a.ClusterID != agreed.ClusterID:
			why = "it does not answer"
		case m.Learner:
			why = "it is a learner"
		default:
			why, worth = r.isWorth(a)
		}
		if !worth {
			d.Left = append(d.Left, Left{name, why})
			continue
		}
		d.Steps = append(d.Steps, Step{
			Member: m.ID, ID: fmt.Sprintf("%016x", m.ID), Name: name, Endpoint: a.Endpoint,
			Leader: m.ID == agreed.Leader,
			Size:   a.DBSize, InUse: a.DBInUse, Quota: a.Quota, Why: why, Limit: limitOf(a.DBInUse),
		})
	}
	slices.SortStableFunc(d.Steps, func(a, b Step) int {
		if a.Leader != b.Leader {
			return map[bool]int{true: 1, false: -1}[a.Leader]
		}
		return cmp.Compare(b.Size-b.InUse, a.Size-a.InUse)
	})
	d.Single = voters == 1
	d.MovesLeader = voters > 1 && len(d.Steps) > 0 && d.Steps[len(d.Steps)-1].Leader
	return d
}

// isWorth reports whether a member is worth a defragmentation, and why.
func (r Rule) isWorth(a *probe.Answer) (string, bool) {
	free, share := FreeShare(a), 0.0
	if a.Quota > 0 {
		share = float64(a.DBSize) / float64(a.Quota)
	}
	text := fmt.Sprintf("%.0f %% of %s free", free*100, term.Bytes(a.DBSize))
	switch {
	case r.All || a.DBSize >= r.MinSize && free >= r.MinFree:
		return text, true
	case share > r.QuotaShare && a.DBSize > a.DBInUse:
		return fmt.Sprintf("%s, at %.0f %% of its quota", text, share*100), true
	case a.DBSize < r.MinSize:
		return fmt.Sprintf("%s, less than %s", term.Bytes(a.DBSize), term.Bytes(r.MinSize)), false
	}
	return fmt.Sprintf("%s, less than %.0f %%", text, r.MinFree*100), false
}

// FreeShare returns which part of a member's database file is free, from 0 to 1.
func FreeShare(a *probe.Answer) float64 {
	if a.DBSize <= 0 || a.DBInUse < 0 || a.DBInUse > a.DBSize {
		return 0
	}
	return 1 - float64(a.DBInUse)/float64(a.DBSize)
}

// limitOf returns how long to wait for a defragmentation, which copies the data in use. The member finishes
// it in any case.
func limitOf(inUse int64) time.Duration {
	const perSecond = 50 << 20
	return 30*time.Second + time.Duration(max(0, inUse)/perSecond)*time.Second
}
