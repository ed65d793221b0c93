package upgrade

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"time"

	"golang.org/x/sys/unix"

	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/probe"
	"etcd-steward/membership"
	"etcd-steward/membership/rolling"
)

// restartNew restarts the member with the plan's version. If it does not serve then, it returns to its own.
func (j *job) restartNew(ctx context.Context) error {
	to, source := j.basis.To, j.record.Source
	if j.hasArrived(ctx) { // an earlier run, or a person, has done it
		if err := j.saveRecord(true); err != nil {
			return err
		}
		return j.awaitServing(ctx, to)
	}
	if _, err := j.Preview(ctx); err != nil {
		return err
	}
	if err := j.awaitTurn(ctx); err != nil {
		return err
	}
	if err := j.saveRecord(true); err != nil {
		return err
	}
	err := j.switchTo(ctx, to, source.Image != "", func() error { return j.writeNew(ctx) })
	if err == nil || ctx.Err() != nil || errors.Is(err, rolling.ErrPhase) || source.byHand() {
		return err
	}
	// A member that is down cannot tell whether it has raised the cluster version, and no other may be left.
	raised := j.checkNotRaised(ctx)
	if errors.Is(raised, errRaised) || j.served && j.Step.Final && j.basis.Up() && len(j.basis.Members) < 3 {
		return fmt.Errorf("%w; %s keeps etcd %s, since the older one would reject its data", err,
			j.own.Short(), to)
	} else if raised != nil {
		return errors.Join(err, raised)
	}
	j.Say("%v", err)
	j.Say("returning %s to etcd %s", j.own.Short(), j.own.Version)
	if second := j.goBack(ctx); second != nil {
		return fmt.Errorf("%w; on the way back: %w", err, second)
	}
	return fmt.Errorf("%w; %s runs etcd %s again", err, j.own.Short(), j.own.Version)
}

// hasArrived reports whether the member serves with the plan's version, and its files are those for it. An
// interrupted way back leaves the previous files under the new process.
func (j *job) hasArrived(ctx context.Context) bool {
	if j.serves(ctx, j.basis.To) != nil || j.checkInstalled(ctx, j.basis.To) != nil {
		return false
	}
	changes, err := j.changesFor(j.basis.Hop, j.record.Source)
	return err == nil && len(changes) == 0
}

// writeNew changes the member's files. The settings come first, since both versions accept them.
func (j *job) writeNew(ctx context.Context) error {
	source := j.record.Source
	changes, err := j.changesFor(j.basis.Hop, source)
	if err != nil {
		return err
	}
	if source.Image != "" {
		return control.SetImage(j.host, j.etcd, source.Image, changes, j.plan.ID)
	}
	if len(changes) > 0 {
		if _, err := control.Configure(j.host, j.etcd, changes, j.plan.ID); err != nil {
			return err
		}
		if err := j.control.Reload(ctx); err != nil { // a package may restart the unit
			return err
		}
	}
	if source.Binary == "" {
		return nil
	}
	file, _, err := checkBinary(ctx, source.Binary, j.basis.To)
	if err != nil {
		return err
	}
	return replaceProgram(j.host.Path(j.etcd.Path), file, j.plan.ID)
}

// restartOld returns the member to the version and the settings that it had before the plan.
func (j *job) restartOld(ctx context.Context) error {
	if !j.record.Changed {
		if err := j.serves(ctx, j.basis.To); err != nil { // else a person has changed it before its turn
			return onlyRefusal(err)
		}
	}
	if err := j.checkNotRaised(ctx); err != nil {
		return err
	}
	return j.goBack(ctx)
}

func (j *job) goBack(ctx context.Context) error {
	edits := control.EditsOf(j.host, j.etcd, j.plan.ID)
	// Whichever version a pod runs, it restarts when its manifest is put back.
	byManifest := j.etcd.Kind == host.StaticPod && len(edits) > 0
	if byManifest || j.serves(ctx, j.own.Version) != nil {
		if err := j.awaitTurn(ctx); err != nil {
			return err
		}
		if err := j.checkNotRaised(ctx); err != nil { // again, since the wait takes any time
			return err
		}
	}
	err := j.switchTo(ctx, j.own.Version, byManifest, func() error {
		if j.etcd.Kind == host.Unit && !j.etcd.Container {
			if err := restoreProgram(j.host.Path(j.etcd.Path), j.plan.ID); err != nil {
				return err
			}
		}
		if len(edits) == 0 {
			return nil
		}
		if err := control.UndoEdits(j.host, j.plan.ID, edits); err != nil {
			return err
		}
		return j.control.Reload(ctx)
	})
	if err != nil {
		return err
	}
	return j.saveRecord(false)
}

// switchTo calls write, and makes the member serve with a version. With byManifest, write alone does that.
func (j *job) switchTo(ctx context.Context, v Version, byManifest bool, write func() error) error {
	if byManifest {
		if err := j.control.Relaunch(ctx, j.etcd, j.Say, write); err != nil {
			return err
		}
		return j.awaitServing(ctx, v)
	}
	if err := write(); err != nil {
		return err
	}
	if err := j.putInPlace(ctx, v); err != nil {
		return err
	}
	if j.etcd.Kind == host.Unit && j.serves(ctx, v) != nil {
		if err := j.awaitTurn(ctx); err != nil { // again, since a person or a command takes any time
			return err
		}
		j.Say("restarting %s", j.etcd.Label())
		if err := j.control.Relaunch(ctx, j.etcd, j.Say, nil); err != nil {
			return err
		}
	}
	return j.awaitServing(ctx, v)
}

var errUnknownVersion = errors.New("its files do not tell its version, so restart it yourself")

// checkInstalled returns nil if the member's next start is with a version.
func (j *job) checkInstalled(ctx context.Context, want Version) error {
	now, err := j.detect()
	if err != nil {
		return err
	}
	j.machine = now
	switch v, err := control.EtcdVersion(ctx, j.host, j.etcd); {
	case err != nil:
		return err
	case v == nil && j.serves(ctx, want) != nil:
		return errUnknownVersion
	case v != nil && !want.Matches(v.String()):
		return fmt.Errorf("%s has etcd %s, not %s", j.place(), v, want)
	case v != nil && want == want.Series():
		return checkRelease(j.place(), v.String(), want)
	}
	return nil
}

// place names the file that decides the member's version.
func (j *job) place() string {
	switch {
	case j.etcd.Kind == host.StaticPod:
		return j.etcd.Manifest
	case j.etcd.Container:
		return j.etcd.Label()
	}
	return j.etcd.Path
}

// putInPlace runs the source's command, or waits for a person, unless the version is installed.
func (j *job) putInPlace(ctx context.Context, v Version) error {
	source, err := j.record.Source, j.checkInstalled(ctx, v)
	if err == nil {
		return nil
	}
	if source.Command == "" && !source.byHand() && errors.Is(err, errUnknownVersion) {
		return nil // the restart will tell
	}
	// A command or a person may restart etcd, also on a way back that needed no turn so far.
	if err := j.awaitTurn(ctx); err != nil {
		return err
	}
	if source.Command != "" {
		if err := j.runCommand(ctx, v); err != nil {
			return err
		}
		if err := j.checkInstalled(ctx, v); !errors.Is(err, errUnknownVersion) {
			return err
		}
		return nil
	}
	j.Say("your turn: put etcd %s in place now (%s)", v, j.place())
	return j.Await(ctx, "waiting for you", rolling.WhileOpen,
		func() error { return j.checkInstalled(ctx, v) })
}

func (j *job) runCommand(ctx context.Context, v Version) error {
	j.Say("installing etcd %s: %s", v, j.record.Source.Command)
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", j.record.Source.Command)
	cmd.Env = append(os.Environ(), VersionVariable+"="+v.String(), "STEWARD_PLAN_CODE=")
	cmd.Dir, cmd.Stdout, cmd.Stderr = j.record.Source.Dir, j.site.Output, j.site.Output
	// A package manager that is killed leaves its work half done.
	cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(unix.SIGTERM) }, rolling.SayEvery
	if err := cmd.Run(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return fmt.Errorf("the command that installs etcd %s failed: %w", v, err)
	}
	return nil
}

// awaitTurn waits until the cluster can do without this member, and moves the leadership away from it.
func (j *job) awaitTurn(ctx context.Context) error {
	return j.AwaitTurn(ctx, rolling.Turn{
		Member: j.own.Spec, Etcd: j.etcd, Control: j.control, Quiet: j.quiet, Touched: j.record.Changed,
		Survey: func(ctx context.Context) (*membership.Cluster, error) {
			return j.survey(ctx, probe.Options{})
		},
		Judge: func(c *membership.Cluster, err error) (to membership.Member, _ error) {
			if err == nil {
				err = rolling.CheckTurn(c, j.own.ID, j.Undoing)
			}
			if err == nil && c.Leader == j.own.ID {
				to, _ = j.basis.Successor(c, j.Undoing)
			}
			return to, err
		},
	})
}

// settle is how long a restarted etcd must survive. Tests shorten it.
var settle = 3 * time.Second

// awaitServing is the gate after a restart: a linearizable read from the wanted version, and the same again a
// little later from the same process.
func (j *job) awaitServing(ctx context.Context, v Version) error {
	seen := 0 // the first process that is not the one before the restart
	serves := func() error {
		pid, err := j.control.Running(ctx, j.etcd)
		if err != nil {
			return err
		}
		if seen != 0 && pid != seen {
			return rolling.ErrDied
		}
		// The kubelet may not have stopped the previous process yet.
		if err = j.serves(ctx, v); err == nil || j.etcd.Kind == host.Unit {
			if seen = pid; pid == 0 && err != nil {
				return rolling.ErrDied
			}
		}
		j.served = j.served || err == nil
		return err
	}
	what := fmt.Sprintf("waiting for %s to serve with etcd %s", j.own.Short(), v)
	return j.AwaitSteady(ctx, what, patience, settle, serves)
}

// serves makes a linearizable read at the member over a new connection, and checks its version.
func (j *job) serves(ctx context.Context, want Version) error {
	a := j.access
	a.Endpoints = []string{j.own.Endpoint}
	v, err := look(ctx, a, probe.Options{GivenOnly: true})
	if err != nil {
		return err
	}
	answer := v.Answers[0]
	if answer.MemberID == uint64(j.own.ID) && !want.Matches(answer.Version) {
		return fmt.Errorf("%s runs etcd %.40q", answer.Endpoint, answer.Version)
	}
	return rolling.CheckServing(answer, j.own.ID)
}
