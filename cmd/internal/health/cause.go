package health

import (
	"slices"
	"strings"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
)

// A Cause is shared by findings that one remedy ends. Screens show them as one.
type Cause string

// The causes.
const (
	CauseExpired    Cause = "expired certificates"
	CauseObstacle   Cause = "etcd cannot start"
	CauseSplitBrain Cause = "split brain"
	causeSurplus    Cause = "lost data"
	causeForced     Cause = "forced member"
	causeCutOff     Cause = "cut off"
	causeNoPod      Cause = "no pod serves"
	causeNoQuorum   Cause = "no quorum"
)

// IsDiagnosis reports whether health has found why etcd fails. The other causes only group symptoms, or come
// from this machine's examination.
func (c Cause) IsDiagnosis() bool {
	return slices.Contains([]Cause{CauseExpired, CauseSplitBrain, causeSurplus, causeForced, causeCutOff}, c)
}

// unite gives one cause and its remedy to the findings that have it already, and to those of some kinds.
// Their own advice would treat a symptom, and could contradict the remedy.
func (j *judge) unite(cause Cause, next hint.Text, symptoms ...Kind) {
	covering := j.Recover
	if cause == CauseObstacle && j.Obstacle.ID != host.AddressChanged { // only a person removes it
		covering = hint.Text{}
	}
	for i, f := range j.found {
		if f.Cause == cause || slices.Contains(symptoms, f.Kind) {
			f.Cause = cause
			f.advise(next, covering)
			j.found[i] = f
		}
	}
}

// uniteCauses follows all checks.
func (j *judge) uniteCauses() {
	if j.pods() != nil { // the other causes have their remedies on a master
		if j.View != nil && len(j.up) == 0 {
			j.unite(causeNoPod, j.regainQuorum(), NoAnswer, "endpoint")
		}
		j.uniteCutOff()
		j.replacedInPods()
		return
	}
	silence := []Kind{NoAnswer, "endpoint", "unreachable"}
	if len(j.up) > 0 {
		silence = nil
	}
	recovery := hint.F("restart nothing: {steward tls recover}")
	if j.kubernetesExpired {
		recovery = hint.F("restart nothing: {steward tls recover --kubernetes}")
	}
	switch o := j.Obstacle; {
	case o != nil && o.ID != host.KubeletExpired:
		j.unite(CauseObstacle, o.Next(), silence...)
		j.unite(CauseExpired, recovery)
	case o != nil, j.showsExpired():
		j.unite(CauseExpired, recovery, silence...)
	default:
		j.unite(CauseExpired, recovery)
	}
	if j.Surplus != nil { // they would advise replacing the member
		j.unite(causeSurplus, j.Surplus.Next(), "unreachable", "never-started", "fault-tolerance", "endpoint")
	}
	j.keepForcedOut()
	j.uniteCutOff()
	j.splitBrain()
}

// showsExpired reports whether a member runs with an expired certificate.
func (j *judge) showsExpired() bool {
	if j.View == nil {
		return false
	}
	for _, a := range j.View.Answers {
		if len(a.Certificates) > 0 && j.Now.After(a.Certificates[0].NotAfter) {
			return true
		}
	}
	return false
}

// symptoms are the findings that a fault of one etcd can explain.
var symptoms = []Kind{
	NoAnswer, QuorumLost, NoLeader, "read-fails", "fault-tolerance", "member-stuck", "unreachable", "endpoint",
	"peer-unreachable", "lag", "slow-fsync", "slow-commit",
}

// faults judges what this machine shows about its own etcd. The one that is the obstacle takes the severity
// of its symptoms, and gives them its remedy.
func (j *judge) faults() {
	for _, fault := range j.Examined.Faults {
		severity, kind := Warning, Kind("member-fault")
		d, leads := draftOf(&fault), j.Obstacle.Is(fault)
		d.Member = j.Examined.Member
		if fault.ID == host.SlowDisk {
			kind = "slow-fsync"
		}
		for i, f := range j.found {
			isOwn := f.MemberID == "" || f.Member == d.Member
			if leads && isOwn && f.Severity > Info && slices.Contains(symptoms, f.Kind) {
				severity, j.found[i].Cause = max(severity, f.Severity), CauseObstacle
			}
		}
		if leads {
			d.Cause = CauseObstacle
		}
		j.add(severity, kind, 0, d)
	}
	if f := j.Examined.ControlPlane; f != nil {
		j.add(Warning, "control-plane", 0, draftOf(f))
	}
}

func draftOf(c *host.Cause) draft {
	evidence := slices.DeleteFunc([]string{c.Output, c.File, c.Likely}, func(s string) bool { return s == "" })
	return draft{Text: c.Text, Evidence: strings.Join(evidence, "; "), Next: c.Next()}
}
