package checkup

import (
	"errors"
	"io/fs"

	"etcd-steward/backup/standby"
	"etcd-steward/cmd/internal/health"
)

func (k *Checkup) standby() *health.Standby { return ReadStandby(k.Cluster.StandbyDir()) }

// ReadStandby returns the state of the standby in dir; nil if dir is "", or if this user cannot read it.
func ReadStandby(dir string) *health.Standby {
	if dir == "" {
		return nil
	}
	s, err := standby.ReadStatus(dir)
	switch {
	case errors.Is(err, fs.ErrPermission):
		return nil
	case err != nil:
		return &health.Standby{Problem: err.Error()}
	}
	return StandbyOf(s)
}

// StandbyOf converts a standby's status for package health.
func StandbyOf(s standby.Status) *health.Standby {
	out := &health.Standby{
		Revision: int64(s.Revision), Updated: s.Updated, Proven: s.Proven,
		ProvenRevision: int64(s.ProvenRevision), Problem: s.Problem,
	}
	if s.Divergence != nil {
		out.Divergence = s.Divergence.String()
	}
	return out
}
