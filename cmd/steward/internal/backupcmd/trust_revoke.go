package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

type trustRevokeOptions struct {
	since, codeFile, code string
	replaceList, dismiss  bool
}

func trustRevokeCommand() *command.Spec {
	o := new(trustRevokeOptions)
	return &command.Spec{
		Name:    "revoke",
		Summary: "stop trusting a host's key",
		Args:    "[HOST] [KEY]",
		Help: `Objects that the store received earlier still count. If the host was compromised
before today, set --since. A revoked key cannot be trusted again. If HOST has had several
keys, name the one to revoke.`,
		Details: `The join code of steward setup signs the revocation, or else an operator's key that is
pinned. Without either it is unverified: restores ask about it, and nothing else changes.`,
		Examples: []string{
			`steward backup trust revoke m1 --since "3 days ago"`,
			"steward backup trust revoke --dismiss",
		},
		Flags: []*command.Flag{
			command.String(&o.since, "since", "`TIME` from which the key does not count").DefaultText("now"),
			command.String(&o.codeFile, "join-code-file", "`FILE` with the join code of steward setup"),
			command.Bool(&o.dismiss, "dismiss", "reject all unverified revocations, on all machines"),
			replaceListFlag(&o.replaceList),
		},
		Uses:    command.Store | command.Asking,
		Changes: command.ChangesBackups,
		Run:     o.run,
	}
}

func (o *trustRevokeOptions) run(ctx context.Context, s *command.Session) (err error) {
	a, since := s.Arguments, time.Now().Add(time.Second) // a list has whole seconds
	switch {
	case o.dismiss && (len(a) > 0 || s.Given(&o.since, &o.replaceList)):
		return s.Usage("--dismiss takes no host, --since or --replace-list")
	case !o.dismiss && len(a) == 0:
		return s.Usage("missing argument: HOST")
	case s.Given(&o.since):
		if since, err = command.ParseWhen(o.since, time.Now()); err != nil {
			return err
		}
	}
	if s.Given(&o.codeFile) { // also if there is nothing to sign: a script must learn of a wrong path
		if o.code, err = s.ReadFile(ctx, &o.codeFile, command.MaxCodeText); err != nil {
			return err
		}
	}
	known, err := openSigners(ctx, s)
	if err != nil {
		return err
	}
	if o.dismiss {
		return o.dismissAll(ctx, known)
	}
	since = since.UTC().Truncate(time.Second)
	old, err := known.toRevoke(a, since)
	if err != nil {
		return err
	}
	if old.IsRevokedBy(since) {
		s.Note("nothing to change: %s is revoked since %s", old.Host, term.Time(old.Revoked))
		known.adviseOnUnverified()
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

// toRevoke returns the key that the arguments name. Among several it proposes none: a revocation is final.
func (s *signers) toRevoke(a []string, since time.Time) (backup.Signer, error) {
	all := slices.DeleteFunc(slices.Clone(s.all), func(k backup.Signer) bool {
		return k.Claimed || k.Host != a[0] || len(a) == 2 && k.Key.String() != a[1]
	})
	left := slices.DeleteFunc(slices.Clone(all), func(k backup.Signer) bool { return k.IsRevokedBy(since) })
	switch {
	case len(all) == 0:
		return backup.Signer{}, fail.New(fail.Wanting, fmt.Errorf("host %q is not trusted", strings.Join(a, " ")),
			hint.F("{steward backup trust list}"))
	case len(left) == 0:
		return all[0], nil
	case len(all) > 1: // the one that is left may be the key of a successor with the same name
		return backup.Signer{}, fail.Refused(fmt.Errorf("host %s has %d keys", a[0], len(all)),
			hint.F("find the one to revoke with {steward backup trust list}; then: {steward backup trust revoke %s KEY}",
				a[0]))
	}
	return left[0], nil
}

// signer returns a key that all machines accept, or nil.
func (o *trustRevokeOptions) signer(ctx context.Context, s *signers) (*trust.Signer, error) {
	p := s.repo.Trust()
	text := o.code
	var err error
	switch operator := s.pinnedOperator(); {
	case s.Given(&o.codeFile):
	case operator != nil || p.RosterKey == trust.Key{} || !s.Interactive():
		return operator, nil
	default:
		text, err = command.Typed(ctx, s.Call, func() (string, error) {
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

func (o *trustRevokeOptions) revoke(ctx context.Context, s *signers, pin trust.Pin, since time.Time,
	by *trust.Signer,
) (err error) {
	p, isVerified := s.repo.Trust(), by != nil
	switch {
	case isVerified:
	case p.Ring.IsMaster() || p.RosterKey != trust.Key{}:
		by, err = p.Signer()
	default:
		by, err = s.operatorKey()
	}
	if err == nil && !p.Ring.IsOwn(by.Key()) {
		err = s.repo.Signers().SignEarlier(ctx, pin.Key, since, by)
	}
	if err == nil {
		err = s.repo.Signers().Change(ctx, by, o.replaceList, func(list *trust.AllowedSigners) (bool, error) {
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
		if s.Given(&o.since) {
			s.Note("that can leave a gap in the change log; to end it, type on a sound master: %s",
				hint.F("{steward backup create}").Elsewhere())
		}
		p.Ring.Revoke(pin.Key, since)
		s.adviseOnUnverified() // another list may name an earlier time
		return nil
	}
	s.Warn("the revocation of %s is unverified: restores ask about it, but its backups still count", pin.Host)
	if p.Ring.IsOwn(by.Key()) {
		s.Note("to confirm it, %s: %s", withAuthority(p), trust.Unverified{Pin: pin, Since: since}.Confirmation())
	}
	s.noteUnpinned(by)
	return nil
}

func withAuthority(p *trust.Policy) string {
	if p.RosterKey != (trust.Key{}) {
		return "type this at a terminal, or with --join-code-file"
	}
	return "type this where the operator's key is, off the masters"
}

func (o *trustRevokeOptions) dismissAll(ctx context.Context, s *signers) error {
	p := s.repo.Trust()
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
		err = s.repo.Signers().Dismiss(ctx, by)
	}
	if err == nil {
		s.Note("dismissed on all machines; if an intruder wrote that, replace the store's keys")
	}
	return err
}

// warnOfUnverified names every revocation that can be read: junk must not hide a true one.
func (s *signers) warnOfUnverified() {
	unread := 0
	for _, u := range s.repo.Trust().Unverified() {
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
