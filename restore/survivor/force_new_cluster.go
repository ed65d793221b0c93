package survivor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/wait"
)

// InPlace starts this machine's etcd once with force-new-cluster, checks it, and starts it again without.
// The cluster keeps its ID, so this is for the data of a single member only.
type InPlace struct {
	Control *control.Control
	Etcd    *host.Workload
	// Source is the data directory of Etcd. Checker and Ask are those of [Options].
	Source  Source
	Checker Checker
	Ask     func(ctx context.Context, urls []string) []Running
	// Access has the credentials of a client.
	Access probe.Access
	// State is root's directory for the journal.
	State string
	Say   func(format string, a ...any)
}

// Started describes the etcd that runs afterwards.
type Started struct {
	Revision int64 `json:"revision"`
	// Kept are the previous directories.
	Kept []string `json:"kept"`
}

var (
	newIdentityHint = hint.F("restore it with a new identity: {steward restore survivor}")
	resumeHint      = hint.F("resume: {steward restore survivor --in-place}")
)

// Check reads the directory, and refuses unless its member is the whole cluster. It changes nothing.
func (p *InPlace) Check(ctx context.Context) (Verdict, error) {
	if err := p.Control.Machine.Refuse(host.Restore); err != nil {
		return Verdict{}, err
	}
	if err := cmp.Or(p.Etcd.Changeable(), disk.CheckReplaceable(p.Source.Path)); err != nil {
		return Verdict{}, err
	}
	if wal := p.Source.WALDir; wal != "" && len(p.directories()) == 1 {
		if d, err := disk.Inspect(wal); err == nil && d.Mount { // a rename would take the mount along
			return Verdict{}, fail.Refused(fmt.Errorf("%s is mounted inside the data directory", wal),
				newIdentityHint)
		}
	}
	c, err := Examine(ctx, Options{
		From: []Source{p.Source}, Checker: p.Checker, Ask: p.Ask, Force: "a single member",
	})
	if err == nil {
		err = refuseInPlace(c.Best(), c.running)
	}
	return c.Verdict, errors.Join(err, c.Close())
}

// refuseInPlace refuses if another member can exist: it would reach the forced one, and shut itself down.
func refuseInPlace(d *Directory, running []Running) error {
	var why string
	switch {
	case len(d.Members) != 1:
		why = fmt.Sprintf("its cluster has %d members, and the others would shut down", len(d.Members))
	case d.Flaw != "":
		why = d.Flaw
	case d.Doubt != "":
		why = d.Doubt
	case d.Obstacle != "":
		why = d.Obstacle
	case d.reconfigured > d.Applied.Index:
		why = "its write-ahead log ends with a change of members"
	case slices.ContainsFunc(running, func(r Running) bool { return r.Cluster == d.Cluster }):
		why = fmt.Sprintf("a member of its cluster %s runs elsewhere", d.Cluster)
	default:
		return nil
	}
	return fail.Refused(fmt.Errorf("%s cannot be forced in place: %s", d.Path, why), newIdentityHint)
}

// Run forces etcd, or resumes an interrupted run.
func (p *InPlace) Run(ctx context.Context) (s Started, err error) {
	lock, err := p.lockJournal()
	if err != nil {
		return s, err
	}
	defer func() { _ = lock.Close() }()
	j, err := p.readJournal()
	resumed := j != nil
	if err == nil && !resumed {
		j, err = p.prepareCopy(ctx)
	}
	if err != nil {
		return s, err
	}
	var failed error
	if !j.Forced { // never twice: the first start may have acknowledged writes that a second one drops
		if err := p.replaceData(j); err != nil {
			return s, fail.Hint(err, resumeHint)
		}
		if resumed { // a person may have started etcd, and added members
			_, failed = p.Check(ctx)
		}
		if failed == nil {
			failed = p.startForced(ctx, j)
		}
	}
	if err := p.startUnforced(context.WithoutCancel(ctx), j); err != nil {
		return s, fail.Hint(errors.Join(failed, err), resumeHint)
	}
	if failed == nil {
		s.Revision, failed = p.awaitLeader(ctx, j)
	}
	s.Kept = j.Kept
	return s, fail.Hint(failed, hint.F("force-new-cluster is removed; for the state of etcd: {steward doctor}"))
}

// prepareCopy holds etcd, and builds the directories that it will start on.
func (p *InPlace) prepareCopy(ctx context.Context) (_ *journal, err error) {
	if !p.Etcd.Held {
		defer func() {
			if err != nil {
				err = errors.Join(err, p.Control.Release(context.WithoutCancel(ctx), p.Etcd))
			}
		}()
	}
	if err := p.removeJournal(); err != nil { // a stale one would count again once etcd is held
		return nil, err
	}
	if err := p.Control.Fence(ctx, p.Say, []*host.Workload{p.Etcd}); err != nil {
		return nil, err
	}
	v, err := p.Check(ctx) // etcd may have run since the person was asked
	if err != nil {
		return nil, err
	}
	d := v.Best()
	j := &journal{Tag: disk.AsideSuffix(time.Now()), Cluster: d.Cluster, Index: d.Last.Index}
	p.Say("copying %s", d.Path)
	if err := p.buildSuccessors(ctx, d, j.Tag); err != nil {
		return nil, err
	}
	return j, p.writeJournal(j)
}

func (p *InPlace) replaceData(j *journal) error {
	for _, dir := range p.directories() {
		aside, _, err := disk.SetAside(dir, j.Tag)
		if err == nil {
			err = disk.Succeed(dir, j.Tag)
		}
		if err != nil {
			return err
		}
		p.Say("keeping the previous data in %s", aside)
		j.Kept = append(j.Kept, aside)
	}
	j.Forced = true
	return p.writeJournal(j)
}

func (p *InPlace) startForced(ctx context.Context, j *journal) error {
	p.Say("starting %s with force-new-cluster", p.Etcd.Name)
	if err := control.ForceNewCluster(ctx, p.Control.Machine, p.Etcd, j.Tag); err != nil {
		return err
	}
	if err := p.launchEtcd(ctx); err != nil {
		return err
	}
	_, err := p.awaitLeader(ctx, j)
	return err
}

func (p *InPlace) startUnforced(ctx context.Context, j *journal) error {
	p.Say("removing force-new-cluster")
	if err := p.Control.Fence(ctx, p.Say, []*host.Workload{p.Etcd}); err != nil {
		return err
	}
	if err := control.UndoForceNewCluster(p.Control.Machine, p.Etcd, j.Tag); err != nil {
		return err
	}
	p.Say("starting %s as configured", p.Etcd.Name)
	if err := p.launchEtcd(ctx); err != nil {
		return err
	}
	return p.removeJournal()
}

func (p *InPlace) launchEtcd(ctx context.Context) error {
	if err := p.Control.Release(ctx, p.Etcd); err != nil { // it also reloads systemd
		return err
	}
	if err := p.Control.WakeKubelet(ctx, p.Say, p.Etcd); err != nil {
		return err
	}
	return p.Control.Begin(ctx, p.Etcd)
}

const (
	pollEvery   = 200 * time.Millisecond
	absentLimit = time.Minute // without a process, in total: etcd may crash and be restarted
)

// awaitLeader waits until etcd leads a cluster of one that has applied the whole log. It returns the
// revision.
func (p *InPlace) awaitLeader(ctx context.Context, j *journal) (int64, error) {
	access := p.Access
	access.Endpoints, access.Others = p.Etcd.ClientURLs(), nil
	if len(access.Endpoints) == 0 { // etcd's default
		access.Endpoints = p.Etcd.URLs("listen-client-urls")
	}
	var absent time.Duration
	for began := time.Now(); ; {
		asked := time.Now()
		v, err := probe.Look(ctx, access, probe.Options{GivenOnly: true})
		if err != nil {
			return 0, err
		}
		for _, a := range v.Answering() {
			if a.ClusterID == uint64(j.Cluster) && a.Leader == a.MemberID && a.Applied > j.Index &&
				(len(a.Members) == 1 || a.AuthRefused) {
				return a.Revision, nil
			}
		}
		if err := wait.Sleep(ctx, pollEvery); err != nil {
			return 0, err
		}
		if pid, err := p.Control.Running(ctx, p.Etcd); err == nil && pid <= 0 {
			absent += time.Since(asked)
		}
		if absent > absentLimit || time.Since(began) > readyWithin {
			return 0, fmt.Errorf("%s does not lead a cluster of one after %v", p.Etcd.Label(),
				time.Since(began).Round(time.Second))
		}
	}
}
