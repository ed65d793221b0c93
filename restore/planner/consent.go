package planner

import (
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
)

// consentFile is in the state directory. One is enough, since a cluster has one open plan.
const consentFile = "consent.json"

// A Consent is the situation in which a person has agreed to the last restore that was planned here.
type Consent struct {
	Plan string `json:"plan"`
	// Revision is etcd's at that moment; 0 if it is unknown.
	Revision int64 `json:"revision"`
	// Point has the flags that named the restore point.
	Point string `json:"point,omitempty"`
}

// KeepConsent only warns of an error. Without the file, all writes after the restore point count as new.
func (r *Restoration) KeepConsent(p *plan.Plan, point string) {
	c := Consent{Plan: p.ID, Revision: int64(r.present.revision), Point: point}
	err := atomicfile.WriteState(r.StateDir, consentFile, c)
	if err != nil {
		term.Warn(r.Note, "%v", err)
	}
}

// ReadConsent returns the zero value unless a plan was confirmed on this machine.
func ReadConsent(stateDir, id string) Consent {
	c, err := atomicfile.ReadState[Consent](stateDir, consentFile)
	if err != nil || c.Plan != id {
		return Consent{}
	}
	return c
}
