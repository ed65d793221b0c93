package upgrade

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"time"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/input"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/membership"
	"etcd-steward/membership/rolling"
)

// RunCommand is the command that executes and resumes a machine's part, without the plan's ID.
const RunCommand = "steward member upgrade run "

// A Site is a machine that takes part in a plan.
type Site struct {
	Control *control.Control
	// Access has the configured user and certificates. The endpoints come from the plan.
	Access probe.Access
	// Source, unless zero, replaces the one that an earlier run on this machine has recorded.
	Source Source
	// Backup takes and verifies a backup, and returns its ID.
	Backup func(ctx context.Context, say func(format string, a ...any)) (string, error)
	Say    func(format string, a ...any)
	// Output receives what the source's command prints.
	Output io.Writer
}

// LocalMember returns the member that runs on a machine; 0 if there is none.
func LocalMember(here *host.Machine, v *probe.View) membership.ID {
	agreed := v.Agreed()
	for _, m := range agreed.Members {
		if rolling.EtcdOf(here, membership.ID(agreed.ClusterID), membership.ID(m.ID)) != nil {
			return membership.ID(m.ID)
		}
	}
	return 0
}

// A record is what a party remembers beside its journal, where only root can write.
type record struct {
	Source Source `json:"source"`
	// Changed reports that the member's program or settings may differ from those before the plan.
	Changed bool `json:"changed"`
}

// A Part is one party of a plan on this machine.
type Part struct {
	site   *Site
	runner *plan.Runner
	plan   *plan.Plan
	basis  *Basis
	own    Member
	access probe.Access
	record record
	quiet  *rolling.MoveSession
}

// Join prepares a runner for a party of a plan; "" is that of this machine's member. The caller closes the
// part.
func (s *Site) Join(r *plan.Runner, pl *plan.Plan, party string) (*Part, error) {
	b, err := BasisOf(pl)
	if err != nil {
		return nil, err
	}
	p := &Part{site: s, runner: r, plan: pl, basis: b, access: s.Access}
	p.access.Endpoints, p.access.Others = nil, nil
	var etcd *host.Workload
	for _, member := range b.Members {
		p.access.Endpoints = append(p.access.Endpoints, member.Endpoint)
		if etcd == nil && (party == "" || party == member.Party()) {
			p.own, etcd = member, rolling.EtcdOf(s.Control.Machine, b.ClusterID, member.ID)
		}
	}
	if etcd == nil {
		return nil, fail.Refused(fmt.Errorf("this machine has no such part in plan %s", pl.ID),
			hint.F("run this as root on the machine of each member: {steward plan show %s}", pl.ID))
	}
	if err := p.loadRecord(); err != nil {
		return nil, err
	}
	rolling.Actions[*job]{
		Steps: actions(), Poll: poll, Begin: p.beginStep,
		Resume: hint.F("find the cause with {steward doctor}, then resume: {steward member upgrade run %s}", pl.ID),
	}.Install(r)
	r.Invitation = func(pl *plan.Plan, _ string) string { return RunCommand + pl.ID }
	p.quiet = rolling.StartMoveSession(rolling.MoveOptions{
		Plan: pl.ID, Member: uint64(p.own.ID), Ports: rolling.ClientPorts(etcd), Say: s.Say, Off: b.NoHold,
		Access: func() (probe.Access, error) { return p.access, nil },
	})
	return p, nil
}

// Party returns the party that the part executes.
func (p *Part) Party() string { return p.own.Party() }

// Close ends the part's help with moves of the leadership.
func (p *Part) Close() { p.quiet.Close() }

func (p *Part) recordPath() string {
	return filepath.Join(p.runner.Dir, p.plan.ID, "upgrade-"+p.Party()+".json")
}

func (p *Part) loadRecord() error {
	var r record
	if text, err := input.ReadFile(p.recordPath(), input.MaxFile); !errors.Is(err, fs.ErrNotExist) {
		if err := cmp.Or(err, json.Unmarshal(text, &r)); err != nil {
			return fmt.Errorf("read %s: %w", p.recordPath(), err)
		}
	}
	p.record = record{cmp.Or(p.site.Source, r.Source), r.Changed}
	return nil
}

func (p *Part) saveRecord(changed bool) error {
	p.record.Changed = changed
	text, err := json.Marshal(p.record)
	if err != nil {
		return err
	}
	return atomicfile.Write(p.recordPath(), text, 0o600)
}

// A job is a step that is being done or undone, on the machine as it is at its beginning.
type job struct {
	*Part
	rolling.Task
	*machine
	// served reports that the member has served after a restart of this step.
	served bool
}

func method(f func(*job, context.Context) error) func(context.Context, *job) error {
	return func(ctx context.Context, j *job) error { return f(j, ctx) }
}

func actions() map[string]rolling.Step[*job] {
	return map[string]rolling.Step[*job]{
		ActionCheck:     {Do: method((*job).check)},
		ActionAdvance:   {Do: method((*job).advanceLog)},
		ActionBackup:    {Do: method((*job).backup)},
		ActionDowngrade: {Do: method((*job).enableDowngrade), Undo: method((*job).cancelDowngrade)},
		ActionRestart:   {Do: method((*job).restartNew), Undo: method((*job).restartOld)},
		ActionCompare:   {Do: method((*job).compare)},
		ActionVerify:    {Do: method((*job).verify)},
	}
}

func (p *Part) beginStep(t rolling.Task) (*job, error) {
	here, err := p.detect()
	if err != nil {
		return nil, err
	}
	// Until this command got the party's lock, another one could change the record.
	if err := p.loadRecord(); err != nil {
		return nil, err
	}
	return &job{Part: p, Task: t, machine: here}, p.saveRecord(p.record.Changed) // with this run's source
}

// Run executes the party as [rolling.Party.Run] does.
func (p *Part) Run(ctx context.Context) error {
	return rolling.Party{Runner: p.runner, Plan: p.plan, Poll: poll, Say: p.site.Say}.Run(ctx, p.Party())
}

const (
	poll = 200 * time.Millisecond
	// patience bounds the waits for what etcd does by itself.
	patience = 2 * time.Minute
)
