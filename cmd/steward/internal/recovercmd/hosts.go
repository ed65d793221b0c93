package recovercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"etcd-steward/cmd/internal/operation/restores"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/recovery/local"
	"etcd-steward/cmd/internal/recovery/remote"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/platform"
	"etcd-steward/internal/version"
)

// A master is a machine that this run reaches.
type master struct {
	remote.Worker
	// call is the run's, whose answer has the warnings of all steps.
	call *session.Session
	// name is what the person has typed, never what the machine says.
	name  string
	close func()
	// lent are the S3 keys that it gets for every request, since it has none.
	lent  local.Secrets
	facts recovery.Master
	// hostname is what the machine calls itself.
	hostname string
	manner   session.Manner
	isWide   bool
	// card is the recovery card that it gets for every request; "" if none.
	card string
	// azureSecret is passed in the same way.
	azureSecret string
}

// Look returns what the machine knows with the card.
func (m *master) Look(ctx context.Context, secrets local.Secrets) (recovery.Master, error) {
	secrets.Card, secrets.AzureSecret = m.card, m.azureSecret
	return m.Worker.Look(ctx, secrets)
}

// Do takes a step in the manner of the run.
func (m *master) Do(ctx context.Context, step local.Step, secrets local.Secrets,
	opened func(restores.OpenPlan),
) (local.Outcome, error) {
	step.Manner, step.Wide, secrets.Card, secrets.AzureSecret = m.manner, m.isWide, m.card, m.azureSecret
	out, err := m.Worker.Do(ctx, step, secrets, opened)
	m.call.KeepWarnings(out.Warnings)
	return out, err
}

func (r *run) manner() session.Manner {
	isWatched := len(r.options.hosts) > 0 || r.Interactive() // a log gets every step
	return session.Manner{
		IsBrief: isWatched && !r.IsWide() && !r.JSON(), IsTogether: len(r.masters) > 1,
		IsDryRun: r.Flags.DryRun,
	}
}

// connect finds the masters. One that ssh cannot reach is like any other that does not answer.
func (r *run) connect(ctx context.Context) error {
	here := &r.options.here
	here.Base = r.Session
	if len(r.options.hosts) == 0 {
		r.masters = []*master{{Worker: here, call: r.Session, name: session.Hostname(), close: func() {}}}
		return nil
	}
	o := remote.Options{Person: r.person, Flags: r.Shared(), Attended: r.Interactive()}
	var lacking, older, newer []string
	for _, name := range r.options.hosts {
		if name == session.Hostname() && os.Geteuid() == 0 && platform.Linux {
			r.masters = append(r.masters,
				&master{Worker: here, call: r.Session, name: name, close: func() {}})
			continue
		}
		h, err := remote.Dial(ctx, name, o)
		switch {
		case err == nil:
			r.masters = append(r.masters, &master{Worker: h, call: r.Session, name: name, close: h.Close})
		case errors.Is(err, remote.ErrUnreachable):
			r.Note("%s: %v", name, err)
			r.report.Unreached = append(r.report.Unreached, name)
		case errors.Is(err, remote.ErrNoSteward):
			lacking = append(lacking, name)
		case errors.Is(err, remote.ErrOlderRelease):
			older = append(older, name)
		case errors.Is(err, remote.ErrNewerRelease):
			newer = append(newer, name)
		default:
			return err
		}
	}
	return r.checkConnected(lacking, older, newer)
}

func (r *run) checkConnected(lacking, older, newer []string) error {
	on := func(hosts []string, problem error) error {
		if len(hosts) == 0 {
			return nil
		}
		return fmt.Errorf("%w on %s", problem, strings.Join(hosts, ", "))
	}
	err := errors.Join(on(lacking, remote.ErrNoSteward), on(older, remote.ErrOlderRelease),
		on(newer, remote.ErrNewerRelease))
	if err != nil {
		advice := hint.F("install steward %s there", version.Get().Version)
		if len(newer) > 0 {
			advice = hint.F("install the steward of %s on this machine and on every master", newer[0])
		}
		if len(lacking) == 0 {
			advice = hint.F("%s; or type on each master: %s", advice, hint.F("{steward recover}").Elsewhere())
		}
		return fail.New(fail.Usage, err, advice)
	}
	if len(r.masters) == 0 {
		return fail.New(fail.Failed, errors.New("no host can be reached"),
			hint.F("this must work: {ssh %s true}", r.options.hosts[0]))
	}
	return nil
}

func (r *run) disconnect() {
	var g errgroup.Group
	for _, m := range r.masters {
		g.Go(func() error { m.close(); return nil })
	}
	_ = g.Wait()
}

// look asks all masters at once. Those without S3 keys are asked again, with the daemon's.
func (r *run) look(ctx context.Context) ([]recovery.Master, error) {
	var g errgroup.Group
	for _, m := range r.masters {
		m.manner, m.card = r.manner(), cmp.Or(m.card, r.secrets.card)
		m.azureSecret, m.isWide = r.Sources.AzureSecret, r.IsWide()
		g.Go(func() error { return m.look(ctx) })
	}
	err := g.Wait()
	if err != nil {
		return nil, err
	}
	var all []recovery.Master
	for _, m := range r.masters {
		err = r.lendCard(ctx, m)
		if err == nil && m.facts.Store.NeedsKeys && m.lent.Keys.ID == "" {
			err = r.lendKeys(ctx, m)
		}
		if err != nil {
			return nil, err
		}
		all = append(all, m.facts)
	}
	return all, r.checkDistinct()
}

func (m *master) look(ctx context.Context) (err error) {
	m.facts, err = m.Look(ctx, m.lent)
	m.hostname = m.facts.Host
	m.facts.Host = m.name
	return err
}

// lendCard gives a new machine the card of a master that is left, so that the store can say what it is.
func (r *run) lendCard(ctx context.Context, m *master) (err error) {
	f := m.facts
	isNew := f.Blank || (address.IsLoopback(f.Self.PeerURL) && f.Disk.Revision <= 1)
	if m.card != "" || f.Store.Configured || !isNew {
		return nil
	}
	m.card, err = r.card(ctx)
	if err != nil || m.card == "" {
		return err
	}
	return m.look(ctx)
}

func (r *run) lendKeys(ctx context.Context, m *master) (err error) {
	m.lent.Keys, err = r.daemonKeys(ctx, m.name)
	if err != nil {
		return err
	}
	return m.look(ctx)
}

// checkDistinct refuses two names of one machine, whose disk would count twice.
func (r *run) checkDistinct() error {
	for i, m := range r.masters {
		self := m.facts.Self
		twin := slices.IndexFunc(r.masters[:i], func(other *master) bool {
			isSame := self.PeerURL != "" && other.facts.Self.PeerURL == self.PeerURL && other.facts.Self.Name == self.Name
			// Every etcd without settings has the same name and URL.
			return isSame && (!address.IsLoopback(self.PeerURL) || other.hostname == m.hostname)
		})
		if twin >= 0 {
			return r.Usage("%s and %s are both the member %s: name only one", r.masters[twin].name, m.name, self.Label())
		}
	}
	return nil
}

// named returns the masters of a choice, which has their names from this run.
func (r *run) named(hosts []string) (all []*master) {
	for _, name := range hosts {
		i := slices.IndexFunc(r.masters, func(m *master) bool { return m.name == name })
		all = append(all, r.masters[i])
	}
	return all
}
