package daemon

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/wait"
)

// reloadMark exists while Reload waits. The daemon removes it after a success, and renames it otherwise.
func reloadMark() (waiting, failed string) {
	dir := cmp.Or(config.StateDirectory(), "/var/lib/steward")
	return filepath.Join(dir, "reload"), filepath.Join(dir, "reload.failed")
}

// Reload sends SIGHUP to a daemon, and waits for the result. Check cannot replace that, because many versions
// of systemd pass no credentials to ExecReload=.
func Reload(ctx context.Context, pid int) error {
	if pid <= 0 { // it would name a group of processes
		return errors.New("invalid process ID")
	}
	waiting, failed := reloadMark()
	_ = os.Remove(failed)
	unmarked := os.WriteFile(waiting, nil, 0o600) // a full disk must not prevent the signal
	if err := cmp.Or(syscall.Kill(pid, syscall.SIGHUP), unmarked); err != nil {
		return err
	}
	answered, err := wait.Until(ctx, 50*time.Millisecond, 50*time.Second, func() (bool, error) {
		_, err := os.Lstat(waiting)
		return err != nil, nil
	})
	if err == nil && (!answered || os.Remove(failed) == nil) {
		return errors.New("the daemon has not applied the configuration: its log has the reason")
	}
	return err
}

func answerReload(isApplied bool) {
	if waiting, failed := reloadMark(); isApplied {
		_ = os.Remove(waiting)
	} else {
		_ = os.Rename(waiting, failed)
	}
}
