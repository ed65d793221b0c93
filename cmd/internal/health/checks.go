package health

import (
	"cmp"
	"slices"
	"strings"

	"github.com/coreos/go-semver/semver"

	"etcd-steward/internal/probe"
)

// Result is the outcome of a check.
type Result string

// The results. A check that has found a fault has failed, even if it could not see everything.
const (
	Passed     Result = "passed"
	Failed     Result = "failed"
	NotChecked Result = "not-checked"
)

// Check is the outcome of one of the checks. Scripts may compare its name.
type Check struct {
	Name      string     `json:"name"`
	Result    Result     `json:"result"`
	Omissions []Omission `json:"not_checked,omitempty"`
}

// Omission is what a check could not see.
type Omission struct {
	Members []string `json:"members,omitempty"` // none: it is about the cluster
	Reason  string   `json:"reason"`
}

// Report is the result of Examine.
type Report struct {
	Findings []Finding // the worst first
	Checks   []Check
}

// A rule is how a check is made. Each says what it needs, so that a missing fact cannot pass for a good one.
type rule struct {
	name string
	// ofEach says that the check needs the answer of every member.
	ofEach bool
	// lacks returns why an answer does not have what the check reads; "" if it has. It may be nil.
	lacks func(*probe.Answer) string
	// blind is why nothing at all can be checked; "" if something can.
	blind string
	steps []func()
}

const dataCheck = "data"

// clusterRules are the checks of the members' answers.
func (j *judge) clusterRules() []rule {
	return []rule{
		{name: "members", ofEach: true, steps: []func(){j.reach, j.unseen}},
		{name: "quorum", blind: j.lacksMembers(), steps: []func(){j.quorum}},
		{name: "raft", ofEach: true, lacks: lacksList, steps: []func(){
			j.membership, j.learners, j.leader, j.stuck, j.flapping, j.lag,
		}},
		{name: "peer-ports", ofEach: true, lacks: j.lacksPeerPort, steps: []func(){j.peers}},
		{name: dataCheck, ofEach: true, lacks: j.lacksHash, steps: []func(){
			j.differences, j.surplus, j.beganEmpty, j.hashes, j.past,
		}},
		{name: "alarms", steps: []func(){j.alarms}},
		{name: "quota", ofEach: true, lacks: lacksQuota, steps: []func(){j.size, j.fragments}},
		{name: "compaction", blind: j.lacksCompaction(), steps: []func(){j.compaction}},
		{name: "versions", ofEach: true, lacks: lacksVersion, steps: []func(){j.versions, j.unrecordedUsers}},
		{name: "disks", ofEach: true, lacks: lacksMetrics, steps: []func(){j.disks}},
		{name: "clocks", ofEach: true, lacks: lacksClock, steps: []func(){j.clocks}},
		{name: "v2-keys", blind: j.lacksV2(), steps: []func(){j.v2Keys}},
	}
}

// otherRules are the checks that also work if no member answers.
func (j *judge) otherRules() []rule {
	backups := func() {
		if j.Backup != nil {
			backupJudge{j, *j.Backup}.judgeAll()
		}
		judgeCopies(j)
		judgeStandby(j)
	}
	return []rule{
		{name: "certificates", ofEach: true, steps: []func(){j.certificates, func() { judgeRoles(j) }}},
		{name: "this-machine", blind: j.lacksFiles(), steps: []func(){j.forced, j.installer, j.unrestorable}},
		{name: "backups", blind: j.lacksBackups(), steps: []func(){backups, j.jobs}},
	}
}

func (j *judge) check(r rule, needsAnswer bool) Check {
	before := len(j.found)
	for _, step := range r.steps {
		step()
	}
	for i := before; i < len(j.found); i++ {
		// History keeps events for a fixed time, and the caller keeps comparisons of data.
		if r.name != dataCheck && (needsAnswer || j.found[i].MemberID != "") {
			j.found[i].check = r.name
		}
	}
	c := Check{Name: r.name, Result: Passed}
	switch {
	case (needsAnswer || r.ofEach) && len(j.up) == 0:
		c.Omissions = []Omission{{Reason: "no member answers"}}
	case r.blind != "":
		c.Omissions = []Omission{{Reason: r.blind}}
	case r.ofEach:
		c.Omissions = j.omissions(r)
	}
	switch {
	case Worst(j.found[before:]) > Info:
		c.Result = Failed
	case len(c.Omissions) > 0:
		c.Result = NotChecked
	}
	return c
}

// omissions returns the members that a rule could not check, by reason.
func (j *judge) omissions(r rule) (all []Omission) {
	add := func(id uint64, reason string) {
		i := slices.IndexFunc(all, func(g Omission) bool { return g.Reason == reason })
		if i < 0 {
			i, all = len(all), append(all, Omission{Reason: reason})
		}
		all[i].Members = append(all[i].Members, j.name(id))
		slices.Sort(all[i].Members)
	}
	for _, m := range j.agreed.Members {
		if !j.answers(m) {
			add(m.ID, "no answer from here")
		}
	}
	for _, a := range j.ours() {
		if r.lacks != nil && r.lacks(a) != "" {
			add(a.MemberID, r.lacks(a))
		}
	}
	if why := j.lacksMembers(); why != "" {
		all = append(all, Omission{Reason: why})
	}
	return all
}

// NotChecked returns what the checks could not see, in one line; "" if they saw everything.
func (r Report) NotChecked() string {
	type group struct {
		omission Omission
		checks   []string
	}
	var groups []group
	for _, c := range r.Checks {
		for _, g := range c.Omissions {
			i := slices.IndexFunc(groups, func(o group) bool {
				return o.omission.Reason == g.Reason && slices.Equal(o.omission.Members, g.Members)
			})
			if i < 0 {
				i, groups = len(groups), append(groups, group{omission: g})
			}
			groups[i].checks = append(groups[i].checks, strings.ReplaceAll(c.Name, "-", " "))
		}
	}
	var parts []string
	for _, g := range groups {
		what, who := strings.Join(g.checks, ", "), strings.Join(g.omission.Members, ", ")
		switch {
		case g.checks[0] == "members":
			what = cmp.Or(who, "the members")
		case who != "":
			what += " of " + who
		}
		parts = append(parts, what+" ("+g.omission.Reason+")")
	}
	return strings.Join(parts, "; ")
}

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

// Unrefuted returns the findings of an earlier report that this one lacks only because their check could not
// run. They still hold.
func (r Report) Unrefuted(earlier []Finding) []Finding {
	return slices.DeleteFunc(slices.Clone(earlier), func(old Finding) bool {
		isRepeated := func(f Finding) bool { return f.Kind == old.Kind && f.MemberID == old.MemberID }
		isBlind := func(c Check) bool {
			return c.Name == old.check && slices.ContainsFunc(c.Omissions, old.isOmitted)
		}
		// An answer refutes silence, whatever it lacks.
		hasAnswered := old.Kind == NoAnswer || old.Kind == "endpoint"
		return old.Severity == Info || hasAnswered || slices.ContainsFunc(r.Findings, isRepeated) ||
			!slices.ContainsFunc(r.Checks, isBlind)
	})
}

// isOmitted reports whether a check has missed the whole cluster, or the finding's member.
func (f Finding) isOmitted(o Omission) bool {
	return len(o.Members) == 0 || slices.Contains(o.Members, f.Member)
}
