package recovercmd

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/operation/restores"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/recovery/local"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/input"
	"etcd-steward/internal/term"
	"etcd-steward/restore/install"
	"etcd-steward/restore/planner"
)

func (r *run) stepOf(c recovery.Choice) local.Step {
	return local.Step{
		Order: c.Order, Agreed: !r.asksItself(c), Point: r.wishes.Point, Rewind: r.rewind,
		Kit: r.kitOptions(c), Leave: clientsTask(c), Again: r.carried(),
	}
}

func (r *run) perform(ctx context.Context, c recovery.Choice) error {
	step, on := r.stepOf(c), r.named(c.On)
	r.mayBeStopped = r.mayBeStopped || c.Action == recovery.Stop
	switch {
	case c.Action == recovery.Finish:
		return r.finish(ctx, on)
	case c.Action.IsRestore():
		return r.restore(ctx, step, on)
	case c.Action == recovery.ApplyCard:
		return r.writeCard(ctx, on)
	case c.Action == recovery.RestoreKit:
		_, err := r.withKit(ctx, step, on[0])
		return err
	}
	return r.onAll(ctx, step, on)
}

// carried returns the flags of this run that hold beyond this incident.
func (r *run) carried() []string {
	later := r.With(nil)
	later.Line = later.Line.Without("gone", "wiped")
	return later.Complete(hint.F("{steward recover}")).Commands()[0].Words[2:]
}

func ignorePlan(restores.OpenPlan) {}

// onAll takes a step on several masters at once. A failure on one does not interrupt the others.
func (r *run) onAll(ctx context.Context, step local.Step, on []*master) error {
	outcomes, failures := make([]local.Outcome, len(on)), make([]error, len(on))
	var wg sync.WaitGroup
	for i, m := range on {
		wg.Go(func() { outcomes[i], failures[i] = m.Do(ctx, step, r.withPlanCode(m.lent), ignorePlan) })
	}
	wg.Wait()
	for _, out := range outcomes {
		r.report.leave(out.Left)
	}
	return errors.Join(failures...)
}

func (r *run) withPlanCode(s local.Secrets) local.Secrets {
	s.PlanCode, s.Recipients = r.secrets.planCode, publicKeys(r.secrets.identities)
	return s
}

// checkFirst finds what would make a restore fail after etcd was stopped for it: a wrong secret, and a node
// kit or a program that an empty machine lacks. The plan checks the rest before it stops anything.
func (r *run) checkFirst(ctx context.Context, c recovery.Choice) error {
	if c.Action != recovery.Stop && c.Action != recovery.Survive {
		return nil
	}
	first := r.named(c.On)[0]
	secrets, err := r.readingSecrets(ctx, first)
	if err == nil {
		err = checkIdentities(first.facts.Store, r.wishes.Use, secrets.Identities)
	}
	step := task(local.CheckKit)
	step.Kit.CAKeys = r.options.caKeys
	for _, m := range r.masters {
		takesPart := m.facts.Blank && m.facts.HasKit && !slices.Contains(r.wishes.Gone, m.facts.Self.Label())
		if err == nil && takesPart && !r.hasCheckedKits {
			_, err = r.withKit(ctx, step, m)
		}
	}
	r.hasCheckedKits = true
	return err
}

// withKit has the master that holds the secrets open the kit for any other.
func (r *run) withKit(ctx context.Context, step local.Step, m *master) (local.Outcome, error) {
	holder := cmp.Or(r.secrets.holder, m)
	if len(step.Kit.Map) > 0 { // the search for the member's kit opens several
		holder = m
	}
	secrets, err := r.readingSecrets(ctx, holder)
	if err != nil {
		return local.Outcome{}, err
	}
	if holder != m {
		lending := task(local.LendKit)
		lending.KitOf = m.facts.KitName
		out, err := holder.Do(ctx, lending, secrets, ignorePlan)
		if err != nil {
			return out, err
		}
		secrets = m.lent
		secrets.Loan = out.Loan
	}
	return m.Do(ctx, step, secrets, ignorePlan)
}

// joinLate takes part in a restore whose keys were shared before this master came.
func (r *run) joinLate(ctx context.Context, step local.Step, m *master) error {
	secrets, err := r.readingSecrets(ctx, m)
	if err != nil {
		return err
	}
	asking := task(local.PrintCode)
	asking.Plan = step.Plan
	for _, other := range r.masters {
		if other != m && r.secrets.planCode == "" {
			out, _ := other.Do(ctx, asking, other.lent, ignorePlan) // then the step asks the person
			r.secrets.planCode = out.PlanCode
		}
	}
	_, err = m.Do(ctx, step, r.withPlanCode(secrets), ignorePlan)
	return err
}

// restore has a plan made or resumed on the first master, and joined on all others that it names.
func (r *run) restore(ctx context.Context, step local.Step, on []*master) (err error) {
	first := on[0]
	switch {
	case step.Action != recovery.Continue:
		var reading local.Secrets
		reading, err = r.readingSecrets(ctx, first)
		if err == nil {
			err = r.lead(ctx, step, first, reading)
		}
	case first.facts.Plan.Leads:
		var recording local.Secrets
		recording, err = r.recordingKeys(ctx, first)
		if err == nil {
			err = r.lead(ctx, step, first, recording)
		}
	case first.facts.Plan.Late:
		err = r.joinLate(ctx, step, first)
	default:
		err = r.onAll(ctx, step, on)
	}
	if err == nil {
		r.mayBeStopped = false
		r.wishes.Restored = true
		r.wishes.Point, r.wishes.Use = "", ""
		r.wishes.Insists = false
	}
	return err
}

// lead runs the first master's part. The parts wait for each other, so a failure interrupts all.
func (r *run) lead(ctx context.Context, step local.Step, first *master, secrets local.Secrets) error {
	g, ctx := errgroup.WithContext(ctx)
	var once sync.Once
	invite := func(p restores.OpenPlan) {
		r.mayBeStopped = true
		r.invite(p, first)
		for _, m := range r.masters {
			if m != first {
				g.Go(func() error { return r.follow(ctx, step, m, p) })
			}
		}
	}
	g.Go(func() error {
		_, err := first.Do(ctx, step, secrets, func(p restores.OpenPlan) { once.Do(func() { invite(p) }) })
		return err
	})
	return g.Wait()
}

// follow joins a plan on a master, if that has a part in it.
func (r *run) follow(ctx context.Context, leading local.Step, m *master, p restores.OpenPlan) error {
	self := m.facts.Self.Name
	isNamed := slices.Contains(p.Others, self) && !slices.Contains(r.wishes.Gone, self)
	if !isNamed || m.facts.Blank || r.wishes.Mapped || leading.Action == recovery.Continue { // ask the plan
		if err := m.look(ctx); err != nil || m.facts.Plan == nil || !m.facts.Plan.Mine {
			return err
		}
	}
	step := local.Step{Agreed: true, Kit: leading.Kit}
	step.Action, step.Plan = recovery.Continue, p.ID
	secrets := m.lent
	secrets.PlanCode = p.Code
	_, err := m.Do(ctx, step, secrets, ignorePlan)
	return err
}

// invite asks the person to fetch the masters that this run does not reach.
func (r *run) invite(p restores.OpenPlan, first *master) {
	if len(p.Others) < len(r.masters) && r.wishes.Mapped {
		return
	}
	away := slices.DeleteFunc(slices.Clone(p.Others), func(party string) bool {
		isIt := func(m *master) bool { return m != first && m.facts.Self.Name == party }
		return slices.ContainsFunc(r.masters, isIt) || slices.Contains(r.wishes.Gone, party)
	})
	if len(away) == 0 {
		return
	}
	r.Note("leave this running, and type on each of the other masters (%s): %s", strings.Join(away, ", "),
		hint.F("{steward recover %s}", r.StoreArgs()).Elsewhere())
	r.Note("on an empty machine, add --card-file FILE with the recovery card")
	r.Note("it asks for this code: %s", p.Code)
	r.Note("to do without one, interrupt this, and type it again with --gone NAME")
}

// takeCardFromConfig treats --config CARD as --card-file CARD, since this command installs the card.
func (o *options) takeCardFromConfig(c *command.Call) {
	path := c.Value(session.ConfigFile)
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() || c.Given(&o.cardFile) {
		return // reading the configuration reports it
	}
	if text, _ := input.ReadFile(path, input.MaxFile); !config.IsCard(text) { // likewise
		return
	}
	c.Unset(session.ConfigFile)
	c.Give(&o.cardFile, path)
}

// onlyMove returns the entry of a map that has one, and stands alone. The restore reports an invalid map.
func (r *run) onlyMove() recovery.Move {
	o := r.options
	m, err := install.ParseAddressMap(o.moves)
	if err != nil || len(o.moves) > 1 || r.Given(append(o.pointFlags(), &o.file)...) {
		return recovery.Move{}
	}
	return recovery.Move{Old: m.Members[0].Old, New: m.Members[0].New, Address: m.Members[0].IP}
}

// membersIn does not count the entries of other addresses. The restore reports an invalid map.
func membersIn(entries []string) int {
	m, err := install.ParseAddressMap(entries)
	if err != nil {
		return len(entries)
	}
	return len(m.Members)
}

// noteUnusedCard names the masters whose own settings take precedence.
func (r *run) noteUnusedCard() {
	var configured []string
	for _, m := range r.masters {
		if r.wishes.HasCard && m.facts.Store.Configured && !m.facts.CardUnwritten {
			configured = append(configured, m.name)
		}
	}
	if len(configured) > 0 {
		r.Note("using the settings of %s, which name the same store and cluster as the card",
			strings.Join(configured, ", "))
	}
}

func (r *run) askReplaced(ctx context.Context, c recovery.Choice) error {
	err := r.show(c, true)
	if err != nil {
		return err
	}
	chosen := c.Moves[0]
	switch {
	case len(c.Moves) == 1 && chosen.Old == c.On[0]:
		err = session.AskYes(ctx, r.Session, "Make "+c.On[0]+" a member at this address?")
	case len(c.Moves) == 1:
		err = session.AskYes(ctx, r.Session, "Does "+c.On[0]+" take the place of "+term.Clean(chosen.Old)+" for good?")
	default:
		_, names := recovery.MapFlags(c.Moves)
		var old string
		old, err = r.askOne(ctx, "Whose place does "+c.On[0]+" take for good?", names)
		chosen = c.Moves[max(0, slices.Index(names, old))]
	}
	r.wishes.Move, r.agreed = chosen, max(r.agreed, recovery.Rejoin.Weight())
	r.announced = c.Clears
	return err
}

func (r *run) askPackaged(ctx context.Context, c recovery.Choice) error {
	err := r.show(c, true)
	if err == nil {
		err = session.AskYes(ctx, r.Session, "Give up the keys of that etcd?")
	}
	r.wishes.Wiped = append(slices.Clone(r.wishes.Wiped), c.On[0])
	return err
}

// clearsUnannounced reports whether a step stops an etcd that no question has named.
func (r *run) clearsUnannounced(c recovery.Choice) bool {
	isNew := func(host string) bool { return !slices.Contains(r.announced, host) }
	return slices.ContainsFunc(c.Clears, isNew)
}

func (r *run) kitOptions(c recovery.Choice) planner.KitOptions {
	o := planner.KitOptions{CAKeys: r.options.caKeys}
	if c.Action == recovery.RestoreKit && len(c.Moves) > 0 {
		o.Map, o.OthersStay = []string{c.Moves[0].String()}, true
	}
	return o
}

// checkNewMachine tries the node kit of a step before anything changes. It reports whether there is none.
func (r *run) checkNewMachine(ctx context.Context, c recovery.Choice) (noKit bool, _ error) {
	step := task(local.CheckKit)
	step.Kit = r.kitOptions(c)
	isPlanning := c.Action == recovery.Restore || c.Action == recovery.Rewind
	switch {
	case c.Action == recovery.RestoreKit && len(c.Moves)+len(c.Clears) > 0:
	case !isPlanning || !slices.Contains(c.Clears, c.On[0]):
		return false, nil
	default:
		step.Kit.Map = r.rewind.Map
	}
	m := r.named(c.On)[0]
	out, err := r.withKit(ctx, step, m)
	if advice := fail.AdviceOf(err); m.facts.CardUnwritten && !advice.IsZero() {
		err = fail.Hint(err, advice.Map(r.withCard))
	}
	return out.NoKit, err
}

// withCard lets a hint's `restore kit` find the store from a machine that has no configuration yet.
func (r *run) withCard(next hint.Command) hint.Command {
	card := "CARD"
	info, err := os.Stat(r.options.cardFile)
	if err == nil && info.Mode().IsRegular() && len(r.options.hosts) == 0 {
		card = r.options.cardFile
	}
	if next.Is("restore kit") {
		next.Words = append(next.Words, "--config", card)
	}
	return next
}

// prepareMachines writes the card and stops a package's etcd, where a step needs that.
func (r *run) prepareMachines(ctx context.Context, c recovery.Choice) error {
	on := r.named(c.On)
	if c.Action.Weight() == recovery.Restore.Weight() {
		on = r.masters
	}
	needsNone := func(m *master) bool {
		gone := r.wishes.Gone
		isGone := slices.Contains(gone, m.name) || slices.Contains(gone, m.facts.Self.Label())
		return !m.facts.CardUnwritten || (isGone && !slices.Contains(c.On, m.name))
	}
	isRepair := c.Action.Weight() == recovery.Start.Weight()
	if !isRepair || c.Action == recovery.RestoreKit || c.Action == recovery.Finish {
		if err := r.writeCard(ctx, slices.DeleteFunc(slices.Clone(on), needsNone)); err != nil {
			return err
		}
	}
	return r.onAll(ctx, task(local.Clear), r.named(c.Clears))
}

func (r *run) writeCard(ctx context.Context, on []*master) (err error) {
	for _, m := range on {
		step := local.Step{Order: recovery.Order{Action: recovery.ApplyCard}, Agreed: true, Card: m.card}
		if _, err = m.Do(ctx, step, m.lent, ignorePlan); err != nil {
			return err
		}
	}
	return nil
}

// clientsTask returns the task that follows from a member's new address; "" if the address stays.
func clientsTask(c recovery.Choice) string {
	if !c.NewAddress {
		return ""
	}
	return hint.F("[ ] Clients that name %s by its old address need %s, as in --etcd-servers, DNS or a load "+
		"balancer.\n", c.Moves[0].Old, c.Moves[0].Address).String()
}

// noteNewHost records that a host has got a signing key, in place of a lost host; "" if unknown.
func (rep *report) noteNewHost(host, lost string) {
	if !slices.Contains(rep.NewHosts, host) {
		rep.NewHosts, rep.lostHosts = append(rep.NewHosts, host), append(rep.lostHosts, lost)
	}
}
