package setupcmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/recovercmd/local"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/input"
	"etcd-steward/internal/term"
)

// showCard is `steward setup --card`. It needs neither etcd nor the daemon.
func showCard(ctx context.Context, c *command.Call) error {
	cfg, err := daemonConfig()
	if err != nil {
		return err
	}
	if cfg.Store == "" {
		return fail.New(fail.Usage, fmt.Errorf("no store configured in %s", config.DefaultPath),
			hint.F("{steward setup}"))
	}
	if _, err := (setup.Machine{Root: "/"}).ShareProxy(); err != nil {
		return err
	}
	s := &command.Session{Call: c, Config: cfg}
	r, err := s.Repository(ctx)
	if err != nil {
		return err
	}
	out := setupResult{Store: cfg.Store, Cluster: r.Cluster()}
	err = out.addCard(ctx, s, r)
	if err != nil {
		return err
	}
	return s.Answer(out, out.printCard)
}

func (r *setupResult) addCard(ctx context.Context, s *command.Session, in *repo.Repo) error {
	card, err := recoveryCard(ctx, s, in)
	if err != nil {
		return err
	}
	r.leavesOut = card.LeavesOut()
	r.Card, err = card.Script()
	return err
}

// recoveryCard returns this master's card. The store says whether a node kit exists.
func recoveryCard(ctx context.Context, s *command.Session, r *repo.Repo) (card setup.Card, err error) {
	card.Config = s.Config
	if card.Cluster, err = s.Cluster(); err != nil {
		return card, err
	}
	listed, err := coord.RosterHosts(ctx, r.Documents())
	if err != nil {
		return card, err
	}
	card.Masters = setup.SortHosts(ctx, r, listed).Masters
	line, _ := s.Config.PublicKey()
	if own, bad := trust.ParsePin(line); bad == nil && len(card.Masters) == 0 {
		card.Masters = []trust.Pin{own}
	}
	_, err = kit.StoreOf(r.Documents()).Find(ctx, command.Hostname(), "")
	card.NoKit = errors.Is(err, kit.ErrNoKit) || errors.Is(err, trust.ErrUntrusted)
	if err != nil && !card.NoKit {
		return card, err
	}
	m := s.Machine()
	if card.Owner = m.Owner; !card.Cluster.Kit.CAKeys || m.Owner != nil && card.NoKit {
		card.CAKeys = checkup.CAKeys(m)
	}
	return card, nil
}

func (r setupResult) printCard(p *term.Page) { p.Verbatim(r.Card) }

// applyCard is `steward setup --from-card`. Like a pasted card, it replaces no file.
func applyCard(ctx context.Context, c *command.Call, path string) error {
	text, err := input.ReadArgument(ctx, path, c.Stdin, input.MaxFile)
	if err != nil {
		return err
	}
	files, err := setup.ReadCard(text)
	if err != nil {
		return fail.New(fail.Usage, fmt.Errorf("%s: %w", path, err),
			hint.F("a master that is left prints it again: {steward setup --card}"))
	}
	m, result := setup.Machine{Root: "/", Now: time.Now()}, setupResult{DryRun: c.Flags.DryRun}
	changes, err := m.Compare(files)
	if err != nil {
		return err
	}
	for _, change := range changes {
		switch change.Action {
		case setup.Replace:
			return fail.Refused(fmt.Errorf("%s exists, and differs from the card", change.Path),
				hint.F("to use the card instead, first: %s", hint.MoveAside(change.Path)))
		case setup.Create:
			result.Files, result.Changed = append(result.Files, change), true
		default: // setup has given it to the daemon
		}
	}
	if !result.DryRun {
		err = m.Apply(result.Files)
	}
	// After `kubeadm join`, nothing else would tell `steward recover` that this master is new.
	isMember := c.Machine().Owner == nil && c.Machine().HasMember()
	if err == nil && result.Changed && !result.DryRun && isMember {
		err = local.NoteCard(c)
	}
	if err != nil {
		return err
	}
	return c.Answer(result, func(p *term.Page) {
		for _, f := range result.Files {
			p.Line("%s %s", f.Action, f.Path)
		}
		if result.DryRun {
			p.Line("dry run: nothing was changed")
			return
		}
		p.Line("next, whether or not other masters still work: %s", hint.F("{steward recover}"))
	})
}
