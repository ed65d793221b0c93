package command

import (
	"path/filepath"

	"github.com/urfave/cli/v2"
)

const (
	CodeVariable = "STEWARD_PLAN_CODE"
	MaxCodeText  = 1 << 10
	CodeTries    = 3
	// DefaultState belongs to root alone. The user of stewardd owns /var/lib/steward, and could replace a
	// journal there.
	DefaultState = "/var/lib/steward-root"
	// NotAuthenticated is printed below everything that was read without the plan's code.
	NotAuthenticated = "not authenticated: anyone with write access to the store could have written this"
)

func StateFlag() cli.Flag {
	return TextFlag("state-dir",
		"`DIR` for journals and codes of plans, which only root can change (default: "+
			DefaultState+") [$STEWARD_STATE]")
}

// StateDir returns the directory for journals and codes. It is absolute, since locks contain it.
func (c *Call) StateDir() string {
	dir := c.FlagOrEnv("state-dir", "STEWARD_STATE")
	if dir == "" {
		return DefaultState
	}
	if abs, err := filepath.Abs(dir); err == nil {
		return abs
	}
	return dir
}
