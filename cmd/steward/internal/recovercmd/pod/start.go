// Package pod has `steward member start`, which stands before etcd's own command in a pod or a container, and
// what `steward recover` does there. Package incident decides. There is no plan, since a journal and a
// machine's ID would vanish with the pod: every step leaves the data directory in a state that decides the
// next.
package pod

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"etcd-steward/cmd/internal/incident"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/recovercmd/local"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
)

type options struct {
	mayFound, mayRestore bool
	copyTo               string
	run                  local.Runner
}

// Command returns `steward member start`. run executes the restores.
func Command(run local.Runner) *command.Spec {
	o := &options{run: run}
	return &command.Spec{
		Name: "start", Args: "[ETCD...]", AnyArgs: true,
		Summary: "in a pod: start etcd on sound data, or else rejoin or wait",
		Usage:   "steward member start [flags] -- etcd [etcd's flags]",
		Help: `Put it before etcd's own command. It reads etcd's flags and variables, checks the data, and
becomes etcd. A member that has lost its data joins the others again.`,
		Details: `It does only what loses nothing, and otherwise waits and says why. Old data is renamed. A member
joins as a learner, which stewardd promotes if its cluster has heal: {promote: true}.

If all members prove to be empty, the one with the lowest peer URL founds a cluster: from the newest restore
point with --restore, or an empty one with --new if the store has no backup. docs/operate/pods.md explains it.`,
		Examples: []string{"steward member start --restore -- etcd --config-file etcd.yaml"},
		Flags: []*command.Flag{
			command.Bool(&o.mayFound, "new", "begin an empty cluster if all members and the store are empty"),
			command.Bool(&o.mayRestore, "restore", "restore the newest point if all members are empty"),
			command.String(&o.copyTo, "copy-to", "only copy this program into `DIR`, for an init container"),
		},
		Uses: command.Reading | command.Etcd | command.DryRun,
		// It ends as etcd, and so only its restores are in the audit log.
		Changes: command.ChangesSystem, OnlyShows: func(*command.Call) bool { return true },
		RunBare: o.start,
	}
}

func (o *options) start(ctx context.Context, c *command.Call) error {
	switch {
	case o.copyTo != "" && (len(c.Arguments) > 0 || o.mayFound || o.mayRestore || c.Flags.DryRun):
		return c.Usage("--copy-to takes no command, and no other flag")
	case o.copyTo != "":
		return copySelf(c, o.copyTo)
	case len(c.Arguments) == 0:
		return c.Usage("missing etcd's command after --")
	}
	program, err := exec.LookPath(c.Arg(0))
	if err != nil {
		return c.Usage("cannot run etcd: %w", err)
	}
	e, err := readEtcd(c.Arguments, os.Environ(), "")
	if err != nil {
		return err
	}
	e.program = program
	if len(e.configured) == 0 && (o.mayFound || o.mayRestore) {
		return c.Usage("etcd lacks --initial-cluster: name the first member in it, or each would found a cluster")
	}
	m := &member{Call: c, options: o, etcd: e}
	if c.Flags.DryRun {
		return m.show(ctx)
	}
	first, err := m.prepare(ctx)
	m.closePort()
	if err != nil {
		return err
	}
	return e.become(first)
}

// A member is this pod's, before its etcd runs.
type member struct {
	*command.Call
	*options
	etcd *etcd
	disk incident.Disk
	port *peerPort // nil until it is held
	// earlier are the peers of the last look that has read the store.
	earlier []incident.Peer
	// staged describes the restore point that lies ready, and announced the last that was tried.
	staged, announced string
	// restoreFailure is that of the last restore, which is not repeated before retryAt.
	restoreFailure error
	retryAt        time.Time
	// cause is why it joins.
	cause     string
	hasWarned bool
}

// The pause between two looks grows, since each lists the store.
const (
	shortPause = time.Second
	longPause  = 10 * time.Second
)

// prepare returns when etcd may start. first is zero if it starts on data that is there.
func (m *member) prepare(ctx context.Context) (first bootstrap, err error) {
	err = m.etcd.finishInstall()
	if err == nil {
		err = m.inspect(ctx)
	}
	if err != nil {
		return first, err
	}
	said, since := "", time.Now()
	for {
		first, err = m.step(ctx)
		_, isPending := errors.AsType[pendingError](err)
		if !isPending || ctx.Err() != nil {
			return first, err
		}
		if err.Error() != said {
			said, since = err.Error(), time.Now()
			m.Note("steward: waiting: %s", term.Clean(said))
		}
		err = wait.Sleep(ctx, min(shortPause+time.Since(since)/10, longPause))
		if err != nil {
			return first, err
		}
	}
}

// inspect reads the disk. A misspelt --data-dir looks like a lost one, so etcd must then accept its flags
// first.
func (m *member) inspect(ctx context.Context) (err error) {
	m.disk, err = m.etcd.readDisk(ctx)
	if err != nil || m.disk.State == incident.Sound {
		return err
	}
	return m.etcd.checkFlags(ctx)
}

// A pendingError is a reason to look again. Ending instead would make a kubelet pause for up to five minutes.
type pendingError struct{ reason string }

func (e pendingError) Error() string { return e.reason }

func pending(err error) error {
	if err == nil {
		return nil
	}
	advice := command.AdviceFor(err)
	if advice.String() == "" {
		return pendingError{err.Error()}
	}
	return pendingError{fmt.Sprintf("%s. Next: %s", strings.TrimSuffix(err.Error(), "."), advice)}
}

// step looks once, and does what follows.
func (m *member) step(ctx context.Context) (bootstrap, error) {
	asked := m.etcd.readRequest()
	if m.disk.State != incident.Sound || asked != nil {
		err := m.holdPort()
		if err != nil {
			return bootstrap{}, err
		}
	}
	s := m.look(ctx, asked != nil)
	c := m.choose(s.Pod, asked)
	if c.Action != incident.Refuse && c.Action != incident.Restore && c.Action != incident.Rejoin {
		m.Note("steward: %s", term.Clean(strings.TrimSpace(c.Found+" "+c.Does)))
	}
	switch c.Action { //nolint:exhaustive // no other is chosen in a pod
	case incident.Start:
		return bootstrap{}, m.etcd.dropRequest()
	case incident.Rejoin:
		first, err := m.join(ctx, s, c)
		return first, pending(err)
	case incident.Found:
		return m.found()
	case incident.Restore:
		return bootstrap{}, m.restore(ctx, s.Pod, c)
	case incident.Survive:
		return bootstrap{}, m.survive(ctx, c)
	}
	return bootstrap{}, pending(fail.Hint(errors.New(c.Found), c.Next))
}

// show says what a start would do now.
func (m *member) show(ctx context.Context) error {
	err := m.inspect(ctx)
	if err != nil {
		return err
	}
	c := incident.AtStart(m.lookTwice(ctx, false))
	err = m.Answer(c, func(p *term.Page) {
		p.Line("%s", c.Found)
		if c.Does != "" {
			p.Line("Would do: %s", c.Does)
		}
	})
	if err == nil && c.Action == incident.Refuse {
		return fail.Refused(command.Answered(errors.New("etcd would not start yet")), c.Next)
	}
	return err
}
