package enroll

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
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// Card returns a result with this master's recovery card. It needs neither etcd nor the daemon.
func Card(ctx context.Context, s *session.Session) (out Result, _ error) {
	sources := daemonSources()
	sources.Keys = s.Sources.Keys
	cfg, err := config.Resolve(sources)
	if err != nil {
		return out, err
	}
	if cfg.Store == "" {
		return out, fail.New(fail.Usage, fmt.Errorf("no store configured in %s", config.DefaultPath),
			hint.F("{steward setup}"))
	}
	if _, err := (setup.Machine{Root: "/"}).ShareProxy(); err != nil {
		return out, err
	}
	s = s.With(cfg)
	r, err := s.Repository(ctx)
	if err != nil {
		return out, err
	}
	out.Store, out.Cluster = cfg.Store, r.Cluster()
	err = out.addCard(ctx, s, r)
	return out, err
}

func (r *Result) addCard(ctx context.Context, s *session.Session, in *repo.Repo) error {
	card, err := recoveryCard(ctx, s, in)
	if err != nil {
		return err
	}
	r.leavesOut = card.LeavesOut()
	r.Card, err = card.Script()
	return err
}

// recoveryCard returns this master's card. The store says whether a node kit exists.
func recoveryCard(ctx context.Context, s *session.Session, r *repo.Repo) (card setup.Card, err error) {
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
	_, err = kit.StoreOf(r.Documents()).Find(ctx, session.Hostname(), "")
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

// ApplyCard writes the files of a recovery card. Like a pasted card, it replaces none.
func ApplyCard(s *session.Session, files []setup.File) (Result, error) {
	m, result := setup.Machine{Root: "/", Now: time.Now()}, Result{DryRun: s.Flags.DryRun}
	changes, err := m.Compare(files)
	if err != nil {
		return result, err
	}
	for _, change := range changes {
		switch change.Action {
		case setup.Replace:
			return result, fail.Refused(fmt.Errorf("%s exists, and differs from the card", change.Path),
				hint.F("to use the card instead, first: %s", hint.MoveAside(change.Path)))
		case setup.Create:
			result.Files, result.Changed = append(result.Files, change), true
		default: // setup has given it to the daemon
		}
	}
	if !result.DryRun {
		err = m.Apply(result.Files)
	}
	return result, err
}
