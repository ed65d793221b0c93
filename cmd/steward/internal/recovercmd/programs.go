package recovercmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"etcd-steward/cmd/internal/health/diagnosis"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/steward/internal/recovercmd/local"
	"etcd-steward/internal/term"
)

// A program is a part of Kubernetes' control plane on one master.
type program struct {
	Host string `json:"host"`
	diagnosis.ProgramResult
}

// checkPrograms looks at the control plane of each master that has one.
func (r *run) checkPrograms(ctx context.Context) error {
	step := task(local.CheckControlPlane)
	step.IsRepaired = len(r.report.Steps) > 0
	found := make([][]diagnosis.ProgramResult, len(r.masters))
	var wg sync.WaitGroup
	for i, m := range r.masters {
		if !m.facts.HasControlPlane || slices.Contains(r.wishes.Gone, m.facts.Self.Label()) {
			continue
		}
		wg.Go(func() {
			out, err := m.Do(ctx, step, m.lent, ignorePlan)
			found[i] = out.Programs
			if err != nil {
				cause := &recovery.Cause{Text: err.Error()}
				found[i] = []diagnosis.ProgramResult{{Name: "the control plane", State: diagnosis.ProgramUnseen, Cause: cause}}
			}
		})
	}
	wg.Wait()
	for i, programs := range found {
		for _, p := range programs {
			r.report.ControlPlane = append(r.report.ControlPlane, program{r.masters[i].name, p})
		}
	}
	return ctx.Err()
}

// failing returns the programs that do not work, and why.
func (rep *report) failing() (names []string, causes []recovery.Cause) {
	for _, p := range rep.ControlPlane {
		if p.State != diagnosis.ProgramFails || p.Cause == nil {
			continue
		}
		cause := *p.Cause
		cause.Host = p.Host
		causes = append(causes, cause)
		if !slices.Contains(names, p.Name) {
			names = append(names, p.Name)
		}
	}
	return names, causes
}

// withPrograms takes the word "whole" back if the control plane does not work.
func (rep *report) withPrograms(c recovery.Choice) recovery.Choice {
	names, causes := rep.failing()
	if len(names) > 0 {
		c.Found = fmt.Sprintf("Kubernetes does not work fully: %s fails. etcd is sound, and must not be restored: %s",
			strings.Join(names, " and "), strings.TrimPrefix(c.Found, recovery.WholeCluster))
		c.Causes = append(causes, c.Causes...)
	}
	return c
}

// printUnseen names the programs that could not be looked at, by host and reason.
func (rep *report) printUnseen(p *term.Page) {
	unseen := slices.DeleteFunc(slices.Clone(rep.ControlPlane), func(p program) bool {
		return p.State != diagnosis.ProgramUnseen || p.Cause == nil
	})
	for len(unseen) > 0 {
		first, names := unseen[0], []string{}
		unseen = slices.DeleteFunc(unseen, func(p program) bool {
			isAlike := p.Host == first.Host && p.Cause.Text == first.Cause.Text
			if isAlike {
				names = append(names, p.Name)
			}
			return isAlike
		})
		p.Line("Not checked on %s: %s (%s).", first.Host, strings.Join(names, ", "), first.Cause.Text)
	}
}
