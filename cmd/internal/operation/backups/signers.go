package backups

import (
	"context"
	"errors"
	"os/user"
	"slices"

	"etcd-steward/backup"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// Signers are the hosts and operators that have signed an object in a repository, or are allowed to.
type Signers struct {
	*session.Session
	Repo *repo.Repo
	All  []backup.Signer
}

// OpenSigners reads them from the session's repository.
func OpenSigners(ctx context.Context, s *session.Session) (*Signers, error) {
	r, err := s.Repository(ctx)
	if err != nil {
		return nil, err
	}
	all, err := backup.Signers(ctx, r)
	return &Signers{s, r, all}, err
}

// AdviseOnUnverified names the revocations that nobody has confirmed, and how to decide about them.
func (s *Signers) AdviseOnUnverified() {
	p := s.Repo.Trust()
	all := p.Unverified()
	if s.warnOfUnverified(); len(all) == 0 || s.JSON() {
		return
	}
	if i := slices.IndexFunc(all, func(u trust.Unverified) bool { return !u.IsUnread() }); i >= 0 {
		s.Note("if a colleague wrote that, %s: %s", withAuthority(p), all[i].Confirmation())
	}
	s.Note("if it is false: %s", hint.F("{steward backup trust revoke --dismiss}"))
}

// OperatorKey returns the user's operator key. It creates none on a master, where an intruder would find it.
func (s *Signers) OperatorKey() (*trust.Signer, error) {
	switch pinned := s.pinnedOperator(); {
	case pinned != nil:
		return pinned, nil
	case s.Repo.Trust().Ring.IsMaster():
		return nil, fail.Refused(errors.New("an operator's key does not belong on a master"),
			"type this on your own machine, with --config and the recovery card")
	case s.Config.Trust.OperatorKeyFile == "":
		return nil, fail.New(fail.Usage, errors.New("no directory for the operator key: HOME is not set"),
			"set trust.operator_key_file in the configuration")
	}
	return trust.LoadOrCreateSigner(s.Config.Trust.OperatorKeyFile)
}

// pinnedOperator returns the user's operator key if the configuration pins it, and otherwise nil.
func (s *Signers) pinnedOperator() *trust.Signer {
	key, err := trust.LoadSigner(s.Config.Trust.OperatorKeyFile)
	if err != nil || !slices.Contains(s.Repo.Trust().Ring.Operators(), key.Key()) {
		return nil
	}
	return key
}

// NoteUnpinned says how an operator's key becomes known.
func (s *Signers) NoteUnpinned(key *trust.Signer) {
	if s.pinnedOperator() != nil || s.Repo.Trust().Ring.IsOwn(key.Key()) {
		return
	}
	s.Note("the list is signed with your operator key; keep %s, away from the masters",
		s.Config.Trust.OperatorKeyFile)
	s.Note("machines accept this list once the section trust of their %s has:", config.DefaultPath)
	s.Note("  operators: [%q]", trust.Pin{Host: operatorName(), Key: key.Key()})
	s.Note("then save the recovery card again, since the old one does not accept the list")
}

// operatorName returns the name of the user's key.
func operatorName() string {
	u, err := user.Current()
	if err != nil || trust.ValidateHost(u.Username) != nil {
		return "operator"
	}
	return u.Username
}
