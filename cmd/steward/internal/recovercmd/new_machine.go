package recovercmd

import (
	"context"
	"os"
	"slices"
	"strings"

	"etcd-steward/cmd/internal/config"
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
	if err != nil || len(o.moves) > 1 || r.Given(&o.point.Time, &o.point.Revision, &o.point.ID, &o.file) {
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
