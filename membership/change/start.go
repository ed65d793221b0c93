package change

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/host/doctor"
	"etcd-steward/internal/plan"
	"etcd-steward/membership"
)

// start starts etcd, now and with the machine. The next step waits for it.
func (l *local) start(ctx context.Context) error {
	// an etcd that is no member would found a cluster of its own
	if _, err := l.initialCluster(ctx); err != nil {
		return err
	}
	if l.etcd == nil {
		return errors.New("the etcd that was set up no longer exists")
	}
	if err := l.Control.Enable(ctx, l.etcd, true); err != nil {
		return err
	}
	return l.startEtcd(ctx)
}

// stopStarted stops it, keeps it from starting, and renames what it has written.
func (l *local) stopStarted(ctx context.Context) error {
	if err := l.checkNew(); err != nil || l.etcd == nil {
		return err
	}
	if err := l.Control.Hold(ctx, l.etcd); err != nil {
		return err
	}
	_, err := l.renameData(l.Task, l.etcd, suffix(l.Plan)+"-undone", disk.Accepted) // by the rollback
	return err
}

// waitStarted waits until the new member is known by its name, and answers.
func (j *job) waitStarted(ctx context.Context) error {
	r := j.retry("waiting until etcd has started", j.pace.Start, j.survey)
	failures := 0
	for round := 1; r.next(ctx); round++ {
		m, err := j.learner(r.cluster)
		if err == nil {
			err = j.checkStarted(ctx, m.Spec)
		}
		if err == nil && round == 1 && j.Again {
			err = j.startAgain(ctx)
		}
		if err != nil {
			return fail.Hint(err, startHint(j.Plan))
		}
		switch {
		case m.Name == "":
			r.err = errors.New("the cluster does not know its name yet")
		case m.Answer == nil:
			r.err = fmt.Errorf("%s has started, and does not answer at %s", m,
				strings.Join(m.ClientURLs, ","))
		default:
			j.Output = m.Spec
			return nil
		}
		failed, why := j.exited(ctx)
		r.err = cmp.Or(why, r.err)
		if failures++; !failed {
			failures = 0
		} else if failures == failedSurveys {
			break
		}
	}
	return fail.Hint(r.err, startHint(j.Plan))
}

// checkStarted returns an error if the etcd that was started on this machine is not the member that the plan
// has added: with settings that were misread, it could found a cluster of its own at the new member's
// address.
func (j *job) checkStarted(ctx context.Context, m membership.Spec) error {
	h := j.site.Host
	if h == nil {
		return nil
	}
	h, e, err := h.detect()
	if err != nil || e == nil {
		return err
	}
	if err := checkName(e, m); err != nil {
		return err
	}
	return h.Control.Astray(ctx, e, identity(j.basis, m.ID))
}

// checkName returns an error if the cluster knows the member by another name than its machine.
func checkName(e *host.Workload, m membership.Spec) error {
	if m.Name != "" && m.Name != e.Member() {
		return fmt.Errorf("the member is called %s instead of %s", m.Name, e.Member())
	}
	return nil
}

func identity(b membership.Basis, of membership.ID) host.Identity {
	return host.Identity{Cluster: uint64(b.ClusterID), Member: uint64(of)}
}

// failedSurveys is how often in a row a unit must be seen as failed. It also is while a start is queued.
const failedSurveys = 3

// startAgain starts a unit that has ended since an earlier run. The kubelet restarts its pods itself.
func (j *job) startAgain(ctx context.Context) error {
	if j.site.Host == nil {
		return nil
	}
	l, err := j.here("")
	if err != nil || l.etcd == nil || l.etcd.Kind != host.Unit {
		return err
	}
	if pid, err := l.Control.Running(ctx, l.etcd); err != nil || pid != 0 {
		return err
	}
	j.Say("starting %s again", l.etcd.Name)
	return l.startEtcd(ctx)
}

// exited returns why this machine's etcd has no process, or nil. failed reports that no further start
// is likely to succeed.
func (j *job) exited(ctx context.Context) (failed bool, why error) {
	l, _ := j.here("")
	if l == nil || l.etcd == nil {
		return false, nil
	}
	e := l.etcd
	if pid, err := l.Control.Running(ctx, e); err != nil || pid > 0 {
		return false, err
	}
	if e.Kind == host.Unit {
		st, err := l.Control.Services.State(ctx, e.Unit)
		failed = err == nil && st.Active == "failed"
	}
	if f := l.Control.FailureSince(ctx, e, l.Plan.Made.Add(-skewMax)); f != nil {
		return failed || j.failsAgain(f), f.Err()
	}
	if line := l.lastLogLine(ctx); line != "" { // a control need not have Diagnose
		return failed, fmt.Errorf("%s has no process; it last logged: %.400s", e.Name, line)
	}
	return failed, fmt.Errorf("%s has no process", e.Name)
}

// logNoise matches what follows etcd's last message: the lines of systemd, and of a stack trace.
var logNoise = regexp.MustCompile(
	`systemd\[1\]|\.service\b|^(Start|Stopp)(ed|ing) |^Failed to start |^(goroutine|created by) |\.go:\d+( \+0x\w+)?$|^\S+\(.*\)$|^\s*$`)

// lastLogLine returns etcd's last message since the plan was made; "" if its log cannot be read.
func (l *local) lastLogLine(ctx context.Context) (last string) {
	_ = doctor.LinesSince(ctx, l.Machine, l.etcd, l.Plan.Made.Add(-skewMax), func(line []byte) {
		if !logNoise.Match(line) {
			last = string(line)
		}
	})
	return last
}

// failsAgain reports whether an earlier start has failed in the same way. A single failure can be that of a
// member which has not yet heard of the new one.
func (j *job) failsAgain(f *host.Cause) bool {
	if !j.failure.Is(*f) || j.failure.Output != f.Output {
		j.failure = f
	}
	return f.Final && f.Seen.Sub(j.failure.Seen) > failsFor
}

// failsFor is less than the usual pause between two starts, and more than the members need to hear of a
// change.
const failsFor = 8 * time.Second

// startHint is the way out if an etcd that the plan has started is not what it should be.
func startHint(p *plan.Plan) hint.Text {
	return hint.F("{steward doctor} explains etcd's log on this machine; then run the same command again, or: {steward plan rollback %s}",
		p.ID)
}

// stopRemoved stops the etcd of a member that was removed, and keeps it from starting.
func (l *local) stopRemoved(ctx context.Context) error {
	if err := l.checkRemoved(); err != nil {
		return err
	}
	return l.Control.Hold(ctx, l.etcd)
}

// setAside renames its data.
func (l *local) setAside(ctx context.Context) error {
	if err := l.checkRemoved(); err != nil {
		return err
	}
	why, err := l.weighData(ctx)
	if err != nil {
		return err
	}
	aside, err := l.renameData(l.Task, l.etcd, suffix(l.Plan), why)
	l.Output = map[string][]string{"aside": aside}
	return err
}

// checkRemoved wants this machine's etcd to be the one that the plan has removed.
func (l *local) checkRemoved() error {
	old := l.basis.Removed()
	if !isMember(l.etcd, old) {
		what := "no etcd"
		if e := l.etcd; e != nil {
			what = fmt.Sprintf("%s (%s)", e.Member(), strings.Join(e.URLs("initial-advertise-peer-urls"),
				","))
		}
		return fail.Refused(fmt.Errorf("this machine runs %s, not %s", what, old),
			"run it on the machine of the removed member")
	}
	return l.checkRemovedData(l.etcd, l.basis,
		"nothing was changed: this etcd is not the removed member's, whatever its name")
}

// checkStillRemoved allows these steps long after the removal: this machine's data have the IDs of the
// removed member, and the cluster does not know it. A name and an address may be a new member's by now, and a
// cluster that was restored with its old IDs may know the old one again. Without data nothing is certain,
// except that a run which could not report it may have renamed them.
func (l *local) checkStillRemoved(ctx context.Context) error {
	if err := l.checkRemoved(); err != nil {
		return err
	}
	c, err := l.look(ctx)
	switch {
	case err != nil:
		return fail.Hint(fmt.Errorf("cannot list the current members: %w", err),
			"--endpoints URL,... of members that can be reached from here, with their certificates")
	case c.ID != l.basis.ClusterID:
		return fmt.Errorf("the cluster that answers is %s, not the plan's %s", c.ID, l.basis.ClusterID)
	}
	if m, member := c.Member(l.basis.Removes); member {
		return fmt.Errorf("%s is a member of the cluster", m)
	}
	if _, err := l.Machine.Whose(l.etcd); err != nil && (!errors.Is(err, host.ErrNoIdentity) || !l.Again) {
		return fmt.Errorf("cannot determine which member this data directory belongs to: %w", err)
	}
	return nil
}

// stopReplaced stops the etcd of the replaced member on its own machine, where it may still run or be
// restarted again and again.
func (l *local) stopReplaced(ctx context.Context) error {
	if !isMember(l.etcd, l.basis.Removed()) {
		return nil // the check of the machine reports what is in the way
	}
	if l.isStray(l.etcd, l.basis) {
		// At the member's address, it misleads clients. One on localhost can wait for the checks.
		if !l.etcd.Bare() && l.mayStopStray(ctx) == nil {
			return l.Control.Hold(ctx, l.etcd)
		}
		return nil
	}
	id, err := l.Machine.Whose(l.etcd)
	if err != nil && !errors.Is(err, host.ErrNoIdentity) {
		return err
	}
	if err == nil && id != identity(l.basis, l.basis.Removes) {
		return nil
	}
	if errors.Is(err, host.ErrNoIdentity) && l.etcd.Bare() {
		return nil // only its name is the member's, and it may lack the certificates for a survey
	}
	if _, err := l.survey(ctx); err != nil {
		return err
	}
	return l.Control.Hold(ctx, l.etcd)
}

// resumeReplaced lets it start again, if it is still a member.
func (l *local) resumeReplaced(ctx context.Context) error {
	c, err := l.look(ctx)
	if err != nil {
		return err
	}
	old := l.basis.Removed()
	if !isMember(l.etcd, old) || l.isStray(l.etcd, l.basis) {
		return nil
	}
	if _, member := c.Member(old.ID); !member {
		l.Say("%s was removed: its etcd stays stopped", old.Short())
		return nil
	}
	_, err = l.Machine.Whose(l.etcd)
	if errors.Is(err, host.ErrNoIdentity) && l.etcd.Value("initial-cluster-state") != "existing" {
		l.Say("%s has no data, and would start an empty cluster: its etcd stays stopped", old.Short())
		return nil
	}
	return l.startEtcd(ctx)
}

func (l *local) startEtcd(ctx context.Context) error {
	if err := l.Control.Release(ctx, l.etcd); err != nil {
		return err
	}
	// The kubelet first asks its API server, which may be this machine's, and waiting for this etcd.
	err := l.Control.WakeKubelet(ctx, l.Say, l.etcd)
	if err != nil {
		return err
	}
	return l.Control.Begin(ctx, l.etcd)
}
