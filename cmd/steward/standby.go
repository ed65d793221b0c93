package main

import (
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/internal/checkup"
	"etcd-steward/internal/term"
	"etcd-steward/membership/health"
)

func noStandbyFlag() cli.Flag {
	return boolFlag("no-standby", "read everything from the store, not from this machine's standby")
}

// standbyToUse returns the directory of the cluster's standby; "" if there is none, or with --no-standby.
func standbyToUse(s *session) string {
	cl, err := s.cluster()
	if err != nil || s.Bool("no-standby") {
		return ""
	}
	return cl.StandbyDir()
}

// standbyStatus returns the state of the cluster's standby; nil without one.
func standbyStatus(s *session) *health.Standby { return checkup.ReadStandby(standbyToUse(s)) }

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
