package control

import (
	"context"
	"time"
)

// Verb is what systemd does with a unit.
type Verb string

// The verbs. VerbBegin does not wait until the unit is up: an etcd with Type=notify is up only when its
// cluster has a leader.
const (
	VerbStart Verb = "start"
	VerbBegin Verb = "begin to start"
	VerbStop  Verb = "stop"
	// VerbRestart is one job of systemd, which a crash of the caller cannot interrupt. It also starts a
	// stopped unit. Like VerbBegin, it does not wait.
	VerbRestart Verb = "begin to restart"
	// verbTryRestart leaves a stopped unit stopped, and waits for the job.
	verbTryRestart Verb = "restart"
)

// Services is the part of systemd that this package needs. All calls are idempotent.
type Services interface {
	// Do starts or stops a unit and waits for systemd's job. Stopping a unit that does not exist is
	// no error.
	Do(ctx context.Context, verb Verb, unit string) error
	// Enable makes the unit start with the machine, or not.
	Enable(ctx context.Context, unit string, on bool) error
	// Unmask removes a mask, if there is one.
	Unmask(ctx context.Context, unit string) error
	// Reload makes systemd read its files again.
	Reload(ctx context.Context) error
	// State returns the state of a unit. If the unit does not exist, UnitState.Load is not-found.
	State(ctx context.Context, unit string) (UnitState, error)
}

// UnitState is the state of a unit, in systemd's words.
type UnitState struct {
	Load   string // loaded, masked, not-found
	Active string // active, activating, inactive, failed
	Sub    string // running, auto-restart
	File   string // enabled, disabled, masked
	Result string // success, exit-code, timeout
	PID    int    // of the main process, in systemd's own namespace; 0 if there is none
	// Invocation is different after every start.
	Invocation string
	// Started is when the last main process began; zero if there was none since the unit was loaded.
	Started time.Time
	// NeedsReload reports that the unit's files have changed since systemd has read them.
	NeedsReload bool
}

// Running reports whether the unit has, or is about to have, a process.
func (s UnitState) Running() bool {
	return s.Active == "active" || s.Active == "activating" || s.Active == "reloading" ||
		s.Active == "deactivating"
}
