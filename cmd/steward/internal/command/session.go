package command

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

// Session is a call with its configuration. It opens the store, the repository and etcd.
type Session struct {
	*Call
	Config *config.Config
	// Repos were opened by the command.
	Repos []*repo.Repo
	// Opened reports that the command has opened a restore plan.
	Opened bool
	// Restored is the cluster whose repository a restore reads, and continues. It need not be configured.
	Restored string
	// Links lead to objects of the store that this machine may not be allowed to read.
	Links map[string]string
	// Vouched are further hosts whose backups are used: those that the maker of a plan trusts.
	Vouched []trust.Pin
	// TypedIdentities spare a person a second question.
	TypedIdentities []age.Identity
	// FellBack is the warning that a copy is used instead of the first store, and firstDown whether that is
	// unreachable.
	FellBack  string
	FirstDown bool
	// CA is kept once its key was read, which may have come from standard input.
	CA *pki.Authority
}

// Configured is action for a command that needs the configuration.
func Configured(f func(ctx context.Context, s *Session) error) cli.ActionFunc {
	return Action(func(ctx context.Context, c *Call) error {
		cfg, err := c.ResolveConfig()
		if err != nil {
			return err
		}
		s := &Session{Call: c, Config: cfg}
		c.Configured = s
		err = f(ctx, s)
		s.Bars.Close(err == nil)
		s.noteIgnored()
		return hintSameStore(c, err)
	})
}

// HostSources apply unless the user names others. Tests replace them, so that they leave their host alone.
var HostSources = config.Options{Path: config.DefaultPath}

// ResolveConfig returns the effective configuration: flags, environment, file, what this machine runs,
// defaults.
func (c *Call) ResolveConfig() (*config.Config, error) {
	opts := HostSources
	opts.Optional, opts.Etcdctl, opts.Cluster, opts.Etcd = true, true, c.ClusterName(), c.String("etcd")
	for _, s := range Settings {
		if s.Groups == sealing && c.Command.HelpName == "steward tls init" {
			continue // they apply to the CA's key, whatever is configured for backups
		}
		name := "--" + s.Flag
		if !c.IsSet(s.Flag) {
			name = config.Variable + s.env
		}
		if value := c.FlagOrEnv(s.Flag, s.env); value != "" || c.IsSet(s.Flag) {
			opts.Flags = append(opts.Flags, config.Flag{Name: name, Field: s.field, Value: value})
		}
	}
	for _, k := range KeepFlags {
		if c.IsSet(k.Flag) {
			opts.Flags = append(opts.Flags, config.Flag{
				Name: "--" + k.Flag, Field: "cluster.retention." + k.field,
				Value: c.String(k.Flag),
			})
		}
	}
	if used := Uses[strings.TrimPrefix(c.Command.HelpName, "steward ")]; used != 0 {
		opts.NoEtcd = used&anyEtcd == 0
	}
	if name := c.Command.HelpName; opts.Etcd != "" &&
		(name == "steward restore plan" || name == "steward restore run") && !HasMember(host.Detect("/")) {
		opts.Etcd = "" // it comes with the node kit
	}
	if c.Command.HelpName == "steward tls check" &&
		errors.Is(unix.Access(opts.Path, unix.R_OK), fs.ErrPermission) {
		opts.Path = "" // any user can check the certificates that are public
	}
	if path := c.FlagOrEnv("config", "STEWARD_CONFIG"); path != "" {
		opts.Path, opts.Optional = path, false
	}
	return config.Resolve(opts)
}

// ClusterName returns the cluster that the user has named; "" if none.
func (c *Call) ClusterName() string {
	return cmp.Or(c.Inferred["cluster"], c.FlagOrEnv("cluster", "STEWARD_CLUSTER"))
}

// Cluster returns the configuration of the requested cluster.
func (s *Session) Cluster() (*config.Cluster, error) {
	cl, err := s.Config.Cluster(s.ClusterName())
	if err != nil {
		return nil, fail.New(fail.Usage, err, "--cluster NAME")
	}
	return cl, nil
}

// Silent returns a copy without notes, for optional requests.
func (s *Session) Silent() *Session {
	c := &Call{Context: s.Context, Stderr: io.Discard, Inferred: s.Inferred, Configured: s.Configured}
	return &Session{Call: c, Config: s.Config}
}

// ForReading returns what reading backups takes: identities, a directory for temporary files and the
// repository.
func (s *Session) ForReading(ctx context.Context) (ids []age.Identity, scratch string, r *repo.Repo,
	err error,
) {
	if ids, err = s.Identities(); err == nil {
		scratch, err = s.SpoolDir()
	}
	if err == nil {
		r, err = s.Repository(ctx)
	}
	return ids, scratch, r, err
}

func SpoolFlag() cli.Flag {
	return TextFlag("spool-dir",
		"`DIR` for temporary files, with room for the database (default: from the configuration)")
}

// SpoolDir returns the directory for snapshots and decrypted databases: from the flag, from the
// configuration, or in the user's cache if the configured one is not writable.
func (s *Session) SpoolDir() (string, error) {
	if dir := s.String("spool-dir"); dir != "" {
		return dir, nil
	}
	if cl, err := s.Cluster(); err == nil {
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
			s.Note("warning: spool directory not used: %v", err)
		}
	}
	return UserSpoolDir()
}

// UserSpoolDir returns the spool directory in the user's cache.
func UserSpoolDir() (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", fail.New(fail.Usage, fmt.Errorf("no directory for temporary files: %w", err),
			"name one with --spool-dir")
	}
	return filepath.Join(cache, "steward", "spool"), nil
}
