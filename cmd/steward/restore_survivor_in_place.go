package main

import (
	"context"
	"fmt"
	"path/filepath"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host/setup"
	"etcd-steward/internal/term"
	"etcd-steward/restore/survivor"
)

// forceInPlace is `restore survivor --in-place`.
func (s survivors) forceInPlace(ctx context.Context) error {
	p, err := s.inPlace()
	if err != nil {
		return err
	}
	var planned struct {
		*survivor.Verdict
		Resume bool `json:"resume"`
	}
	if planned.Resume, err = p.Interrupted(); err != nil {
		return err
	}
	show := func(page *term.Page) {
		page.Line("Resuming an interrupted run. etcd will run without force-new-cluster.")
	}
	if !planned.Resume {
		v, err := p.Check(ctx)
		if err != nil {
			return err
		}
		planned.Verdict, show = &v, v.PrintInPlace
	}
	if s.Bool("dry-run") {
		return s.Answer(planned, show)
	}
	if err := s.Preview(show); err != nil {
		return err
	}
	if err := s.Confirm(ctx, "Force "+p.Etcd.Name+" in place?"); err != nil {
		return err
	}
	started, err := p.Run(ctx)
	if err != nil {
		return err
	}
	command.ExplainRestart(ctx, s.Session, p.Access, started.Revision)
	return s.Answer(started, func(page *term.Page) {
		page.Line("%s runs at revision %d, without force-new-cluster.", p.Etcd.Name, started.Revision)
		for _, dir := range started.Kept {
			page.Line("The previous data is in %s.", dir)
		}
		page.Line("Next: steward backup create")
	})
}

func (s survivors) inPlace() (*survivor.InPlace, error) {
	for _, f := range survivorFlags() {
		name := f.Names()[0]
		if s.IsSet(name) && name != "in-place" && name != "dry-run" && name != "state-dir" {
			return nil, s.Usage("--in-place uses this machine's etcd, and cannot be combined with --%s", name)
		}
	}
	if err := checkConfigured(s.Session, s.machine, ""); err != nil {
		return nil, err
	}
	if j, _, err := keptRestore(s.Session); err == nil { // it may hold etcd
		return nil, fail.Refused(fmt.Errorf("plan %s is unfinished on this machine", j.plan.ID),
			"resume it: steward restore run; undo it: steward restore rollback")
	}
	o, err := s.options()
	if err != nil {
		return nil, err
	}
	p := &survivor.InPlace{
		Control: setup.NewControl(s.machine), Source: o.From[0], Ask: o.Ask, State: filepath.Dir(o.To),
		Checker: o.Checker, Say: s.Note,
	}
	if p.Etcd, err = s.machine.Etcd(s.String("etcd")); err != nil {
		return nil, err
	}
	p.Access, err = s.Access()
	return p, err
}
