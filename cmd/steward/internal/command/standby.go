package command

import (
	"cmp"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/internal/checkup"
	"etcd-steward/membership/health"
)

func StandbyFlag() cli.Flag {
	return BoolFlag("standby", "start from the standby's database, and trust stewardd not to have forged it")
}

func NoStandbyFlag() cli.Flag {
	return BoolFlag("no-standby", "download the snapshot even if this machine's standby has cached it")
}

// StandbyCache returns the directory of the standby whose cached snapshot is read; "" for none.
func StandbyCache(s *Session) string {
	if s.Bool("no-standby") {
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

// StandbyToUse returns the directory for --standby; "" without the flag. No signature covers a standby's
// database, and the daemon's user can write it, so it is never used unasked.
func StandbyToUse(s *Session) (string, error) {
	if !s.Bool("standby") {
		return "", nil
	}
	if s.Bool("no-standby") {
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
