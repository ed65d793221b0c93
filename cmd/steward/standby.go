package main

import (
	"cmp"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/internal/checkup"
	"etcd-steward/internal/term"
	"etcd-steward/membership/health"
)

func standbyFlag() cli.Flag {
	return boolFlag("standby", "start from the standby's database, and trust stewardd not to have forged it")
}

func noStandbyFlag() cli.Flag {
	return boolFlag("no-standby", "download the snapshot even if this machine's standby has cached it")
}

// standbyCache returns the directory of the standby whose cached snapshot is read; "" for none.
func standbyCache(s *session) string {
	if s.Bool("no-standby") {
		return ""
	}
	return standbyDir(s)
}

// standbyDir returns the directory of the cluster's standby; "" if there is none.
func standbyDir(s *session) string {
	cl, err := s.cluster()
	if err != nil {
		return ""
	}
	return cl.StandbyDir()
}

// standbyToUse returns the directory for --standby; "" without the flag. No signature covers a standby's
// database, and the daemon's user can write it, so it is never used unasked.
func standbyToUse(s *session) (string, error) {
	if !s.Bool("standby") {
		return "", nil
	}
	if s.Bool("no-standby") {
		return "", s.usage("--standby and --no-standby are mutually exclusive")
	}
	if dir := standbyDir(s); dir != "" {
		return dir, nil
	}
	_, err := s.cluster()
	return "", cmp.Or(err, s.usage("--standby requires standby.dir in this machine's configuration"))
}

// standbyStatus returns the state of the cluster's standby; nil without one.
func standbyStatus(s *session) *health.Standby { return checkup.ReadStandby(standbyDir(s)) }

// standbyLine says how far the standby is, and when it was last proven.
func standbyLine(p *term.Page, s *health.Standby, now time.Time) {
	if s == nil {
		return
	}
	p.Line("")
	switch {
	case s.Divergence != "":
		p.Line("Standby: DIVERGED: %s.", s.Divergence)
	case s.Revision == 0:
		p.Line("Standby: no database yet.")
	case s.Proven.IsZero():
		p.Line("Standby: revision %d, not proven yet.", s.Revision)
	default:
		p.Line("Standby: revision %d, proven %s ago (revision %d).", s.Revision, term.Age(now.Sub(s.Proven)),
			s.ProvenRevision)
	}
}
