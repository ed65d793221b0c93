package daemon

import (
	"errors"
	"fmt"
	"os"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/rootdir"
)

// isService reports whether systemd runs this process, as with the shipped unit.
func isService() bool { return os.Getenv("NOTIFY_SOCKET") != "" }

// checkOwnDirectories refuses a daemon that would run without storing anything. A service starts regardless:
// no person sees its start, and only a running daemon sends notifications.
func checkOwnDirectories(cfg *config.Config, c *cluster) error {
	if isService() || c.cfg.Schedules().Snapshot.IsNever() {
		return nil
	}
	var problems []error
	report := func(what string, err error) {
		if err != nil {
			problems = append(problems, fmt.Errorf("no directory for %s: %w", what, err))
		}
	}
	report("snapshots (snapshot.spool)", rootdir.CheckWritable(c.spool))
	report("the signing key (trust.key_file)", rootdir.CheckCreatable(cfg.Trust.KeyFile))
	if c.cfg.Records() {
		report("recorded changes", rootdir.CheckWritable(c.cfg.ChangesDir()))
	}
	return fail.New(fail.Usage, errors.Join(problems...), "correct these settings, or move their defaults: "+
		`export STATE_DIRECTORY="$PWD/state" CACHE_DIRECTORY="$PWD/cache"`)
}
