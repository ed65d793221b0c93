package restores

import (
	"slices"
	"strings"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
)

// A direction is one of the two ways out of a restore that is in progress.
type direction struct {
	command hint.Text
	goal    plan.Phase
	// settled is the phase in which other masters may have left the plan while this one has work to do.
	settled plan.Phase
}

var (
	forward  = direction{hint.F("{steward restore run}"), plan.Done, plan.Done}
	backward = direction{hint.F("{steward restore rollback}"), plan.RolledBack, plan.RollingBack}
)

// onAnyMaster completes a command of the restore with what is the same on all masters.
func onAnyMaster(s *session.Session, next hint.Text) hint.Text {
	args := s.StoreArgs()
	if findsLocal(s) {
		args = s.Retype(session.Cluster.Flag)
	}
	return hint.F("{%s %s %s}", next, args, s.Retype(session.Etcd.Flag)).Elsewhere()
}

// findsLocal reports whether the commands of a restore find its store without a flag.
func findsLocal(s *session.Session) bool { return isLocal(s) && s.Config.Path() == "" }

// onThisMaster also adds how this machine reaches etcd. It adds neither identities nor pins: the plan has
// them, and the identity's file may be gone.
func onThisMaster(s *session.Session, next hint.Text) hint.Text {
	access := s.Retype(session.Endpoints.Flag, session.CACert.Flag, session.Cert.Flag, session.Key.Flag)
	if isLocal(s) {
		access = append(access, s.Retype("state-dir")...)
	}
	if !strings.Contains(s.Value(session.User), ":") { // a password
		access = append(access, s.Retype(session.User.Flag, session.PasswordFile.Flag)...)
	}
	return hint.F("{%s %s}", onAnyMaster(s, next), access)
}

// redirect replaces the commands in advice that resume a plan or roll it back, since steps do not know the
// flags that these need. Commands that have such flags stay unchanged.
func redirect(advice hint.Text, id string, to func(d direction, elsewhere bool) hint.Text) hint.Text {
	return advice.Map(func(c hint.Command) hint.Command {
		words := c.Words
		if i := slices.Index(words, "--party"); i >= 0 {
			words = words[:i]
		}
		is := func(t hint.Text) bool { return slices.Equal(words, t.Commands()[0].Words) }
		switch {
		case is(forward.command), is(hint.F("{steward plan run %s}", id)):
			return to(forward, c.Elsewhere).Commands()[0]
		case is(backward.command), is(hint.F("{steward plan rollback %s}", id)):
			return to(backward, c.Elsewhere).Commands()[0]
		}
		return c
	})
}
