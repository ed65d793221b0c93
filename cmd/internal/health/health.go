package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/probe"
	"etcd-steward/membership"
	"etcd-steward/membership/pki/check"
)

// Severity says how bad a finding is.
type Severity int

// The severities. Info is worth knowing, and no reason to act now.
const (
	Info Severity = iota
	Warning
	Critical
)

var severities = []string{"info", "warning", "critical"}

// String returns the severity as a word.
func (s Severity) String() string { return severities[s] }

// MarshalText returns the severity as a word.
func (s Severity) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText parses the word.
func (s *Severity) UnmarshalText(text []byte) error {
	i := slices.Index(severities, string(text))
	if i < 0 {
		return fmt.Errorf("unknown severity %q: want one of %s", text, strings.Join(severities, ", "))
	}
	*s = Severity(i)
	return nil
}

// Confidence says how sure a finding is.
type Confidence string

// The confidences.
const (
	Certain  Confidence = "certain"
	Likely   Confidence = "likely"   // something temporary would look the same for a moment
	Possible Confidence = "possible" // other explanations are as good
)

// Finding is something that is wrong, or worth knowing.
type Finding struct {
	Severity Severity `json:"severity"`
	Kind     Kind     `json:"kind"`
	// Member is the member's name, its ID in hex if it has none, or an endpoint; "" for the cluster.
	Member   string `json:"member,omitempty"`
	MemberID string `json:"member_id,omitempty"` // in hex
	Text     string `json:"text"`                // one clause, whose subject may be the member
	Evidence string `json:"evidence,omitempty"`
	// Next has the next steps, separated by "; ", each with its command last. None would be refused for the
	// cluster as it was seen.
	Next hint.Text `json:"next,omitzero"`
	// Commands are steward's own in those steps, also where Next has `steward recover` in their place.
	Commands   []hint.Text `json:"commands,omitempty"`
	Confidence Confidence  `json:"confidence"`
	// NotReady is the line of stewardd's /readyz. It is set only if backups are stale or cannot be restored.
	NotReady string `json:"-"`
	// Cause is "" unless other findings can have the same.
	Cause Cause `json:"-"`

	check string // that must see the members to refute it; "" if none does
}

// advise gives a finding the steps to take by hand, or one command that covers them.
func (f *Finding) advise(byHand, covering hint.Text) {
	f.Next, f.Commands = covering.Or(byHand), commandLines(byHand)
}

// Input is what Judge judges.
type Input struct {
	Now  time.Time
	View *probe.View
	// History has the earlier views; nil: none. Judge first, then add the view to it.
	History *History
	// Certificates are those of configured files.
	Certificates []Certificate
	// Roles are the verdicts of `steward tls check` on the files of this machine.
	Roles []check.Result
	// Backup is the state of the cluster's backups; nil: not checked.
	Backup *Backup
	// Copies are the further stores.
	Copies []Copy
	// Standby is this machine's; nil: it has none.
	Standby *Standby
	// Jobs are the failing jobs of the masters' daemons.
	Jobs []FailingJob
	// Forced are etcds of this machine that form a new cluster whenever they start.
	Forced []host.Forced
	// Obstacle is what keeps this machine's etcd from working, if that explains other findings.
	Obstacle *host.Cause
	// Surplus is set if this machine's member is down, and has writes that its running cluster lacks.
	// Dispensable is why its data may give way to that cluster's.
	Surplus     *host.Cause
	Dispensable disk.Reason
	// AwaitsBackups says that the backups are about to be read, and may explain a new cluster ID.
	AwaitsBackups bool
	// Rejected are the programs of this machine's control plane that log that they are unauthorized.
	Rejected []string
	// LeftOut are the answers of members that the restore of this cluster has declared gone.
	LeftOut []*probe.Answer
	// Unrestorable is why a restore would refuse this machine; nil if it would not, or that is unknown.
	Unrestorable error
	// InstallerKey is the file of etcd's CA key, if this machine's installer needs it and it is missing or
	// belongs to another CA.
	InstallerKey string
	// Owner is the distribution that manages this machine's etcd, or nil.
	Owner *host.Distribution
	// Place is this machine's, for restores that are advised.
	Place membership.Place
	// Recover is the caller's way to say `steward recover`, if that has something to do or to ask. Findings
	// that it covers then name it. Without it, they have the steps to take by hand.
	Recover hint.Text
	// LedSince is how long ago the leader changed; 0: unknown.
	LedSince time.Duration
	// Examined has what only root can find out on this machine, and what could not be read there.
	Examined host.Examined
}

// Judge returns what is wrong, the worst first.
func Judge(in Input) []Finding { return Examine(in).Findings }

// Examine returns what is wrong, and the result of every check.
func Examine(in Input) (r Report) {
	j := &judge{Input: in}
	if v := in.View; v != nil {
		j.adviser = newAdviser(v, membership.Advise(v, in.Place, in.LedSince))
		for _, rule := range j.clusterRules() {
			r.Checks = append(r.Checks, j.check(rule, true))
		}
	}
	for _, rule := range j.otherRules() {
		r.Checks = append(r.Checks, j.check(rule, false))
	}
	j.faults()
	j.uniteCauses()
	j.uniteNoQuorum()
	j.uniteUnstored()
	j.setAside()
	slices.SortStableFunc(j.found, func(a, b Finding) int {
		return cmp.Or(cmp.Compare(b.Severity, a.Severity), cmp.Compare(order(a.Kind), order(b.Kind)),
			strings.Compare(a.Member, b.Member))
	})
	r.Findings = j.found
	return r
}

// Worst returns the worst severity; Info without findings.
func Worst(findings []Finding) Severity {
	worst := Info
	for _, f := range findings {
		worst = max(worst, f.Severity)
	}
	return worst
}

// judge collects the findings of one judgement.
type judge struct {
	Input
	adviser
	found []Finding
	// kubernetesExpired reports that a finding with CauseExpired is not about etcd's own certificates.
	kubernetesExpired bool
}

// A draft is the part of a finding that each rule writes.
type draft struct {
	Member, Text, Evidence, NotReady string

	Next       hint.Text
	Confidence Confidence
	Cause      Cause
	// Recoverable reports that `steward recover` takes or rules out the steps of Next, although the kind
	// lacks [TraitRecoverable].
	Recoverable bool
}

// add adds a finding about a member; ID 0 is the cluster.
func (j *judge) add(s Severity, k Kind, member uint64, d draft) {
	d.Next = j.Owner.Adapt(d.Next)
	if j.pods() != nil {
		d.Next = j.adviceInPods(k, member).Or(d.Next)
	} else if j.Backup != nil && !j.Backup.Configured {
		d.Next = j.withoutStore(d.Next)
	}
	var covering hint.Text
	if s > Info && (d.Recoverable || HasTrait(k, TraitRecoverable)) {
		covering = j.Recover
	}
	f := Finding{
		Severity: s, Kind: k, Member: d.Member, Text: d.Text, Evidence: d.Evidence, NotReady: d.NotReady,
		Confidence: cmp.Or(d.Confidence, Certain), Cause: d.Cause,
	}
	f.advise(d.Next, covering)
	if member != 0 {
		f.MemberID = fmt.Sprintf("%016x", member)
		f.Member = cmp.Or(f.Member, j.name(member))
	}
	// Two endpoints of one member, for example, lead to the same finding.
	if !slices.ContainsFunc(j.found, func(g Finding) bool {
		return g.Kind == f.Kind && g.Member == f.Member && g.MemberID == f.MemberID && g.Text == f.Text
	}) {
		j.found = append(j.found, f)
	}
}

// commandLines returns steward's commands in advice. Those that && joins stay one line, since the second
// one must not be copied alone.
func commandLines(next hint.Text) (all []hint.Text) {
	for _, c := range next.Commands() {
		line := hint.F("{%s}", c.Words)
		switch last := len(all) - 1; {
		case c.Words[0] != "steward":
		case last >= 0 && strings.Contains(next.String(), all[last].String()+" && "+c.String()):
			all[last] = hint.Join(" && ", all[last], line)
		default:
			all = append(all, line)
		}
	}
	return all
}

// span returns a duration for a sentence.
func span(d time.Duration) string {
	switch {
	case d >= 48*time.Hour:
		return fmt.Sprintf("%d days", int(d.Hours()/24))
	case d >= 2*time.Hour:
		return fmt.Sprintf("%d hours", int(d.Hours()))
	case d >= 2*time.Minute:
		return fmt.Sprintf("%d minutes", int(d.Minutes()))
	}
	return fmt.Sprintf("%d seconds", int(d.Seconds()))
}
