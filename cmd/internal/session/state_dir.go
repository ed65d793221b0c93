package session

import (
	"cmp"
	"os"
	"path/filepath"
)

// Codes of plans, and where they are kept.
const (
	CodeVariable  = "STEWARD_PLAN_CODE"
	StateVariable = "STEWARD_STATE"
	MaxCodeText   = 1 << 10
	CodeTries     = 3
	// DefaultState belongs to root alone. The user of stewardd owns /var/lib/steward, and could replace a
	// journal there.
	DefaultState = "/var/lib/steward-root"
	// NotAuthenticated is printed below everything that was read without the plan's code.
	NotAuthenticated = "not authenticated: anyone with write access to the store could have written this"
)

// StateDir returns the directory for journals and codes. It is absolute, since locks contain it.
func (s *Session) StateDir() string {
	dir := cmp.Or(s.Flags.StateDir, os.Getenv(StateVariable)) // also for commands without the flag
	if dir == "" {
		return DefaultState
	}
	if abs, err := filepath.Abs(dir); err == nil {
		return abs
	}
	return dir
}
