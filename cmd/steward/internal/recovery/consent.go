package recovery

import (
	"encoding/json"
	"path/filepath"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/rootdir"
)

const (
	// consentFile is in the state directory. One is enough, since a cluster has one open plan.
	consentFile = "consent.json"
	maxConsent  = 64 << 10
)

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
	text, err := json.Marshal(Consent{Plan: p.ID, Revision: int64(r.present.revision), Point: point})
	dir := ""
	if err == nil {
		dir, err = rootdir.MakeState(r.StateDir)
	}
	if err == nil {
		err = atomicfile.Write(filepath.Join(dir, consentFile), text, 0o600)
	}
	if err != nil {
		r.Note("warning: %v", err)
	}
}

// ReadConsent returns the zero value unless a plan was confirmed on this machine.
func ReadConsent(stateDir, id string) (c Consent) {
	dir, err := rootdir.OpenState(stateDir)
	if err != nil {
		return Consent{}
	}
	text, err := rootdir.ReadFile(filepath.Join(dir, consentFile), maxConsent)
	if err != nil || json.Unmarshal(text, &c) != nil || c.Plan != id {
		return Consent{}
	}
	return c
}
