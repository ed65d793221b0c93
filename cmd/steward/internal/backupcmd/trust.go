package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"os/user"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

func trustListCommand() *command.Spec {
	return &command.Spec{
		Name:    "list",
		Summary: "list the hosts whose signatures count, and unknown signers",
		Help: `Hosts are trusted by the configuration (trust.hosts, trust.verifiers) or by the
list of allowed signers in the store, which an operator signs. Keys that signed one of the newest
backups without being trusted are "unknown". A key is "old" if its host has joined again with
another, and "disputed" if an unverified revocation names it.`,
		Examples: []string{"steward backup trust list"},
		Uses:     command.Store,
		Run:      trustList,
	}
}

// signers are the hosts and operators that have signed an object in a repository, or are allowed to.
type signers struct {
	*command.Session
	repo *repo.Repo
	all  []backup.Signer
}

func openSigners(ctx context.Context, s *command.Session) (*signers, error) {
	r, err := s.Repository(ctx)
	if err != nil {
		return nil, err
	}
	all, err := backup.Signers(ctx, r)
	return &signers{s, r, all}, err
}

func trustList(ctx context.Context, s *command.Session) error {
	known, err := openSigners(ctx, s)
	if err != nil {
		return err
	}
	all := known.all
	defer known.adviseOnUnverified()
	joined, _ := coord.RosterHosts(ctx, known.repo.Documents()) // they only choose a label
	earlier := setup.SortHosts(ctx, known.repo, joined).Earlier
	if err := s.Answer(all, func(p *term.Page) {
		t := term.NewTable("host", "key", "signs", "state")
		for _, signer := range all {
			t.Row(signer.Host, signer.Key, signsWhat(signer), signerState(signer, earlier))
		}
		p.Table(t)
	}); err != nil || s.JSON() {
		return err
	}
	if i := slices.IndexFunc(all, func(signer backup.Signer) bool {
		return signer.Claimed && trust.ValidateHost(signer.Host) == nil
	}); i >= 0 {
		s.Note("to trust an unknown key, compare it with the output of `steward config show` on that host, then run:")
		s.Note("%s", hint.F("{steward backup trust add %s}", all[i].Host))
	}
	return nil
}

func (s *signers) adviseOnUnverified() {
	p := s.repo.Trust()
	all := p.Unverified()
	if s.warnOfUnverified(); len(all) == 0 || s.JSON() {
		return
	}
	if i := slices.IndexFunc(all, func(u trust.Unverified) bool { return !u.IsUnread() }); i >= 0 {
		s.Note("if a colleague wrote that, %s: %s", withAuthority(p), all[i].Confirmation())
	}
	s.Note("if it is false: %s", hint.F("{steward backup trust revoke --dismiss}"))
}

func signsWhat(s backup.Signer) string {
	var what []string
	if s.Backups || s.Claimed {
		what = append(what, "backups")
	}
	if s.Verifications {
		what = append(what, "checks")
	}
	return strings.Join(what, ", ")
}

func signerState(s backup.Signer, earlier []trust.Pin) string {
	switch {
	case !s.Unverified.IsZero():
		return "disputed"
	case !s.Revoked.IsZero():
		return "revoked " + s.Revoked.UTC().Format(time.DateOnly)
	case s.Claimed:
		return "unknown"
	case slices.Contains(earlier, s.Pin):
		return "trusted, old"
	}
	return "trusted"
}

type trustAddOptions struct{ verifier, replaceList bool }

func trustAddCommand() *command.Spec {
	o := new(trustAddOptions)
	return &command.Spec{
		Name:    "add",
		Summary: "trust a host's key",
		Args:    "HOST [KEY]",
		Help: `KEY is what "steward config show" prints on HOST. Without KEY, it is taken from
the newest backups of HOST and shown for comparison.`,
		Details: `The list of allowed signers is signed with your operator key, which is created at
the first use. Machines accept the list once their configuration names that key under
trust.operators.`,
		Examples: []string{
			"steward backup trust add m1",
			"steward backup trust add --verifier check1 ed25519:KEY",
		},
		Flags: []*command.Flag{
			command.Bool(&o.verifier, "verifier", "trust the host's verifications, not its backups"),
			replaceListFlag(&o.replaceList),
		},
		Uses:    command.Store | command.Asking,
		Changes: command.ChangesBackups, Preserves: true,
		Run: o.run,
	}
}

func replaceListFlag(v *bool) *command.Flag {
	return command.Bool(v, "replace-list", "ignore newer lists that unknown operators have signed")
}

func (o *trustAddOptions) run(ctx context.Context, s *command.Session) error {
	a := s.Arguments
	if err := trust.ValidateHost(a[0]); err != nil {
		return s.Usage("%v", err)
	}
	known, err := openSigners(ctx, s)
	if err != nil {
		return err
	}
	pin := trust.Pin{Host: a[0]}
	if len(a) == 2 {
		if pin.Key, err = trust.ParseKey(a[1]); err != nil {
			return s.Usage("%v", err)
		}
	} else if pin.Key, err = known.hostKey(ctx, pin.Host); err != nil {
		return err
	}
	roles := trust.Host
	if o.verifier {
		roles = trust.Verifier
	}
	key, err := known.operatorKey()
	if err != nil {
		return err
	}
	done := "nothing to change"
	lists := known.repo.Signers()
	err = lists.Change(ctx, key, o.replaceList, func(list *trust.AllowedSigners) (bool, error) {
		changed, err := list.Allow(pin, roles, time.Now())
		if changed {
			done = pin.Host + " is trusted"
		}
		return changed, err
	})
	if errors.Is(err, trust.ErrRevoked) {
		return fail.Refused(err, "on "+pin.Host+
			", rename the file that trust.key_file names and restart stewardd: it creates a new key")
	}
	if err == nil {
		s.Note("%s", done)
		known.noteUnpinned(key)
	}
	return err
}

// hostKey returns the trusted key of a host, or the unknown one that signed its backups if a person confirms
// it.
func (s *signers) hostKey(ctx context.Context, host string) (trust.Key, error) {
	var known, claimed []backup.Signer
	for _, signer := range s.all {
		switch {
		case signer.Host != host:
		case signer.Claimed:
			claimed = append(claimed, signer)
		case signer.Revoked.IsZero():
			known = append(known, signer)
		}
	}
	advice := hint.F("run `%s` on %s and pass the key that it prints: {steward backup trust add %s KEY}",
		hint.F("{steward config show}").Elsewhere(), host, host)
	switch {
	case len(claimed) == 0 && len(known) == 1:
		return known[0].Key, nil
	case len(claimed) == 0:
		return trust.Key{}, fail.New(fail.Wanting,
			fmt.Errorf("no recent backup of host %s is signed with an unknown key", host), advice)
	case len(claimed) > 1:
		return trust.Key{}, fail.Refused(
			fmt.Errorf("%d unknown keys have signed backups in the name of host %s", len(claimed), host),
			advice)
	}
	s.Caution("The newest backups of %s are signed with %s, which only the store vouches for.", host,
		claimed[0].Key)
	return claimed[0].Key, s.Confirm(ctx, "Does `steward config show` on "+host+" print the same key?")
}

// operatorKey returns the user's operator key. It creates none on a master, where an intruder would find it.
func (s *signers) operatorKey() (*trust.Signer, error) {
	switch pinned := s.pinnedOperator(); {
	case pinned != nil:
		return pinned, nil
	case s.repo.Trust().Ring.IsMaster():
		return nil, fail.Refused(errors.New("an operator's key does not belong on a master"),
			"type this on your own machine, with --config and the recovery card")
	case s.Config.Trust.OperatorKeyFile == "":
		return nil, fail.New(fail.Usage, errors.New("no directory for the operator key: HOME is not set"),
			"set trust.operator_key_file in the configuration")
	}
	return trust.LoadOrCreateSigner(s.Config.Trust.OperatorKeyFile)
}

// pinnedOperator returns the user's operator key if the configuration pins it, and otherwise nil.
func (s *signers) pinnedOperator() *trust.Signer {
	key, err := trust.LoadSigner(s.Config.Trust.OperatorKeyFile)
	if err != nil || !slices.Contains(s.repo.Trust().Ring.Operators(), key.Key()) {
		return nil
	}
	return key
}

// noteUnpinned says how an operator's key becomes known.
func (s *signers) noteUnpinned(key *trust.Signer) {
	if s.pinnedOperator() != nil || s.repo.Trust().Ring.IsOwn(key.Key()) {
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
