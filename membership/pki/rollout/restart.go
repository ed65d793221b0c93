package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/membership"
	"etcd-steward/membership/pki/clients"
	"etcd-steward/membership/rolling"
)

// A restartState is a configuration with which the member is restarted.
type restartState struct {
	// write changes the member's files. It is idempotent.
	write func() error
	// peerURLs, unless nil, are registered for the member.
	peerURLs []string
	// secure reports that the member serves TLS to clients, even if it did not before the plan.
	secure bool
	// check, unless nil, is called once the member serves, with the time at which it was stopped.
	check func(since time.Time) error
}

// change restarts the member in the state after the step. If it does not serve then, it returns to the state
// before. A step that is being undone restarts it in the state before, unless it never left that.
func (j *job) change(ctx context.Context, before, after restartState) error {
	action := j.Step.Action
	if j.Undoing {
		if !slices.Contains(j.record.Restarted, action) {
			return nil
		}
		return j.restart(ctx, before)
	}
	if err := j.awaitTurn(ctx); err != nil {
		return err
	}
	j.record.Restarted = append(j.record.Restarted, action)
	if err := j.saveRecord(); err != nil {
		return err
	}
	err := j.restart(ctx, after)
	if err == nil || ctx.Err() != nil || before.write == nil || errors.Is(err, rolling.ErrPhase) {
		return err
	}
	j.Say("%v", err)
	j.Say("restarting %s with its previous files", j.here.member.Name)
	if second := j.restart(ctx, before); second != nil {
		return fail.Hint(fmt.Errorf("%w; with its previous files: %w", err, second),
			hint.F("{steward doctor}"))
	}
	return fail.Hint(fmt.Errorf("%w; %s runs with its previous files again", err, j.here.member.Name),
		fail.AdviceOf(err).Or(
			hint.F("find the cause with {steward doctor}, then resume: %s", Command(j.plan.Kind))))
}

func (j *job) restart(ctx context.Context, to restartState) error {
	if err := j.awaitTurn(ctx); err != nil {
		return err
	}
	begun := time.Now()
	// Without a quorum, the URL is registered after the restart.
	if err := j.register(ctx, to.peerURLs); fail.ExitCode(err) == fail.Unsafe {
		return err
	}
	if err := j.here.control.Relaunch(ctx, j.here.etcd, j.Say, to.write); err != nil {
		return err
	}
	if err := j.awaitServing(ctx, to, begun); err != nil || to.check == nil {
		return err
	}
	return to.check(begun)
}

// warnOfAbruptStops says so if the restarts of this member can fail writes.
func warnOfAbruptStops(ctx context.Context, j *job) {
	if j.quiet == nil { // no member restarts here
		return
	}
	version := ""
	if c, err := j.survey(ctx); err == nil {
		if own, _ := c.Member(j.here.member.ID); own.Answer != nil {
			version = own.Answer.Version
		}
	}
	gateway := j.here.etcd.Settings["enable-grpc-gateway"]
	if err := rolling.CheckGracefulStop(version, gateway.Value == "" || gateway.On()); err != nil {
		term.Warn(j.Say, "%v", err)
	}
}

// awaitTurn waits until the cluster can do without this member, and moves the leadership away from it.
func (j *job) awaitTurn(ctx context.Context) error {
	return j.AwaitTurn(ctx, rolling.Turn{
		Member: j.here.member.Spec, Etcd: j.here.etcd, Control: j.here.control, Quiet: j.quiet,
		Touched: slices.Contains(j.record.Restarted, j.Step.Action), Survey: j.survey, Judge: j.judgeTurn,
	})
}

func (j *job) judgeTurn(c *membership.Cluster, err error) (to membership.Member, _ error) {
	if len(j.basis.Members) == 1 || c != nil && len(c.Members) == 1 {
		j.Say("writes stall until the only member has restarted")
		return to, nil
	}
	if err == nil {
		err = rolling.CheckTurn(c, j.here.member.ID, j.Undoing)
	}
	if err != nil || c.Leader != j.here.member.ID {
		return to, err
	}
	return j.successor(c), nil
}

// successor returns the member that restarted first in this round, so that it need not hand over again.
func (j *job) successor(c *membership.Cluster) (m membership.Member) {
	var order []Member
	for _, s := range j.plan.Steps {
		if planned, ok := j.basis.MemberOf(s.Party); ok && s.Action == j.Step.Action {
			order = append(order, planned)
		}
	}
	if j.Undoing {
		slices.Reverse(order)
	}
	for _, planned := range append(order, j.basis.Members...) { // a sibling has no steps
		m, _ = c.Member(planned.ID)
		if m.ID != c.Leader && c.Up(m) && m.Answer.Unapplied() <= membership.MaxLag {
			break
		}
	}
	return m
}

// register sets the member's peer URLs in the cluster, unless it has them.
func (j *job) register(ctx context.Context, urls []string) error {
	if urls == nil {
		return nil
	}
	c, err := j.survey(ctx)
	if err != nil {
		return err
	}
	own, _ := c.Member(j.here.member.ID)
	leader, _ := c.Member(c.Leader)
	if address.SameSet(own.PeerURLs, urls) {
		return nil
	} else if leader.Answer == nil {
		return errors.New("the cluster has no leader")
	}
	conn, err := probe.DialURL(ctx, j.access(), leader.Answer.Endpoint, uint64(leader.ID))
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	_, err = pb.NewClusterClient(conn).MemberUpdate(ctx, &pb.MemberUpdateRequest{
		ID:       uint64(own.ID),
		PeerURLs: urls,
	})
	return rolling.RefusePermission(err)
}

// awaitServing is the gate after a restart: a new connection and a linearizable read, and the same again
// after Pace.Settle from the same process.
func (j *job) awaitServing(ctx context.Context, to restartState, begun time.Time) error {
	own, a := j.here.member, j.access()
	if a.Endpoints = []string{own.Endpoint}; to.secure {
		a.Endpoints[0], a.TLS.InsecureSkipVerify = HTTPS(own.Endpoint), false
	}
	first, err := j.here.control.Running(ctx, j.here.etcd)
	if err != nil {
		return err
	}
	serves := func() error {
		if pid, err := j.here.control.Running(ctx, j.here.etcd); err != nil {
			return err
		} else if pid == 0 || pid != first {
			return rolling.ErrDied
		}
		if err := j.register(ctx, to.peerURLs); err != nil {
			return err
		}
		return readFrom(ctx, a, own.ID)
	}
	what := "waiting for " + own.Name + " to serve"
	if err := j.AwaitSteady(ctx, what, j.pace.Start, j.pace.Settle, serves); err != nil {
		return err
	}
	return j.checkStarted(ctx, j.here.etcd, begun)
}

// readFrom makes a linearizable read at the only endpoint of a, over a new connection.
func readFrom(ctx context.Context, a probe.Access, id membership.ID) error {
	v, err := probe.Look(ctx, a, probe.Options{GivenOnly: true})
	if err != nil {
		return err
	}
	return rolling.CheckServing(v.Answers[0], id)
}

// clockTicks allows for the resolution of a process's start time.
const clockTicks = time.Second

// checkStarted returns an error if a process is older than a change. It would still hold its old CA file, and
// its old connections.
func (j *job) checkStarted(ctx context.Context, w *host.Workload, since time.Time) error {
	pid, err := j.here.control.Running(ctx, w)
	if err != nil || pid <= 0 {
		return err
	}
	if at, err := j.here.StartedAt(pid); err == nil && at.Before(since.Add(-clockTicks)) {
		return fmt.Errorf("%s did not restart: process %d is older than the change", w.Label(), pid)
	}
	return nil
}

// restartAPIServer changes the files of an API server, restarts it, and waits until it is ready.
func (j *job) restartAPIServer(ctx context.Context, w *host.Workload, write func() error) error {
	if w.Held {
		return write()
	}
	j.Say("restarting %s", w.Name)
	begun := time.Now()
	if err := j.here.control.Relaunch(ctx, w, j.Say, write); err != nil {
		return err
	}
	bounded, cancel := context.WithTimeout(ctx, 2*j.pace.Start)
	defer cancel()
	if err := clients.AwaitAPIServer(bounded, j.here.Machine, w); err != nil {
		return err
	}
	return j.checkStarted(ctx, w, begun)
}
