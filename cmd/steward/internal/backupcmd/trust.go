package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/backup/verify"
	"etcd-steward/cmd/internal/operation/backups"
	"etcd-steward/cmd/internal/session"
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

func trustList(ctx context.Context, s *command.Call) error {
	known, err := backups.OpenSigners(ctx, s.Session)
	if err != nil {
		return err
	}
	all := known.All
	defer known.AdviseOnUnverified()
	joined, _ := coord.RosterHosts(ctx, known.Repo.Documents()) // they only choose a label
	earlier := setup.SortHosts(ctx, known.Repo, joined).Earlier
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
		Changes: session.ChangesBackups, Preserves: true,
		Run: o.run,
	}
}

func replaceListFlag(v *bool) *command.Flag {
	return command.Bool(v, "replace-list", "ignore newer lists that unknown operators have signed")
}

func (o *trustAddOptions) run(ctx context.Context, s *command.Call) error {
	a := s.Arguments
	if err := trust.ValidateHost(a[0]); err != nil {
		return s.Usage("%v", err)
	}
	known, err := backups.OpenSigners(ctx, s.Session)
	if err != nil {
		return err
	}
	pin := trust.Pin{Host: a[0]}
	if len(a) == 2 {
		if pin.Key, err = trust.ParseKey(a[1]); err != nil {
			return s.Usage("%v", err)
		}
	} else if pin.Key, err = hostKey(ctx, known, pin.Host); err != nil {
		return err
	}
	roles := trust.Host
	if o.verifier {
		roles = trust.Verifier
	}
	key, err := known.OperatorKey()
	if err != nil {
		return err
	}
	done := "nothing to change"
	lists := known.Repo.Signers()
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
		known.NoteUnpinned(key)
	}
	return err
}

// hostKey returns the trusted key of a host, or the unknown one that signed its backups if a person confirms
// it.
func hostKey(ctx context.Context, s *backups.Signers, host string) (trust.Key, error) {
	var known, claimed []backup.Signer
	for _, signer := range s.All {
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

func trustRevokeCommand() *command.Spec {
	o := new(trustRevokeOptions)
	return &command.Spec{
		Name:      "revoke",
		Summary:   "stop trusting a host's key",
		Operation: backups.RevokeOperation,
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
			replaceListFlag(&o.ReplaceList),
		},
		Uses: command.Store | command.Asking,
		Run:  o.run,
	}
}

type trustRevokeOptions struct {
	backups.RevokeOptions
	since, codeFile string
	dismiss         bool
}

func (o *trustRevokeOptions) run(ctx context.Context, s *command.Call) (err error) {
	switch o.Host, o.Key = s.Arg(0), s.Arg(1); {
	case o.dismiss && (o.Host != "" || s.Given(&o.since, &o.ReplaceList)):
		return s.Usage("--dismiss takes no host, --since or --replace-list")
	case !o.dismiss && o.Host == "":
		return s.Usage("missing argument: HOST")
	case s.Given(&o.since):
		o.Since, err = command.ParseWhen(o.since, time.Now())
	}
	if err == nil && s.Given(&o.codeFile) { // also with nothing to sign: a script must learn of a wrong path
		o.JoinCode = new(string)
		*o.JoinCode, err = s.ReadFile(ctx, &o.codeFile, session.MaxCodeText)
	}
	switch {
	case err != nil:
		return err
	case o.dismiss:
		return backups.Dismiss(ctx, s.Session, o.RevokeOptions)
	}
	return backups.Revoke(ctx, s.Session, o.RevokeOptions)
}

func trustAdoptCommand() *command.Spec {
	return &command.Spec{
		Name:    "adopt",
		Summary: "sign the backups of a release that had no signatures",
		Help: `Reads every unsigned backup and segment, lists when the store received them, asks,
and signs their hashes with this machine's key. They then restore without --allow-unsigned wherever
this machine is trusted.`,
		Details: `No backup is rewritten. Objects that arrived after the first signed one are left
out. With an identity, encrypted segments are also decoded. Exits with 3 if an object was left out
because it is damaged.`,
		Examples: []string{"steward backup trust adopt --dry-run", "steward backup trust adopt"},
		Uses:     command.Store | command.Asking | command.Opening | command.DryRun,
		Changes:  session.ChangesBackups, Preserves: true,
		Run: trustAdopt,
	}
}

func trustAdopt(ctx context.Context, s *command.Call) error {
	ids, err := s.Identities()
	if err != nil {
		return err
	}
	r, err := s.IntactRepository(ctx)
	if err != nil {
		return err
	}
	if _, ok := r.Identity(); !ok {
		return fail.New(fail.Wanting, fmt.Errorf("no backup found in %s", r.Store()),
			hint.F("check --store and --cluster: {steward config show}"))
	}
	v, err := verify.ReviewUnsigned(ctx, r, ids, s.Bars.Update)
	if err != nil {
		return hintAdoptionRole(err)
	}
	page := func(p *term.Page) { reviewPage(p, v) }
	if verify.CountReviewed(verify.ReviewIntact, v.Backups, v.Segments) > 0 && !s.Flags.DryRun {
		if err := s.Preview(page); err != nil {
			return err
		}
		pin, err := signAdoption(ctx, s, r.Trust(), v)
		if err != nil {
			return hintAdoptionRole(err)
		}
		page = func(p *term.Page) {
			p.Line("Adopted %s. They count wherever this key is trusted:", countReviewed(v, verify.ReviewIntact))
			p.Line("  %s", pin)
		}
	}
	if err := s.Answer(v, page); err != nil {
		return err
	}
	if n := verify.CountReviewed(verify.ReviewDamaged, v.Backups, v.Segments); n > 0 {
		return session.Wanting(hint.F("delete nothing; take a good backup now: {steward backup create}"),
			"%s damaged and cannot be adopted", term.Counted(n, "object is", "objects are"))
	}
	if n := verify.CountReviewed(verify.ReviewUnreadable, v.Backups, v.Segments); n > 0 {
		return unreadableObjects(n, r.Store().String())
	}
	return nil
}

// signAdoption asks, adopts, and returns the key that has signed.
func signAdoption(ctx context.Context, s *command.Call, p *trust.Policy, v *verify.Review) (
	trust.Pin, error,
) {
	signer, err := p.Signer()
	if err != nil {
		return trust.Pin{}, err
	}
	pin := trust.Pin{Host: session.Hostname(), Key: signer.Key()}
	if p.Ring.Revoked(pin.Key) {
		return pin, fail.Refused(errors.New("this machine's key is revoked"), "run it on a trusted master")
	}
	if !p.Ring.IsHostElsewhere(pin.Key) {
		s.Warn("this machine's key is not pinned for backups: other machines ignore what it adopts")
	}
	s.Caution("Anyone with write access to the store could have put these there.")
	question := fmt.Sprintf("Sign %s as %s?", countReviewed(v, verify.ReviewIntact), pin.Host)
	if err := s.Confirm(ctx, question); err != nil {
		return pin, err
	}
	return pin, v.Adopt(ctx)
}

func hintAdoptionRole(err error) error {
	if errors.Is(err, store.Denied) {
		return fail.Hint(err, "use the S3 keys of the restore role, with RecordSigners (docs/reference/security.md)")
	}
	return err
}

func countReviewed(v *verify.Review, r verify.ReviewResult) string {
	return term.Counted(verify.CountReviewed(r, v.Backups), "backup", "backups") + " and " +
		term.Counted(verify.CountReviewed(r, v.Segments), "segment", "segments")
}

func reviewPage(p *term.Page, v *verify.Review) {
	if len(v.Backups)+len(v.Segments) == 0 {
		p.Line("Nothing to adopt: no backup or segment is unsigned.")
		return
	}
	arrival := func(it verify.ReviewItem) string { return it.Arrived.UTC().Format(time.DateTime) }
	t := term.NewTable("unsigned", "+timeline", ">revisions", "arrived (utc)", "result")
	for _, b := range v.Backups {
		t.Row(b.ID, b.Timeline, b.Last, arrival(b), string(b.Result))
		t.Note(string(b.ID), b.Problem)
	}
	for rest := v.Segments; len(rest) > 0; {
		n := 1
		for n < len(rest) && sharesRow(rest[n-1], rest[n]) {
			n++
		}
		first, last := rest[0], rest[n-1]
		t.Row(term.Counted(n, "segment", "segments"), first.Timeline,
			fmt.Sprintf("%d-%d", first.First, last.Last), arrival(first), string(first.Result))
		if n > 1 {
			t.Row("  the last of them", "", "", arrival(last), "")
		}
		t.Note(first.Key, first.Problem)
		rest = rest[n:]
	}
	p.Table(t)
	if verify.CountReviewed(verify.ReviewLate, v.Backups, v.Segments) > 0 {
		p.Line("Signing began %s. Left out as late: %s.", term.Time(v.SigningBegan),
			countReviewed(v, verify.ReviewLate))
	}
}

// sharesRow reports whether two segments of one day arrived in order. One that was replaced later stands out.
func sharesRow(a, b verify.ReviewItem) bool {
	return path.Dir(a.Key) == path.Dir(b.Key) && b.First == a.Last+1 && !b.Arrived.Before(a.Arrived) &&
		a.Result == b.Result && b.Problem == ""
}
