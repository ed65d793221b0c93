package session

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
	"strings"
	"time"

	"filippo.io/age"
	"golang.org/x/sys/unix"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
	"etcd-steward/backup/verify"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/platform"
	"etcd-steward/internal/rootdir"
	"etcd-steward/internal/term"
	"etcd-steward/membership/change"
	"etcd-steward/restore"
)

// Env is what a session gets from its surroundings. The zero value reads no file and prints nothing.
type Env struct {
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	// Sources of the configuration apply unless the user names others.
	Sources config.Options
	// Machine detects what this machine runs now. The default looks below Sources.Root.
	Machine func() *host.Machine
	// Commands is nil if advice is printed as it arises.
	Commands Commands
	// AuditLimit bounds the wait for a store that has answered the command. Any other store gets half of it.
	AuditLimit time.Duration
	// PlanHook is the Hook of the runners of plans.
	PlanHook func(point string)
	// Pace is zero in the real program. No flag or variable sets it.
	Pace Pace
}

// Commands knows which flags the commands take, so that advice can be typed as it is printed.
type Commands interface {
	// Lacking returns the flags of a session that a command uses, and that its words do not have.
	Lacking(s *Session, words []string) []string
	Accepts(command, flag string) bool
}

// Flags are the values of the flags that all commands share, except for each [Setting].
type Flags struct {
	Output  string
	Timeout time.Duration
	// NoTimeout also lifts the limit of a survey.
	NoTimeout                          bool
	Yes, DryRun                        bool
	OlderUsers, Deletions              bool
	IgnoreUnverified, S3OldestVersions bool
	SpoolDir, StateDir, AllowUnsigned  string
	Identities, Trust                  []string
}

// A Session is one run of an operation.
type Session struct {
	Env
	Operation Operation
	Flags     *Flags
	Line      Line
	// Target overrides --etcd and --cluster with what follows from this machine or from a plan.
	Target Target
	Person Person
	Manner Manner
	// Bars draw the progress of work until the next output. Without a terminal they draw nothing, and with
	// -o json only after ShowProgress.
	Bars *term.Bars
	// ConvertsJSON is set if Stdout rewrites JSON as YAML.
	ConvertsJSON bool
	// StoreFull reports that the store has no space to spare for an entry in the audit log.
	StoreFull bool

	// Config is nil until [Session.Reconfigure].
	Config *config.Config
	opened

	// isStep is set if the person has typed another command, of which this operation is a part.
	isStep        bool
	clusterOfEtcd string // see config.Config.Selected
	// selector is a flag with its value that hints need, although nobody has typed it.
	selector []string
	// footnotes are printed after the answer.
	footnotes []string
	warnings  *ledger
}

// opened is what a session has gathered about its store. [Session.With] begins without it.
type opened struct {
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

// A Person is what is known of whoever has asked for an operation, beyond their flags.
type Person struct {
	// HasAgreed answers [Session.Confirm]. Unlike with --yes, the other questions are still asked.
	HasAgreed bool
	// IsRemote says that they answer through Stdin, although that is no terminal. What they type cannot be
	// hidden.
	IsRemote bool
	// Identities are those that they have given already. They stay in memory.
	Identities []age.Identity
	// Recipients are the public keys of their identities, for a machine that gets no secret.
	Recipients []string
}

// A Manner is how a plan reports its progress.
type Manner struct {
	// IsBrief leaves out what is routine, since a person watches.
	IsBrief bool
	// IsTogether says that the other masters' parts are resumed at the same time. An earlier failure of
	// theirs is then no reason to stop.
	IsTogether bool
	// IsDryRun says that the person has typed a dry run, so no real step follows that of a step.
	IsDryRun bool
}

// New returns a session without flags. [Session.Set] overrides the configuration, and
// [Session.Reconfigure] reads it.
func New(env Env) *Session {
	env.Stdin = cmp.Or[io.Reader](env.Stdin, strings.NewReader(""))
	env.Stdout, env.Stderr = cmp.Or(env.Stdout, io.Discard), cmp.Or(env.Stderr, io.Discard)
	env.AuditLimit = cmp.Or(env.AuditLimit, 2*time.Second)
	env.Sources.CheckEtcdLater = true // etcdctl's variables must not stop a command that needs no etcd
	if env.Machine == nil {
		env.Machine = func() *host.Machine { return host.Detect(cmp.Or(env.Sources.Root, "/")) }
	}
	return &Session{Env: env, Flags: new(Flags)}
}

// With returns a session for the same run, with a configuration that may be another one. It has opened
// nothing.
func (s *Session) With(cfg *config.Config) *Session {
	other := *s
	other.Config, other.opened = cfg, opened{}
	return &other
}

// Afresh returns a session for the same run that has read the configuration again.
func (s *Session) Afresh() (*Session, error) {
	fresh := s.With(nil)
	return fresh, fresh.Reconfigure()
}

// Usage returns an error about wrong flags or arguments.
func (s *Session) Usage(format string, a ...any) error {
	return fail.New(fail.Usage, fmt.Errorf(format, a...), hint.F("{steward %s --help}", s.Operation.words()))
}

// ResolveConfig returns the effective configuration: flags, environment, file, what this machine runs,
// defaults.
func (s *Session) ResolveConfig() (*config.Config, error) {
	opts := s.Sources
	opts.Optional, opts.Etcdctl, opts.Cluster, opts.Etcd = true, true, s.namedCluster(), s.EtcdName()
	opts.NoEtcd, opts.AsksOnce = s.Operation.NoEtcd, true
	opts.Flags = slices.Concat(opts.Flags, s.Line.overrides())
	if s.Operation.Configure != nil {
		s.Operation.Configure(s, &opts)
	}
	if path := s.Value(ConfigFile); path != "" {
		opts.Path, opts.Optional, opts.TakesCard = path, false, true
	}
	cfg, err := config.Resolve(opts)
	if err != nil {
		return cfg, err
	}
	for i := range cfg.Clusters {
		config.WarnOfLogin(&cfg.Clusters[i], func(warning string) { s.Warn("%s", warning) })
	}
	s.clusterOfEtcd = cfg.Selected()
	return cfg, cmp.Or(s.checkAzureFlags(cfg), s.chooseVersions(cfg))
}

// Reconfigure resolves the configuration again, after Set or a new Target. An error leaves it as it was.
func (s *Session) Reconfigure() error {
	cfg, err := s.ResolveConfig()
	if err == nil {
		s.Config = cfg
	}
	return err
}

// EtcdName returns the etcd of this machine that was named or inferred; "" if none.
func (s *Session) EtcdName() string { return cmp.Or(s.Target.Etcd, s.Value(Etcd)) }

// ClusterName returns the cluster that the user has named, by itself or by its etcd; "" if none.
func (s *Session) ClusterName() string { return cmp.Or(s.namedCluster(), s.clusterOfEtcd) }

func (s *Session) namedCluster() string {
	return cmp.Or(s.Target.Cluster, s.Value(Cluster))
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
	quiet := s.With(s.Config)
	quiet.Stdout, quiet.Stderr, quiet.Bars, quiet.warnings = io.Discard, io.Discard, nil, nil
	return quiet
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

// Target names an etcd of this machine, and its cluster. Either may be empty.
type Target struct{ Etcd, Cluster string }

// Hostname returns this machine's name; "" if it has none.
func Hostname() string {
	h, _ := os.Hostname()
	return h
}

// Pace lets the test program shorten the waits that keep a cluster safe. A zero field means the normal wait.
type Pace struct {
	Members  change.Pace
	Recently time.Duration // in the place of recovery.Recently
	Grace    time.Duration // in the place of timeline.LiveGrace, where setup asks if another cluster runs
}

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

// StreamMemory is above the need of a stream of any length (80 MB, measured), and below what a master can
// spare beside etcd.
const StreamMemory = 110 << 20

// BoundMemory limits the heap, which could otherwise double before garbage is collected.
func BoundMemory() { platform.SetHeapLimit(StreamMemory) }

// BoundToOnePoint is BoundMemory for a command that reads a single restore point, and keeps little of it. It
// returns the bytes that one pass over the change log can then hold.
func BoundToOnePoint() (budget int) {
	budget = 128 << 20
	platform.SetHeapLimit(StreamMemory + int64(budget))
	return budget
}

// DeepBoot returns the scratch etcd of `verify --deep`, which backup cannot import. It runs in this process,
// so the limit is lifted.
func DeepBoot() verify.Boot {
	platform.LiftHeapLimit()
	return restore.Boot
}
