package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"path"
	"time"

	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/backup/verify"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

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
