package session

import (
	"cmp"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/health/checkup"
)

// StandbyOptions say how a command uses this machine's standby.
type StandbyOptions struct{ Use, Skip bool }

// Cache returns the directory of the standby whose cached snapshot is read; "" for none.
func (o *StandbyOptions) Cache(s *Session) string {
	if o.Skip {
		return ""
	}
	return standbyDir(s)
}

// standbyDir returns the directory of the cluster's standby; "" if there is none.
func standbyDir(s *Session) string {
	cl, err := s.Cluster()
	if err != nil {
		return ""
	}
	return cl.StandbyDir()
}

// Dir returns the directory for --standby; "" without the flag. No signature covers a standby's
// database, and the daemon's user can write it, so it is never used unasked.
func (o *StandbyOptions) Dir(s *Session) (string, error) {
	if !o.Use {
		return "", nil
	}
	if o.Skip {
		return "", s.Usage("--standby and --no-standby are mutually exclusive")
	}
	if dir := standbyDir(s); dir != "" {
		return dir, nil
	}
	_, err := s.Cluster()
	return "", cmp.Or(err, s.Usage("--standby requires standby.dir in this machine's configuration"))
}

// StandbyStatus returns the state of the cluster's standby; nil without one.
func StandbyStatus(s *Session) *health.Standby { return checkup.ReadStandby(standbyDir(s)) }
