package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/user"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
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

// RevokeOperation is that of [Revoke] and [Dismiss].
var RevokeOperation = session.Operation{
	Command: "backup trust revoke", Args: "[HOST] [KEY]", Changes: session.ChangesBackups, NoEtcd: true,
}

// RevokeOptions name a key, and what signs its revocation.
type RevokeOptions struct {
	// Key may be "" if Host has had only one.
	Host, Key string
	// Since is zero for now.
	Since time.Time
	// JoinCode is nil if none was given.
	JoinCode *string
	// ReplaceList ignores newer lists that unknown operators have signed.
	ReplaceList bool
}

// Revoke ends the trust in a host's key.
func Revoke(ctx context.Context, s *session.Session, o RevokeOptions) error {
	known, err := OpenSigners(ctx, s)
	if err != nil {
		return err
	}
	since := cmp.Or(o.Since, time.Now().Add(time.Second)) // a list has whole seconds
	since = since.UTC().Truncate(time.Second)
	old, err := known.toRevoke(o.Host, o.Key, since)
	if err != nil {
		return err
	}
	if old.IsRevokedBy(since) {
		s.Note("nothing to change: %s is revoked since %s", old.Host, term.Time(old.Revoked))
		known.AdviseOnUnverified()
		return nil
	}
	by, err := o.signer(ctx, known)
	if err == nil {
		err = s.Confirm(ctx, fmt.Sprintf("Ignore everything that %s signed since %s?", old.Host, term.Time(since)))
	}
	if err != nil {
		return err
	}
	return o.revoke(ctx, known, old.Pin, since, by)
}

// toRevoke returns the key of a host. Among several it proposes none: a revocation is final.
func (s *Signers) toRevoke(host, key string, since time.Time) (backup.Signer, error) {
	all := slices.DeleteFunc(slices.Clone(s.All), func(k backup.Signer) bool {
		return k.Claimed || k.Host != host || key != "" && k.Key.String() != key
	})
	left := slices.DeleteFunc(slices.Clone(all), func(k backup.Signer) bool { return k.IsRevokedBy(since) })
	switch {
	case len(all) == 0:
		return backup.Signer{}, fail.New(fail.Wanting, fmt.Errorf("host %q is not trusted", strings.TrimSpace(host+" "+key)),
			hint.F("{steward backup trust list}"))
	case len(left) == 0:
		return all[0], nil
	case len(all) > 1: // the one that is left may be the key of a successor with the same name
		return backup.Signer{}, fail.Refused(fmt.Errorf("host %s has %d keys", host, len(all)),
			hint.F("find the one to revoke with {steward backup trust list}; then: {steward backup trust revoke %s KEY}",
				host))
	}
	return left[0], nil
}

// signer returns a key that all machines accept, or nil.
func (o RevokeOptions) signer(ctx context.Context, s *Signers) (*trust.Signer, error) {
	p := s.Repo.Trust()
	var text string
	var err error
	switch operator := s.pinnedOperator(); {
	case o.JoinCode != nil:
		text = *o.JoinCode
	case operator != nil || p.RosterKey == trust.Key{} || !s.Interactive():
		return operator, nil
	default:
		text, err = session.Typed(ctx, s.Session, func() (string, error) {
			return term.AskSecret(s.Stdin, s.Stderr, "Join code of steward setup (input is hidden; empty: none):")
		})
		if err != nil || text == "" {
			return nil, err
		}
	}
	code, err := setup.ParseJoinCode(text)
	if err == nil && code.Signer().Key() != p.RosterKey {
		err = fail.Refused(errors.New("this is not the join code of trust.roster_key in the configuration"),
			"use the newest code, on a master or with the newest recovery card")
	}
	return code.Signer(), err
}

func (o RevokeOptions) revoke(ctx context.Context, s *Signers, pin trust.Pin, since time.Time,
	by *trust.Signer,
) (err error) {
	p, isVerified := s.Repo.Trust(), by != nil
	switch {
	case isVerified:
	case p.Ring.IsMaster() || p.RosterKey != trust.Key{}:
		by, err = p.Signer()
	default:
		by, err = s.OperatorKey()
	}
	if err == nil && !p.Ring.IsOwn(by.Key()) {
		err = s.Repo.Signers().SignEarlier(ctx, pin.Key, since, by)
	}
	if err == nil {
		err = s.Repo.Signers().Change(ctx, by, o.ReplaceList, func(list *trust.AllowedSigners) (bool, error) {
			isNew := !list.Revokes(pin.Key, since)
			list.Revoke(pin, since)
			return isNew, nil
		})
	}
	switch {
	case err != nil:
		return err
	case isVerified:
		s.Note("this key of %s is revoked: objects that the store received after %s are ignored", pin.Host,
			term.Time(since))
		if !o.Since.IsZero() {
			s.Note("that can leave a gap in the change log; to end it, type on a sound master: %s",
				hint.F("{steward backup create}").Elsewhere())
		}
		p.Ring.Revoke(pin.Key, since)
		s.AdviseOnUnverified() // another list may name an earlier time
		return nil
	}
	s.Warn("the revocation of %s is unverified: restores ask about it, but its backups still count", pin.Host)
	if p.Ring.IsOwn(by.Key()) {
		s.Note("to confirm it, %s: %s", withAuthority(p), trust.Unverified{Pin: pin, Since: since}.Confirmation())
	}
	s.NoteUnpinned(by)
	return nil
}

func withAuthority(p *trust.Policy) string {
	if p.RosterKey != (trust.Key{}) {
		return "type this at a terminal, or with --join-code-file"
	}
	return "type this where the operator's key is, off the masters"
}

// Dismiss rejects all unverified revocations, on all machines. Of the options, it uses the join code.
func Dismiss(ctx context.Context, from *session.Session, o RevokeOptions) error {
	s, err := OpenSigners(ctx, from)
	if err != nil {
		return err
	}
	p := s.Repo.Trust()
	all := p.Unverified()
	if len(all) == 0 {
		s.Note("nothing to change: no revocation is unverified")
		return nil
	}
	s.warnOfUnverified()
	by, err := o.signer(ctx, s)
	switch {
	case err != nil || by != nil:
	case p.HasAuthority():
		err = fail.New(fail.Usage, errors.New("only the join code or an operator's key can dismiss a revocation"),
			"add --join-code-file FILE, or type this where the operator's key is")
	case p.Decided() && !p.Ring.IsMaster():
		err = fail.Refused(errors.New("other machines do not trust this one's key"), "type this on a master")
	default:
		by, err = p.Signer()
	}
	if err == nil {
		err = s.Confirm(ctx, "Did none of your colleagues write that, so that restores may ignore it?")
	}
	if err == nil {
		err = s.Repo.Signers().Dismiss(ctx, by)
	}
	if err == nil {
		s.Note("dismissed on all machines; if an intruder wrote that, replace the store's keys")
	}
	return err
}

// warnOfUnverified names every revocation that can be read: junk must not hide a true one.
func (s *Signers) warnOfUnverified() {
	unread := 0
	for _, u := range s.Repo.Trust().Unverified() {
		if u.IsUnread() {
			unread++
		}
		if !u.IsUnread() || unread == 1 {
			s.Warn("%s", u)
		}
	}
	if unread > 1 {
		s.Warn("further lists cannot be read either")
	}
}
