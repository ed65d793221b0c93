package health

import "slices"

// symptoms are the findings that a fault of one etcd can explain.
var symptoms = []Kind{
	NoAnswer, QuorumLost, NoLeader, "read-fails", "fault-tolerance", "member-stuck", "unreachable", "endpoint",
	"peer-unreachable", "lag", "slow-fsync", "slow-commit",
}

// faults judges what this machine shows about its own etcd. The fault that leads takes the severity of its
// symptoms, and gives them its remedy.
func (j *judge) faults() {
	for _, fault := range j.Examined.Faults {
		severity, kind := Warning, Kind("member-fault")
		d := draft{Member: fault.Member, Text: fault.Text, Evidence: fault.Evidence, Next: fault.Next}
		if fault.IsSlowDisk {
			kind = "slow-fsync"
		}
		for i, f := range j.found {
			isOwn := f.MemberID == "" || f.Member == fault.Member
			if fault.Leads && isOwn && f.Severity > Info && slices.Contains(symptoms, f.Kind) {
				severity, j.found[i].Cause = max(severity, f.Severity), CauseObstacle
			}
		}
		if fault.Leads {
			d.Cause = CauseObstacle
		}
		j.add(severity, kind, 0, d)
	}
	if f := j.Examined.ControlPlane; f != nil {
		j.add(Warning, "control-plane", 0, draft{Text: f.Text, Evidence: f.Evidence, Next: f.Next})
	}
}
