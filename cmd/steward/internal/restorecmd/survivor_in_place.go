package restorecmd

import (
	"context"
	"fmt"
	"path/filepath"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/term"
	"etcd-steward/restore/survivor"
)

// forceInPlace is `restore survivor --in-place`.
func (s survivors) forceInPlace(ctx context.Context) error {
	p, err := s.prepareInPlace()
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
		s.fresh.deletions.inspect(ctx, filepath.Join(p.Source.Path, "member", "snap", "db"), 0)
		if err := s.fresh.deletions.consent(ctx, s.Session); err != nil {
			return err
		}
	}
	outsider := warnOutsider(ctx, s.Session)
	if s.Flags.DryRun {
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
	if outsider {
		defer noteAcceptance(ctx, s.Session)
	}
	return s.Answer(started, func(page *term.Page) {
		page.Line("%s runs at revision %d, without force-new-cluster.", p.Etcd.Name, started.Revision)
		for _, dir := range started.Kept {
			page.Line("The previous data is in %s.", dir)
		}
		page.Line("Next: %s", hint.F("{steward backup create}"))
	})
}

func (s survivors) prepareInPlace() (*survivor.InPlace, error) {
	for _, v := range append(command.Variables(s.flags()), &s.Flags.SpoolDir) {
		if s.Given(v) && v != &s.inPlace {
			return nil, s.Usage("--in-place uses this machine's etcd, and cannot be combined with %s", s.FlagName(v))
		}
	}
	n := nodeOf(s.Session)
	if err := n.CheckConfigured(s.machine, ""); err != nil {
		return nil, err
	}
	if j, _, err := n.Kept(""); err == nil { // it may hold etcd
		return nil, fail.Refused(fmt.Errorf("plan %s is unfinished on this machine", j.Plan.ID),
			hint.F("resume it: %s; undo it: %s", n.Hints.Resume, n.Hints.Rollback))
	}
	o, err := s.options()
	if err != nil {
		return nil, err
	}
	p := &survivor.InPlace{
		Control: control.New(s.machine), Source: o.From[0], Ask: o.Ask, State: filepath.Dir(o.To),
		Checker: o.Checker, Say: s.Note,
	}
	if p.Etcd, err = s.machine.Etcd(s.EtcdName()); err != nil {
		return nil, err
	}
	p.Access, err = s.Access()
	return p, err
}
