package plancmd

import (
	"context"
	"fmt"
	"strings"

	"etcd-steward/backup/planstore"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// Plans are the plans of the cluster, in its repository.
type Plans struct {
	*command.Session
	Store *planstore.Store
	// OneMachine tells Propose that this machine executes all parties that the plan needs.
	OneMachine bool
	// NoLock is the result of [planstore.Store.CheckLock], for commands that have another way.
	NoLock error
	// Brief leaves out the routine steps of a change of members, since a person watches.
	Brief bool
	// Supersedes is an open plan that has changed nothing, and that Propose closes for the new one.
	Supersedes string
}

// IsAlone reports whether no other machine can take part in a plan.
func (a *Plans) IsAlone() bool { return a.NoStore() || a.NoLock != nil }

// Find is Open for plans that exist. Without a configured store, it returns those of this machine alone.
func Find(ctx context.Context, s *command.Session) (*Plans, error) {
	if err := s.FindLocalStore(); err != nil {
		return nil, err
	}
	return Open(ctx, s)
}

// Open returns the plans of the session's cluster.
func Open(ctx context.Context, s *command.Session) (*Plans, error) {
	r, err := s.Repository(ctx)
	if s.Config.Store == "" {
		err = fail.Hint(err, hint.F("all machines of a plan must share its store; %s", fail.AdviceOf(err)))
	}
	if err != nil {
		return nil, err
	}
	return &Plans{Session: s, Store: planstore.Open(r, s.StateDir(), s.Note)}, nil
}

// OpenOf returns the ID of the open plan if its kind has this name; otherwise "".
func (a *Plans) OpenOf(ctx context.Context, kind string) (string, error) {
	current, err := a.Store.Current(ctx)
	if current.ID != "" && !isOfKind(current.ID, kind) {
		return "", nil // also if that plan is unreadable
	}
	if err != nil || !current.Open {
		return "", err
	}
	return current.ID, nil
}

// CheckID returns an error unless id is that of a plan whose kind has this name.
func CheckID(id, kind string) error {
	if isOfKind(id, kind) {
		return nil
	}
	return fail.New(fail.Usage, fmt.Errorf("%q is not a plan of this command", id), hint.F("{steward plan list}"))
}

func isOfKind(id, kind string) bool { return strings.HasPrefix(id, kind+"-") }
