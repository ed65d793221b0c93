package setup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"strings"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

const (
	unitName = "stewardd.service"
	// pendingFile exists from the first change until the daemon has proven to work with it. After an
	// interruption, the next run thus restarts the daemon although all files are in place. It holds the key
	// of the roster that the run began with.
	pendingFile = "/run/steward-setup.pending"
)

// Service is the state of stewardd's unit.
type Service struct {
	Enabled, Active bool
	// Pending reports that an earlier run has not finished.
	Pending bool
	// RosterKey is the one that the unfinished run began with. The store may not have the new roster yet.
	RosterKey string
}

func runProgram(ctx context.Context, name string, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, name, args...).CombinedOutput()
	text := strings.TrimSpace(string(out))
	if err != nil && ctx.Err() != nil {
		return "", ctx.Err()
	}
	if err != nil {
		return "", fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, text)
	}
	return text, nil
}

// InspectService returns the state of the unit, wherever it is installed.
func InspectService(ctx context.Context) (Service, error) {
	out, err := runProgram(ctx, "systemctl", "show", "-p", "LoadState,ActiveState,UnitFileState", unitName)
	switch {
	case err != nil:
		return Service{}, fail.Hint(err, "setup needs systemd; docs/reference/setup.md shows the steps by hand")
	case strings.Contains(out, "LoadState=masked"):
		return Service{}, fail.New(fail.Usage, errors.New(unitName+" is masked"), hint.F("{systemctl unmask stewardd}"))
	case strings.Contains(out, "LoadState=not-found"):
		return Service{}, fail.New(fail.Usage, errors.New(unitName+" is not installed"),
			"install the package or the tarball first (docs/start/install.md)")
	}
	key, err := os.ReadFile(pendingFile)
	return Service{
		Enabled: strings.Contains(out+"\n", "UnitFileState=enabled\n"), Pending: err == nil,
		Active: strings.Contains(out, "ActiveState=active"), RosterKey: string(key),
	}, nil
}

// MarkPending records that changes are pending, and creates the daemon's user if a tarball has not.
func MarkPending(ctx context.Context, rosterKey string) error {
	if _, err := user.Lookup(User); err != nil {
		if _, err := runProgram(ctx, "systemd-sysusers", "steward.conf"); err != nil {
			return err
		}
	}
	return atomicfile.Write(pendingFile, []byte(rosterKey), 0o600)
}

// ClearPending records that no change is pending.
func ClearPending() error {
	if err := os.Remove(pendingFile); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// StopWatcher keeps new credentials from restarting the daemon a second time, after it was proven to work.
// Start starts the watcher again.
func StopWatcher(ctx context.Context) error {
	_, err := runProgram(ctx, "systemctl", "stop", "stewardd-credentials.path")
	return err
}

// StartDaemon enables the daemon, and starts it with the files as they are now.
func StartDaemon(ctx context.Context) error {
	for _, args := range [][]string{{"daemon-reload"}, {"enable", unitName}, {"restart", unitName}} {
		if _, err := runProgram(ctx, "systemctl", args...); err != nil {
			return fail.Hint(err, hint.F("the reason is at the end of: {journalctl -u stewardd}"))
		}
	}
	return nil
}

// StopDaemon stops and disables the daemon, and with it its timers.
func StopDaemon(ctx context.Context) error {
	_, err := runProgram(ctx, "systemctl", "disable", "--now", unitName)
	return err
}

// ReloadUnits makes systemd read the units again.
func ReloadUnits(ctx context.Context) error {
	_, err := runProgram(ctx, "systemctl", "daemon-reload")
	return err
}
