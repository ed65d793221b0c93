package recovercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/health/diagnosis"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/recovery/local"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fact"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/term"
)

// report is the answer of `steward recover`.
type report struct {
	Whole  bool `json:"whole"`
	DryRun bool `json:"dry_run,omitempty"`
	// Choice is the next step, or why there is none. Masters are the facts that it follows from.
	Choice  recovery.Choice   `json:"choice"`
	Masters []recovery.Master `json:"masters"`
	// Steps are those that this run has taken.
	Steps      []recovery.Choice `json:"steps,omitempty"`
	Reconciled bool              `json:"kubernetes_reconciled,omitempty"`
	// ControlPlane is set if etcd is whole, and a master has manifests of Kubernetes.
	ControlPlane []program `json:"control_plane,omitempty"`
	// Unreached are the hosts that ssh could not log in to.
	Unreached []string `json:"unreached,omitempty"`
	// Left are the lines of the person's checklist.
	Left []string `json:"left,omitempty"`
	// NewHosts have got a new signing key.
	NewHosts []string `json:"new_hosts,omitempty"`
	// JoinCode and Card are set if the join code was replaced.
	JoinCode string `json:"join_code,omitempty"`
	Card     string `json:"recovery_card,omitempty"`

	keptShown bool
	// restored is [recovery.Choice.Restored].
	restored hint.Text
	// lostHosts are the machines that NewHosts replace, until their keys are revoked. checked is
	// [local.Outcome.Checked].
	lostHosts []string
	checked   string
}

// last returns the zero value before the first step.
func (rep *report) last() recovery.Choice {
	if len(rep.Steps) == 0 {
		return recovery.Choice{}
	}
	return rep.Steps[len(rep.Steps)-1]
}

// isNewLoss reports whether a step loses something that no agreement to a lighter or equal step has named.
func (rep *report) isNewLoss(c recovery.Choice) bool {
	return (c.Action == recovery.FreeSpace && c.Loses != "") || (c.LosesV2Keys && !rep.hasLostV2Keys())
}

func (rep *report) hasLostV2Keys() bool {
	return slices.ContainsFunc(rep.Steps, func(c recovery.Choice) bool { return c.LosesV2Keys })
}

// leave adds a master's checklist, unless another one has had the same.
func (rep *report) leave(tasks string) {
	if tasks != "" && !strings.Contains(strings.Join(rep.Left, "\n")+"\n", tasks) {
		rep.Left = append(rep.Left, strings.Split(strings.TrimRight(tasks, "\n"), "\n")...)
	}
}

// show prints a step or a question. The first one that needs an answer also lists the data that exists.
func (r *run) show(c recovery.Choice, asks bool) error {
	withData := asks && !r.shown
	r.shown = r.shown || withData
	return r.Preview(func(p *term.Page) {
		if len(r.report.Steps) > 0 || !withData {
			p.Line("")
		}
		r.report.printChoice(p, c, withData)
	})
}

func (rep *report) printChoice(p *term.Page, c recovery.Choice, withData bool) {
	p.Line("%s", c.Found)
	if withData {
		p.Line("")
		printData(p, rep.Masters)
	}
	if withData || len(c.Causes) > 0 {
		p.Line("")
	}
	printCauses(p, c.Causes)
	if c.Action == recovery.AskSilent {
		p.Line("intact  its disk still has etcd's data; nothing is restored without it")
		p.Line("wiped   its data is lost or damaged, and it takes part; a new machine will do")
		p.Line("gone    it stays off for good, or until it is empty; go on without it")
	}
	width := 0
	for _, h := range c.Histories {
		width = max(width, len(h.Use))
	}
	for _, h := range c.Histories {
		if h.Recommended {
			h.Text += " (recommended)"
		}
		p.Line("%-*s  %s", width, h.Use, h.Text)
	}
	if c.Does != "" {
		p.Line("Will do:  %s", c.Does)
	}
	for _, m := range c.Moves {
		p.Line("          %s becomes %s at %s", m.Old, m.New, m.Address)
	}
	for i, step := range c.ByHand {
		p.Line("%d. %s", i+1, step)
	}
	if c.Loses != "" {
		p.Line("Loss:     %s", c.Loses)
	}
}

// printCauses says why members do not work. Masters that share a cause share its lines.
func printCauses(p *term.Page, causes []host.Cause) {
	for len(causes) > 0 {
		c := causes[0]
		var hosts []string
		causes = slices.DeleteFunc(slices.Clone(causes), func(other host.Cause) bool {
			isSame := other.Text == c.Text && other.Output == c.Output && other.File == c.File
			if isSame {
				hosts = append(hosts, other.Host)
			}
			return isSame
		})
		fields := []string{
			"Cause", "on " + strings.Join(hosts, ", ") + ", " + c.Text, "Output", c.Output, "File", c.File,
			"Likely", c.Likely,
		}
		for pair := range slices.Chunk(append(fields, term.RepeatedFields("Remedy", c.Remedy)...), 2) {
			if pair[1] != "" {
				p.Line("%-10s%s", strings.TrimPrefix(pair[0]+":", ":"), pair[1])
			}
		}
		if len(causes) == 0 || len(c.Remedy) > 0 {
			p.Line("")
		}
	}
}

// printData lists the running members, the disks and the store.
func printData(p *term.Page, masters []recovery.Master) {
	sides, store := recovery.Known(masters)
	for _, s := range sides {
		p.Line("Running:  %s", s.Describe())
	}
	for _, m := range masters {
		d := m.Disk
		switch {
		case d.State == recovery.NotChecked:
			p.Line("Disk:     %s on %s was not checked: %s", cmp.Or(d.Dir, "the data"), m.Host, d.Unchecked)
		case m.Packaged != nil && m.Packaged.State != recovery.NoData:
			p.Line("Disk:     %s has only %s, of an etcd without settings", m.Host, m.Packaged.Dir)
		case m.Blank:
			p.Line("Disk:     %s is an empty machine", m.Host)
		case d.Revision > 0 && d.State != recovery.Damaged:
			p.Line("Disk:     %s on %s is %s, at revision %d", cmp.Or(d.Dir, "the data"), m.Host, d.State, d.Revision)
		case d.Dir != "":
			p.Line("Disk:     %s on %s is %s", d.Dir, m.Host, d.State)
		}
		if d.State != recovery.NotChecked && d.Unchecked != "" {
			p.Line("          but %s", d.Unchecked)
		}
	}
	switch {
	case store.Revision > 0:
		p.Line("Store:    %s", store.Describe())
	case store.State == fact.Unread:
		p.Line("Store:    %s", store.Problem)
	case store.Incomplete != "":
		p.Line("Store:    it shows no backup, but %s", store.Incomplete)
	case store.Configured:
		p.Line("Store:    it has no backup")
	default:
		p.Line("Store:    none is configured")
	}
}

func (rep *report) printKeep(p *term.Page) {
	p.Line("")
	p.Line("The join code was replaced. Keep the new one, and this card instead of the old:")
	p.Line("")
	for line := range strings.Lines(rep.Card) {
		p.Verbatim(term.Clean(strings.TrimSuffix(line, "\n")) + "\n")
	}
	p.Line("")
	p.Line("Join code: %s", rep.JoinCode)
}

func (rep *report) printLeft(p *term.Page) {
	if len(rep.Left) == 0 && len(rep.lostHosts) == 0 && rep.JoinCode == "" {
		return
	}
	p.Line("")
	p.Line("Left for you:")
	if rep.JoinCode != "" {
		p.Line("[ ] Keep the new card and join code from above. Join code: %s", rep.JoinCode)
		p.Line("[ ] A janitor trusts no new master until it has that code. Type there:")
		p.Line("      %s", hint.F("{steward setup --join --janitor}").Elsewhere())
		p.Line("[ ] On each master that was not asked for that code, and was not in --ssh:")
		p.Line("      %s", hint.F("{steward setup --join}").Elsewhere())
	}
	for _, line := range rep.Left {
		if strings.HasPrefix(line, "      ") { // a task's command, which must not be folded
			p.Verbatim(line)
		} else {
			p.Line("%s", line)
		}
	}
	if len(rep.lostHosts) > 0 {
		lost := strings.Join(rep.lostHosts, ", ")
		if slices.Contains(rep.lostHosts, "") {
			lost = "each lost master"
		}
		p.Line("[ ] The lost machines' signing keys are still trusted. Revoke the old key of")
		p.Line("    %s. The second command asks for the join code:", lost)
		p.Line("      %s", hint.F("{steward backup trust list}").Elsewhere())
		p.Line("      %s", hint.F("{steward backup trust revoke HOST KEY}").Elsewhere())
	}
}

// conclude prints the result, and returns the exit code.
func (r *run) conclude(c recovery.Choice) error {
	rep := &r.report
	rep.DryRun = r.Flags.DryRun
	failing, _ := rep.failing()
	rep.Whole = c.Action == recovery.Nothing && r.unverified == nil && len(failing) == 0
	c = rep.withPrograms(c)
	rep.Choice.Found, rep.Choice.Causes = c.Found, c.Causes
	if c.Action == recovery.AskHistory {
		c.Next = useHints(c)
	}
	if c.Action == recovery.Elsewhere { // it would contradict the hint's --gone
		r.Revise(&r.options.wiped, nil)
	}
	rep.Choice.Next = r.Complete(c.Next)
	for i, cause := range c.Causes {
		c.Causes[i].Remedy = slices.Clone(cause.Remedy) // doctor's table may have the original
		for k, step := range cause.Remedy {
			if len(r.options.hosts) == 0 { // otherwise it is typed on another machine
				c.Causes[i].Remedy[k] = r.Complete(step)
			}
		}
	}
	for i, step := range c.ByHand {
		rep.Choice.ByHand[i] = r.Complete(step)
	}
	err := r.Answer(rep, func(p *term.Page) {
		if len(rep.Steps) > 0 {
			p.Line("")
		}
		if !rep.restored.IsZero() {
			p.Line("%s", rep.restored)
		}
		rep.printChoice(p, c, !r.shown && (c.Action != recovery.Nothing || rep.DryRun))
		rep.printChecks(p, c)
		if rep.hasLostV2Keys() {
			p.Line("The keys of the v2 API are only in the old data directory. Keep it until you have moved them.")
		}
		rep.printLeft(p)
	})
	switch {
	case err != nil:
		return err
	case c.Action == recovery.Elsewhere:
		return session.Wanting(c.Next, "the cluster is not whole yet")
	case len(c.ByHand) > 0 && !slices.ContainsFunc(rep.Masters, isK0s):
		return fail.Refused(session.Answered(errors.New("only a person can take these steps")), c.Next)
	case len(c.ByHand) > 0:
		return fail.Refused(session.Answered(errors.New("steward does not stop or start k0s")), c.Next)
	case c.Action == recovery.Refuse:
		return fail.Refused(session.Answered(errors.New("the next step is up to you")), c.Next)
	case c.Action.IsQuestion():
		return fail.Refused(session.Answered(errors.New("only a person can answer this")), c.Next)
	case len(failing) > 0:
		return session.Wanting(hint.F("remove the cause, and check again: {steward recover}"),
			"etcd is sound, but %s fails", strings.Join(failing, " and "))
	case rep.DryRun:
		r.Note("dry run: nothing was changed")
	case r.unverified != nil:
		return fail.New(fail.Wanting, session.Answered(fmt.Errorf("etcd works again; kube verify: %w", r.unverified)),
			session.AdviceFor(r.unverified).Or(hint.F("repair that, and check again: {steward recover}")))
	}
	return nil
}

func isK0s(m recovery.Master) bool { return m.Controller != nil }

func useHints(c recovery.Choice) hint.Text {
	var all []hint.Text
	for _, h := range c.Histories {
		all = append(all, hint.F("{steward recover --use %s}", h.Use))
	}
	return hint.F("choose one: %s", hint.Join("; or: ", all...))
}

// printChecks says what "whole" covers, and what it does not.
func (rep *report) printChecks(p *term.Page, c recovery.Choice) {
	if c.Action != recovery.Nothing {
		return
	}
	if len(rep.Unreached) > 0 {
		p.Line("Not checked, since ssh could not log in: %s.", strings.Join(rep.Unreached, ", "))
	}
	rep.printUnseen(p)
	if rep.Reconciled {
		p.Line("Kubernetes has reconciled.")
	}
	if rep.checked != "" {
		p.Line("%s", rep.checked)
	}
	var kinds []string
	for _, m := range rep.Masters {
		for _, f := range m.Findings {
			isShown := f.Kind == "slow-fsync" && len(c.Causes) > 0 && c.Causes[0].ID == host.SlowDisk
			if f.Severity == health.Warning && !isShown && !slices.Contains(kinds, string(f.Kind)) {
				kinds = append(kinds, string(f.Kind))
			}
		}
	}
	if len(kinds) > 0 {
		p.Line("health warns of %s: %s", strings.Join(kinds, ", "), hint.F("{steward health}"))
	}
}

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
				cause := &host.Cause{Text: err.Error()}
				found[i] = []diagnosis.ProgramResult{
					{Name: "the control plane", State: diagnosis.ProgramUnseen, Cause: cause},
				}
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
func (rep *report) failing() (names []string, causes []host.Cause) {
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
