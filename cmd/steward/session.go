package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"filippo.io/age"
	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/rootdir"
	"etcd-steward/membership/pki"
)

// session is a call with its configuration. It opens the store, the repository and etcd.
type session struct {
	*call
	cfg *config.Config
	// repos were opened by the command.
	repos []*repo.Repo
	// opened reports that the command has opened a restore plan.
	opened bool
	// restored is the cluster whose repository a restore reads, and continues. It need not be configured.
	restored string
	// links lead to objects of the store that this machine may not be allowed to read.
	links map[string]string
	// vouched are further hosts whose backups are used: those that the maker of a plan trusts.
	vouched []trust.Pin
	// typedIdentities spare a person a second question.
	typedIdentities []age.Identity
	// fellBack is the warning that a copy is used instead of the first store, and firstDown whether that is
	// unreachable.
	fellBack  string
	firstDown bool
	// ca is kept once its key was read, which may have come from standard input.
	ca *pki.Authority
}

// configured is action for a command that needs the configuration.
func configured(f func(ctx context.Context, s *session) error) cli.ActionFunc {
	return action(func(ctx context.Context, c *call) error {
		cfg, err := c.resolveConfig()
		if err != nil {
			return err
		}
		s := &session{call: c, cfg: cfg}
		c.configured = s
		err = f(ctx, s)
		s.bars.Close(err == nil)
		s.noteIgnored()
		return hintSameStore(c, err)
	})
}

// hostSources apply unless the user names others. Tests replace them, so that they leave their host alone.
var hostSources = config.Options{Path: config.DefaultPath}

// resolveConfig returns the effective configuration: flags, environment, file, what this machine runs,
// defaults.
func (c *call) resolveConfig() (*config.Config, error) {
	opts := hostSources
	opts.Optional, opts.Etcdctl, opts.Cluster, opts.Etcd = true, true, c.clusterName(), c.String("etcd")
	for _, s := range settings {
		if s.part == sealing && c.Command.HelpName == "steward tls init" {
			continue // they apply to the CA's key, whatever is configured for backups
		}
		name := "--" + s.flag
		if !c.IsSet(s.flag) {
			name = config.Variable + s.env
		}
		if value := c.value(s.flag, s.env); value != "" || c.IsSet(s.flag) {
			opts.Flags = append(opts.Flags, config.Flag{Name: name, Field: s.field, Value: value})
		}
	}
	for _, k := range keepFlags {
		if c.IsSet(k.flag) {
			opts.Flags = append(opts.Flags, config.Flag{
				Name: "--" + k.flag, Field: "cluster.retention." + k.field,
				Value: c.String(k.flag),
			})
		}
	}
	if used := uses[strings.TrimPrefix(c.Command.HelpName, "steward ")]; used != 0 {
		opts.NoEtcd = used&anyEtcd == 0
	}
	if name := c.Command.HelpName; opts.Etcd != "" &&
		(name == "steward restore plan" || name == "steward restore run") && !hasMember(host.Detect("/")) {
		opts.Etcd = "" // it comes with the node kit
	}
	if c.Command.HelpName == "steward tls check" &&
		errors.Is(unix.Access(opts.Path, unix.R_OK), fs.ErrPermission) {
		opts.Path = "" // any user can check the certificates that are public
	}
	if path := c.value("config", "STEWARD_CONFIG"); path != "" {
		opts.Path, opts.Optional = path, false
	}
	return config.Resolve(opts)
}

// clusterName returns the cluster that the user has named; "" if none.
func (c *call) clusterName() string {
	return cmp.Or(c.inferred["cluster"], c.value("cluster", "STEWARD_CLUSTER"))
}

// cluster returns the configuration of the requested cluster.
func (s *session) cluster() (*config.Cluster, error) {
	cl, err := s.cfg.Cluster(s.clusterName())
	if err != nil {
		return nil, fail.New(fail.Usage, err, "--cluster NAME")
	}
	return cl, nil
}

// silent returns a copy without notes, for optional requests.
func (s *session) silent() *session {
	c := &call{Context: s.Context, stderr: io.Discard, inferred: s.inferred, configured: s.configured}
	return &session{call: c, cfg: s.cfg}
}

// forReading returns what reading backups takes: identities, a directory for temporary files and the
// repository.
func (s *session) forReading(ctx context.Context) (ids []age.Identity, scratch string, r *repo.Repo,
	err error,
) {
	if ids, err = s.identities(); err == nil {
		scratch, err = s.spoolDir()
	}
	if err == nil {
		r, err = s.repository(ctx)
	}
	return ids, scratch, r, err
}

func spoolFlag() cli.Flag {
	return textFlag("spool-dir",
		"`DIR` for temporary files, with room for the database (default: from the configuration)")
}

// spoolDir returns the directory for snapshots and decrypted databases: from the flag, from the
// configuration, or in the user's cache if the configured one is not writable.
func (s *session) spoolDir() (string, error) {
	if dir := s.String("spool-dir"); dir != "" {
		return dir, nil
	}
	if cl, err := s.cluster(); err == nil {
		// The daemon's user owns the parent directory, and must not lead root elsewhere with a link.
		dir, err := rootdir.Resolve(cl.Snapshot.Spool)
		if err == nil {
			err = rootdir.MkdirAll(dir, 0o700)
		}
		if err == nil {
			if err = unix.Access(dir, unix.W_OK|unix.X_OK); err != nil {
				err = &fs.PathError{Op: "write to", Path: dir, Err: err}
			}
		}
		if err == nil {
			return dir, nil
		}
		if !errors.Is(err, fs.ErrPermission) { // as for an ordinary user
			s.note("warning: spool directory not used: %v", err)
		}
	}
	return userSpoolDir()
}

// userSpoolDir returns the spool directory in the user's cache.
func userSpoolDir() (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", fail.New(fail.Usage, fmt.Errorf("no directory for temporary files: %w", err),
			"name one with --spool-dir")
	}
	return filepath.Join(cache, "steward", "spool"), nil
}
