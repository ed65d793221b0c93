package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"os/user"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/trust"
	"etcd-steward/backup/trust/keyfile"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
)

func BackupTrustGroup() *cli.Command {
	replaceList := command.BoolFlag("replace-list", "ignore newer lists that unknown operators have signed")
	return command.Group("backup trust", "decide whose signatures on backups count", &cli.Command{
		Name: "list", Usage: "list the hosts whose signatures count, and unknown signers",
		Description: `Hosts are trusted by the configuration (trust.hosts, trust.verifiers) or by the list of allowed signers in the store,
which an operator signs. Keys that signed one of the newest backups without being trusted are "unknown".

   steward backup trust list`,
		Action: command.Configured(trustList),
	},
		&cli.Command{
			Name: "add", Usage: "trust a host's key", ArgsUsage: "HOST [KEY]",
			Description: `KEY is what "steward config show" prints on HOST. Without KEY, it is taken from the newest backups of HOST and shown for
comparison. The list of allowed signers is signed with your operator key, which is created at the first use; machines
accept the list once their configuration names that key under trust.operators.

   steward backup trust add m1
   steward backup trust add check1 ed25519:/FHNjmIYoaONpH7QAjDwWAgW7RO6MwOsXeuRFUiQgCU= --verifier`,
			Flags: []cli.Flag{
				command.BoolFlag("verifier", "trust the host's verifications, not its backups"),
				replaceList,
			},
			Action: command.Configured(trustAdd),
		},
		&cli.Command{
			Name: "revoke", Usage: "stop trusting a host's key", ArgsUsage: "HOST [KEY]",
			Description: `Objects that the store received earlier still count. If the host was compromised before today, set --since.
A revoked key cannot be trusted again. If several keys of HOST are trusted, name the one to revoke.

   steward backup trust revoke m1
   steward backup trust revoke m1 --since "3 days ago"`,
			Flags: []cli.Flag{
				command.TextFlag("since", "`TIME` from which the key does not count (default: now)"), replaceList,
			},
			Action: command.Configured(trustRevoke),
		},
		trustAdoptCommand())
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
	if err := s.Answer(all, func(p *term.Page) {
		t := term.NewTable("host", "key", "signs", "state")
		for _, signer := range all {
			t.Row(signer.Host, signer.Key, signsWhat(signer), signerState(signer))
		}
		p.Table(t)
	}); err != nil || s.JSON() {
		return err
	}
	if i := slices.IndexFunc(all, func(signer backup.Signer) bool {
		return signer.Claimed && trust.ValidateHost(signer.Host) == nil
	}); i >= 0 {
		s.Note(
			"to trust an unknown key, compare it with the output of `steward config show` on that host, " +
				"then run:")
		s.Note("steward backup trust add %s", all[i].Host)
	}
	return nil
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

func signerState(s backup.Signer) string {
	switch {
	case !s.Revoked.IsZero():
		return "revoked " + s.Revoked.UTC().Format(time.DateOnly)
	case s.Claimed:
		return "unknown"
	}
	return "trusted"
}

func trustAdd(ctx context.Context, s *command.Session) error {
	a := s.Args().Slice()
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
	if s.Bool("verifier") {
		roles = trust.Verifier
	}
	return known.change(ctx, func(list *trust.AllowedSigners) (string, error) {
		changed, err := list.Allow(pin, roles, time.Now())
		if errors.Is(err, trust.ErrRevoked) {
			err = fail.Refused(err, "on "+pin.Host+
				", rename the file that trust.key_file names and restart stewardd: it creates a new key")
		}
		if err != nil || !changed {
			return "", err
		}
		return pin.Host + " is trusted", nil
	})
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
	hint := fmt.Sprintf(
		"run `steward config show` on %s and pass the key that it prints: steward backup trust add %s KEY",
		host, host)
	switch {
	case len(claimed) == 0 && len(known) == 1:
		return known[0].Key, nil
	case len(claimed) == 0:
		return trust.Key{}, fail.New(fail.Wanting,
			fmt.Errorf("no recent backup of host %s is signed with an unknown key", host), hint)
	case len(claimed) > 1:
		return trust.Key{}, fail.Refused(
			fmt.Errorf("%d unknown keys have signed backups in the name of host %s", len(claimed), host),
			hint)
	}
	return claimed[0].Key, s.Confirm(ctx, fmt.Sprintf("The newest backups of %s are signed with %s.\n"+
		"Does `steward config show` on %s print the same key?", host, claimed[0].Key, host))
}

func trustRevoke(ctx context.Context, s *command.Session) error {
	a, since := s.Args().Slice(), time.Now()
	var err error
	if s.IsSet("since") {
		if since, err = command.ParseWhen(s.String("since"), since); err != nil {
			return err
		}
	}
	known, err := openSigners(ctx, s)
	if err != nil {
		return err
	}
	all := slices.DeleteFunc(known.all, func(k backup.Signer) bool {
		return k.Claimed || k.Host != a[0] || !k.Revoked.IsZero() || len(a) == 2 && k.Key.String() != a[1]
	})
	switch {
	case len(all) == 0:
		return fail.New(fail.Wanting, fmt.Errorf("host %q is not trusted", strings.Join(a, " ")),
			"steward backup trust list")
	case len(all) > 1:
		return fail.Refused(fmt.Errorf("%d keys of host %s are trusted", len(all), a[0]),
			fmt.Sprintf("name the one to revoke: steward backup trust revoke %s %s", a[0], all[0].Key))
	}
	question := fmt.Sprintf("Ignore everything that %s signed since %s?", a[0], term.Time(since))
	if err := s.Confirm(ctx, question); err != nil {
		return err
	}
	return known.change(ctx, func(list *trust.AllowedSigners) (string, error) {
		list.Revoke(all[0].Pin, since)
		return fmt.Sprintf("%s is revoked: objects that the store received after %s are ignored", a[0],
			term.Time(since)), nil
	})
}

// change stores a new list of allowed signers, signed with the user's operator key. change returns what
// was done, or "" if the list is unchanged.
func (s *signers) change(ctx context.Context,
	change func(*trust.AllowedSigners) (string, error),
) error {
	path := s.Config.Trust.OperatorKeyFile
	if path == "" {
		return fail.New(fail.Usage, errors.New("no directory for the operator key: HOME is not set"),
			"set trust.operator_key_file in the configuration")
	}
	key, err := keyfile.LoadOrCreate(path)
	if err != nil {
		return err
	}
	done := "nothing to change"
	err = s.repo.Signers().Change(ctx, key, s.Bool("replace-list"),
		func(list *trust.AllowedSigners) (bool, error) {
			what, err := change(list)
			if what != "" {
				done = what
			}
			return what != "", err
		})
	if err != nil {
		return err
	}
	s.Note("%s", done)
	known := func(line string) bool { return strings.HasSuffix(line, key.Key().String()) }
	if !slices.ContainsFunc(s.Config.Trust.Operators, known) {
		s.Note("other machines accept this list once their %s has:", config.DefaultPath)
		s.Note("trust: {operators: [%q]}", trust.Pin{Host: operatorName(), Key: key.Key()})
	}
	return nil
}

// operatorName returns the name of the user's key.
func operatorName() string {
	u, err := user.Current()
	if err != nil || trust.ValidateHost(u.Username) != nil {
		return "operator"
	}
	return u.Username
}
