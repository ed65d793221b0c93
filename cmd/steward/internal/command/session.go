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
	"slices"

	"filippo.io/age"
	"golang.org/x/sys/unix"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/rootdir"
)

// Session is a call with its configuration. It opens the store, the repository and etcd.
type Session struct {
	*Call
	Config *config.Config
	// Repos were opened by the command.
	Repos []*repo.Repo
	// Restored is the cluster whose repository a restore reads, and continues. It need not be configured.
	Restored string
	// Links lead to objects of the store that this machine may not be allowed to read.
	Links map[string]string
	// Vouched are further hosts whose backups are used: those that the maker of a plan trusts.
	Vouched []trust.Pin
	// TypedIdentities spare a person a second question.
	TypedIdentities []age.Identity

	olderUsers []object.SnapshotID // whose users a person has accepted
	safety     *object.Manifest    // the safety backup that this run has taken
}

// ResolveConfig returns the effective configuration: flags, environment, file, what this machine runs,
// defaults.
func (c *Call) ResolveConfig() (*config.Config, error) {
	opts := c.Sources
	opts.Optional, opts.Etcdctl, opts.Cluster, opts.Etcd = true, true, c.namedCluster(), c.EtcdName()
	opts.NoEtcd, opts.AsksOnce, opts.Flags = c.spec.Uses&Etcd == 0, true, slices.Clone(opts.Flags)
	for _, f := range c.spec.accepted {
		name := "--" + f.Name()
		if !c.given[f] {
			name = config.Variable + f.env
		}
		if value := c.GivenOrEnv(f.variable); f.field != "" && (value != "" || c.given[f]) {
			opts.Flags = append(opts.Flags, config.Flag{Name: name, Field: f.field, Value: value})
		}
	}
	if c.spec.Configure != nil {
		c.spec.Configure(c, &opts)
	}
	if path := c.GivenOrEnv(&c.Flags.Config); path != "" {
		opts.Path, opts.Optional, opts.TakesCard = path, false, true
	}
	cfg, err := config.Resolve(opts)
	if err != nil {
		return cfg, err
	}
	for i := range cfg.Clusters {
		config.WarnOfLogin(&cfg.Clusters[i], func(warning string) { c.Warn("%s", warning) })
	}
	c.clusterOfEtcd = cfg.Selected()
	return cfg, cmp.Or(c.checkAzureFlags(cfg), c.chooseVersions(cfg))
}

// Reconfigure resolves the configuration again, after Give or a new Target. An error leaves it as it was.
func (s *Session) Reconfigure() error {
	cfg, err := s.ResolveConfig()
	if err == nil {
		s.Config = cfg
	}
	return err
}

// EtcdName returns the etcd of this machine that was named or inferred; "" if none.
func (c *Call) EtcdName() string { return cmp.Or(c.Target.Etcd, c.Flags.Etcd) }

// ClusterName returns the cluster that the user has named, by itself or by its etcd; "" if none.
func (c *Call) ClusterName() string { return cmp.Or(c.namedCluster(), c.clusterOfEtcd) }

func (c *Call) namedCluster() string {
	return cmp.Or(c.Target.Cluster, c.GivenOrEnv(&c.Flags.Cluster))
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
	c := *s.Call
	c.Stdout, c.Stderr, c.Bars, c.warnings = io.Discard, io.Discard, nil, nil
	return &Session{Call: &c, Config: s.Config}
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

// SpoolDir returns the directory for snapshots and decrypted databases: from the flag, from the
// configuration, or in the user's cache if the configured one is not writable.
func (s *Session) SpoolDir() (string, error) {
	if dir := s.Flags.SpoolDir; dir != "" {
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
			s.Warn("spool directory not used: %v", err)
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
