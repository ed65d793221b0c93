package heal

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"etcd-steward/cmd/internal/daemon/status"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/recovery/examiner"
	"etcd-steward/cmd/internal/recovery/local"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fact"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/platform"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
	"etcd-steward/restore/survivor"
)

// restartTime is how long a member may be out of order before its disk is read. That would delay an etcd that
// is only starting.
const restartTime = 10 * time.Second

// report is the answer of `steward member heal`.
type report struct {
	Enabled bool            `json:"enabled"`
	Healed  bool            `json:"healed"`
	Choice  recovery.Choice `json:"choice,omitzero"`
}

// A pass looks at one cluster's member once, and heals it if it may.
type pass struct {
	*session.Session
	here       *local.Machine
	cluster    string
	journal    *journal
	isRepeated bool // see Healer
}

func (p *pass) run(ctx context.Context) (err error) {
	if p.Flags.DryRun {
		return p.show(ctx)
	}
	var release func()
	p.journal, release, err = openJournal(p.StateDir(), p.cluster)
	if err != nil {
		return err
	}
	defer release()
	c, cause, err := p.mend(ctx)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	reason := ""
	if err != nil {
		reason = err.Error()
	}
	err = errors.Join(err, status.MachineHealings.Record(p.cluster, reason, cause, time.Now()))
	if err != nil {
		return err
	}
	return p.answer(report{Enabled: true, Healed: cause != "", Choice: c})
}

func (p *pass) show(ctx context.Context) (err error) {
	p.journal, err = readJournal(p.StateDir(), p.cluster)
	if err != nil {
		return err
	}
	c := p.judgeMember(ctx)
	if c.Action != recovery.Nothing {
		c, _, err = p.choose(ctx)
	}
	if err == nil {
		err = p.answer(report{Enabled: true, Choice: c})
	}
	if err == nil && c.Action == recovery.Refuse {
		return fail.Refused(session.Answered(errors.New("the member would not be healed now")), c.Next)
	}
	return err
}

func (p *pass) answer(r report) error {
	return p.Answer(r, func(page *term.Page) {
		page.Line("%s", r.Choice.Found)
		if p.Flags.DryRun && r.Choice.Does != "" {
			page.Line("Would do: %s", r.Choice.Does)
		}
	})
}

var working = recovery.Choice{Order: recovery.Order{Action: recovery.Nothing}, Found: "This member works."}

// mend returns what had happened to the member, if it has ended a healing.
func (p *pass) mend(ctx context.Context) (c recovery.Choice, cause string, err error) {
	// A member that has joined can work before the plan is finished.
	isUnfinished := p.journal.Begun != nil
	works, err := wait.Until(ctx, restartTime/4, restartTime, func() (bool, error) {
		if !isUnfinished {
			c = p.judgeMember(ctx)
		}
		return isUnfinished || c.Action == recovery.Nothing, nil
	})
	if err != nil || (works && !isUnfinished) {
		return c, "", errors.Join(err, p.journal.save())
	}
	err = p.spareDisk()
	if err != nil {
		return c, "", err
	}
	c, state, err := p.choose(ctx)
	p.journal.Looked = time.Now().UTC()
	err = errors.Join(err, p.journal.save())
	switch {
	case err != nil:
		return c, "", err
	case c.Action == recovery.Refuse:
		return c, "", fail.Refused(errors.New(c.Found), c.Next)
	case c.Action == recovery.Nothing: // a person may have finished what it had begun
		p.journal.Begun = nil
		return c, "", p.journal.save()
	case c.Action == recovery.Rejoin:
		_ = status.MachineHealings.Begin(p.cluster, time.Now()) // without it, stewardd only says too much
		err = p.rejoin(ctx, c, state)
	}
	if err != nil {
		return c, "", err
	}
	cause = p.journal.Begun.Cause
	return working, cause, p.finish(ctx)
}

// longestPause bounds the time between two looks at a member that is not healed.
const longestPause = 5 * time.Minute

// spareDisk repeats the last reason if the unit has looked a moment ago. Each look reads the whole database,
// so they get rarer while nothing changes.
func (p *pass) spareDisk() error {
	last, _ := status.MachineHealings.Read(p.cluster) // then it looks
	pause := min(time.Since(last.Waiting)/4, longestPause)
	if p.isRepeated && last.Reason != "" && time.Since(p.journal.Looked).Abs() < pause {
		return fail.New(fail.Unsafe, errors.New(last.Reason), "")
	}
	return nil
}

func (p *pass) choose(ctx context.Context) (recovery.Choice, recovery.HealState, error) {
	p.here.Known = p.journal.urls()
	state, err := p.healState(ctx)
	if err != nil {
		return recovery.Choice{}, state, err
	}
	// The disk of an etcd that a person has stopped is theirs, and is not even read.
	early := state.Hindered()
	if early.Action == recovery.Refuse {
		return early, state, nil
	}
	facts, err := p.here.Look(ctx, local.Secrets{})
	if err != nil {
		return recovery.Choice{}, state, err
	}
	c := recovery.Heal(facts, state)
	if c.Action != recovery.Rejoin { // the look has read neither the journal nor the log of a running etcd
		own := p.judgeMember(ctx)
		if own.Action == recovery.Refuse {
			c = own
		}
	}
	return c, state, nil
}

func (p *pass) take(ctx context.Context, step local.Step) error {
	step.Agreed = true
	_, err := p.here.Do(ctx, step, local.Secrets{}, nil)
	return err
}

func (p *pass) rejoin(ctx context.Context, c recovery.Choice, state recovery.HealState) error {
	p.Note("%s %s", c.Found, c.Does)
	c.StopFirst = c.StopFirst || state.Newborn
	err := p.journal.begin(c, time.Now())
	if err == nil && state.Newborn {
		err = p.stopNewborn(ctx)
	}
	if err != nil {
		return err
	}
	return p.take(ctx, local.Step{Order: c.Order})
}

// stopNewborn looks at the keys again once nobody can add any.
func (p *pass) stopNewborn(ctx context.Context) error {
	err := p.take(ctx, local.Step{Order: recovery.Order{Action: recovery.Stop}})
	if err != nil || p.isNewborn() {
		return err
	}
	p.journal.Begun = nil
	return errors.Join(p.journal.save(), fail.Refused(
		errors.New("somebody has written to the empty cluster on this master, whose etcd is now stopped"),
		hint.F("{steward recover}")))
}

// finish ends the journal's entry first: the member is healed even if its API server has a fault of its own.
func (p *pass) finish(ctx context.Context) error {
	p.journal.Begun = nil
	p.judgeMember(ctx) // it has another ID now
	err := p.journal.save()
	for _, task := range []local.Task{local.Restart, local.ForgetMark} {
		if err == nil {
			err = p.take(ctx, local.Step{Order: recovery.Order{Action: recovery.Finish}, Task: task})
		}
	}
	if err == nil {
		p.Note("healed: this master is a voter again")
	}
	return err
}

// own returns this master's etcd as it is now, and its data directory.
func (p *pass) own() (m *host.Machine, e *host.Workload, dir string, err error) {
	m = p.Machine()
	e, err = m.Etcd(p.EtcdName())
	if err == nil {
		dir, err = e.DataDir()
	}
	return m, e, m.Path(dir), err
}

func (p *pass) isNewborn() bool {
	m, e, _, err := p.own()
	return err == nil && examiner.IsNewborn(m, e)
}

// nearest returns the directory that has a path, or would have it.
func nearest(dir string) (string, error) {
	target, err := disk.FollowLinks(dir)
	if err == nil {
		target, err = disk.NearestDir(target)
	}
	if err != nil {
		return "", err
	}
	return filepath.EvalSymlinks(target)
}

// mountOf returns the mount point of a directory's file system; "" if it is unknown.
func mountOf(dir string) string {
	at, err := nearest(dir)
	if err != nil {
		return ""
	}
	for at != "/" {
		var own, above syscall.Stat_t
		err := errors.Join(syscall.Stat(at, &own), syscall.Stat(filepath.Dir(at), &above))
		isRoot, _ := platform.MountRoot(at) // only newer kernels tell, but also of a bind mount
		if err != nil || isRoot || own.Dev != above.Dev {
			break
		}
		at = filepath.Dir(at)
	}
	return at
}

// healState gathers what only this unit knows.
func (p *pass) healState(ctx context.Context) (v recovery.HealState, _ error) {
	m, e, dir, err := p.own()
	if err != nil {
		return v, err
	}
	j := p.journal
	v = recovery.HealState{Known: j.known(), Begun: j.Begun.order(), Recent: len(j.recent(time.Now()))}
	v.Newborn = p.isNewborn()
	if j.Mount != "" && mountOf(j.Mount) != j.Mount {
		v.Unmounted = j.Mount
	}
	v.Stopped, err = isStopped(ctx, m, e)
	if err != nil {
		return v, err
	}
	v.Pause = p.readPause(ctx)
	at, err := nearest(dir)
	if err == nil {
		v.Free, err = disk.FreeSpace(at)
	}
	return v, err
}

// isStopped tells an etcd that a person has stopped from one that fails.
func isStopped(ctx context.Context, m *host.Machine, e *host.Workload) (bool, error) {
	switch {
	case e.Held:
		return true, nil
	case e.Kind == host.StaticPod:
		return !m.KubeletRuns(), nil
	case e.Kind != host.Unit:
		return false, nil // steward does not control it, which the choice says
	}
	state, err := control.New(m).Services.State(ctx, e.Unit)
	return state.Active == "inactive", err
}

func (p *pass) readPause(ctx context.Context) fact.Status {
	if p.Config.Store == "" {
		return fact.Found(false)
	}
	r, err := session.ReachRepository(ctx, p.Silent())
	if err != nil {
		return fact.Failed(err)
	}
	pause, err := r.Marks().Pause(ctx)
	if err != nil {
		return fact.Failed(err)
	}
	return fact.Found(pause.Holds(time.Now()))
}

// judgeMember returns [recovery.Nothing] if this master's etcd is a voter with a quorum and the data of the
// known cluster, and only then notes the cluster in the journal. It returns [recovery.Refuse] for a member
// that has a quorum and other data, and the zero value for one that has no quorum or may be healed.
func (p *pass) judgeMember(ctx context.Context) recovery.Choice {
	m, e, dir, err := p.own()
	access, unusable := ownAccess(p.Session)
	if err != nil || unusable != nil {
		return recovery.Choice{}
	}
	a, j := askOwn(ctx, access), p.journal
	hadOthers := slices.ContainsFunc(j.Endpoints, func(at endpoint) bool { return at.Member != e.Member() })
	if a == nil || (hadOthers && examiner.IsNewborn(m, e)) {
		return recovery.Choice{}
	}
	c := recovery.Choice{Order: recovery.Order{Action: recovery.Refuse}, Next: hint.F("{steward recover}")}
	_, err = m.Whose(e)
	_, wal := examiner.LogOf(m, e)
	differs, isConfirmed := compareData(ctx, access, a)
	vanished := j.vanished(a.Members)
	switch {
	case errors.Is(err, host.ErrNoIdentity):
		c.Found = "etcd still runs, but " + wal + " has no log any more."
	case len(vanished) > 0 && !survivor.ExplainsFewerMembers(wal):
		c.Found = "This member no longer lists " + strings.Join(vanished, ", ") + ", and its log shows no removal. " +
			"Its cluster may have begun anew, and may have writes that the others lack."
		c.Next = hint.F("{steward recover --endpoints %s}; if the others are gone for good: %s",
			strings.Join(j.urls(), ","), hint.MoveAside(j.file))
	case differs:
		c.Found = "The data of " + m.Hostname + " differs from the others'."
	case hadOthers && !isConfirmed && !examiner.Founded(m, e, examiner.AnyWrite).IsZero():
		c.Found = "An empty cluster has begun on this master, and its data cannot be compared with the others'."
	default:
		c = working
		if !isConfirmed && len(a.Members) > 1 {
			c.Found += " Its data could not be compared with the others'."
		}
		j.Cluster, j.Endpoints, j.Mount = recovery.ID(a.ClusterID), nil, mountOf(dir)
		for _, listed := range a.Members {
			for _, url := range listed.Reached() {
				j.Endpoints = append(j.Endpoints, endpoint{listed.Name, url})
			}
		}
	}
	return c
}

// compareData compares a member with those that answer, by the hashes that delay no write. Without a hash,
// both results can be false.
func compareData(ctx context.Context, access probe.Access, own *probe.Answer) (differs, isConfirmed bool) {
	v := probe.WholeView(ctx, access, &probe.View{Answers: []probe.Answer{*own}})
	probe.AddHashes(ctx, access, v)
	hashed := v.ByID(own.MemberID)
	confirms := func(other *probe.Answer) bool {
		return other.MemberID != own.MemberID && other.Hash != nil && *other.Hash == *hashed.Hash
	}
	return !recovery.Works(recovery.Member{ID: recovery.ID(own.MemberID)}, recovery.SidesOf(v)),
		hashed != nil && hashed.Hash != nil && slices.ContainsFunc(v.Answering(), confirms)
}

// vanished returns the known members that a list lacks, if it is shorter. Otherwise they have other names.
func (j *journal) vanished(list []probe.Member) (names []string) {
	for _, e := range j.Endpoints {
		names = append(names, e.Member)
	}
	slices.Sort(names)
	names = slices.Compact(names)
	if len(list) >= len(names) {
		return nil
	}
	return slices.DeleteFunc(names, func(name string) bool {
		return slices.ContainsFunc(list, func(m probe.Member) bool { return m.Name == name })
	})
}
