package setupcmd

import (
	"context"
	"errors"
	"fmt"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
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
