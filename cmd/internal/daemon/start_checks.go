package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/user"
	"reflect"
	"time"

	"golang.org/x/sys/unix"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/rootdir"
)

// checkStore returns an error for a store that this daemon can never use. An unreachable server is no error.
func checkStore(cfg store.Config) error {
	_, err := store.Open(context.Background(), cfg)
	if dir := store.Directory(cfg.URL); dir != "" {
		return checkDirectory(dir, err)
	}
	if err != nil {
		return fail.New(fail.Usage, fmt.Errorf("store: %w", err), store.HintFor(err))
	}
	return nil
}

// checkDirectory returns an error if the directory is missing or not writable. The shipped unit makes the
// whole file system read-only, so the hint shows how to allow the directory.
func checkDirectory(dir string, err error) error {
	if err == nil {
		err = unix.Faccessat(unix.AT_FDCWD, dir, unix.R_OK|unix.W_OK|unix.X_OK, unix.AT_EACCESS)
	}
	if err == nil {
		return nil
	}
	next := hint.F(allowDirectory, daemonUser(), dir, `[Service]\nReadWritePaths="%s"\n`)
	if !isService() && os.Geteuid() != 0 { // an ordinary user has no unit to change
		next = store.HintFor(err).Or(hint.Plain("set --store to a directory that you can write to"))
	}
	return fail.New(fail.Usage, fmt.Errorf("store: this service cannot write to %s: %w", dir, err), next)
}

// allowDirectory holds the commands that let the daemon write to a directory.
const allowDirectory = `mount its disk if it has one, then run as root:
{install -d -o %[1]s -m 0700 %[2]s}
{printf %[3]s %[2]s} | {install -D -m 0644 /dev/stdin /etc/systemd/system/stewardd.service.d/store.conf} && {systemctl daemon-reload} && {systemctl restart stewardd}`

// daemonUser returns the current user, or that of the unit if root only checks a config.
func daemonUser() string {
	if u, err := user.Current(); err == nil && u.Uid != "0" {
		return u.Username
	}
	return "steward"
}

// trialLimit is shorter than staleAfter: the supervisor does not beat during the trial.
const trialLimit = 20 * time.Second

// tryStores opens each new store of a reload if the current one works.
func (s *supervisor) tryStores(clusters []*cluster) error {
	if len(s.generations) == 0 {
		return nil
	}
	inUse := s.generations[len(s.generations)-1].stores
	ctx, cancel := context.WithTimeout(context.Background(), trialLimit)
	defer cancel()
	for _, c := range clusters {
		old, ok := inUse[c.name]
		if !ok || reflect.DeepEqual(old, c.storeCfg) || !s.state.cluster(c.name).storeWorks() {
			continue
		}
		st, err := store.Open(ctx, c.storeCfg)
		if err == nil {
			_, err = repo.Open(ctx, st, c.name)
		}
		if err != nil {
			return fmt.Errorf("cluster %s: new store not usable, keeping the old one: %w", c.name, err)
		}
	}
	return nil
}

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

// missingKeyFile returns where a signing key is going to be made; "" if there is one.
func missingKeyFile(cfg *config.Config) string {
	if pin, err := cfg.PublicKey(); pin != "" || err != nil {
		return ""
	}
	return cfg.Trust.KeyFile
}

// warnOfNewKey reports a key that was made for a repository with backups, as by a pod that keeps no state.
func warnOfNewKey(ctx context.Context, c *cluster) {
	if c.newKeyFile == "" {
		return
	}
	if some, err := c.repo.hasBackup(ctx); err == nil && some {
		c.log.Warn("new signing key for a repository that has backups", "file", c.newKeyFile,
			"hint", "keep it between runs, or name a lasting one with trust.key_file")
	}
}
