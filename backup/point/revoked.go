package point

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// RevokedError means that a revocation excludes data of a restore point, so that a person must choose. An
// intruder may have written the data, or the revocation. Its exit code is fail.Unsafe.
//
// To continue, repeat the call with the Point of a choice. For With, also set the policy's IgnoreUnverified,
// or its AllowUnsigned if the revocation is verified.
type RevokedError struct {
	Cause      string
	IsVerified bool
	// Without is the nearest point that has none of those data, and With is the one that was asked for.
	// Either is nil if there is none.
	Without, With *Choice
}

func (e *RevokedError) Error() string {
	parts := []string{"a revocation needs a decision: " + e.Cause}
	for _, c := range []*Choice{e.Without, e.With} {
		if c != nil {
			parts = append(parts, c.Label+": "+c.State)
		}
	}
	return strings.Join(parts, "; ")
}

func (e *RevokedError) refusal() error {
	var ways []hint.Text
	if c := e.Without; c != nil {
		ways = append(ways, hint.F("%s: --id %s --to-revision %d", c.Label, c.Point.ID, c.Point.Revision))
	}
	if c := e.With; c != nil && e.IsVerified {
		ways = append(ways, hint.F("%s: --id %s --to-revision %d --allow-unsigned %q", c.Label, c.Point.ID,
			c.Point.Revision, trust.OnlyRevoked))
	} else if c != nil {
		ways = append(ways, hint.F("%s: add --ignore-unverified; to decide for all machines: {steward backup trust list}",
			c.Label))
	}
	return fail.Refused(e, hint.Join("; ", ways...))
}

// choiceOf names the snapshot too: a revoked host can store another one of the same revision.
func choiceOf(label string, l *Located) *Choice {
	if l == nil {
		return nil
	}
	c := &Choice{
		Label: label, State: fmt.Sprintf("revision %d", l.Revision), Seen: l.AsOf,
		Point: Point{ID: l.Snapshot.ID, Revision: l.Revision},
	}
	if !l.AsOf.IsZero() {
		c.State += " of " + term.Time(l.AsOf)
	}
	return c
}

// CheckRevoked returns a [*RevokedError] if Choose would, and nothing about a point that does not exist.
func CheckRevoked(ctx context.Context, r *repo.Repo, p Point, o Options) error {
	if len(r.Trust().Unverified()) == 0 && !hasRevocation(r) {
		return nil
	}
	inv, err := timeline.TakeInventory(ctx, r)
	if err != nil {
		return err
	}
	_, _, err = locateUnrevoked(ctx, inv, p, o)
	if _, isOpen := errors.AsType[*RevokedError](err); isOpen {
		return err
	}
	return nil
}

// locateUnrevoked is LocateListed with the refusal.
func locateUnrevoked(ctx context.Context, inv *timeline.Inventory, p Point, o Options,
) (*Located, *repo.Catalog, error) {
	l, c, err := LocateListed(ctx, inv.Repo, p, o)
	isAbsent := fail.ExitCode(err) == fail.Unsafe || errors.Is(err, ErrNone) // damage is reported as it is
	if hasRevocation(inv.Repo) && (isAbsent || err == nil && hasRevokedObjects(ctx, inv, c)) {
		err = cmp.Or(checkVerified(ctx, inv.Repo, p, o, l), err)
	}
	if err == nil {
		err = checkUnverified(ctx, inv.Repo, o, l)
	}
	return l, c, err
}

func checkUnverified(ctx context.Context, r *repo.Repo, o Options, l *Located) error {
	all := r.Trust().Unverified()
	// A list that can be read has a second point to offer.
	slices.SortStableFunc(all, func(a, b trust.Unverified) int { return b.Since.Compare(a.Since) })
	i := slices.IndexFunc(all, l.isCoveredBy)
	if i < 0 {
		return nil
	}
	e := &RevokedError{Cause: all[i].String(), With: choiceOf("if that is false", l)}
	if all[i].IsUnread() {
		e.With.Label = "if it revokes none"
	} else {
		strict := repo.Judging(r, r.Trust().WithUnverified())
		e.Without = choiceOf("if that is true", nearestTo(ctx, strict, l, o))
	}
	return e.refusal()
}

func hasRevocation(r *repo.Repo) bool {
	isRevoked := func(p trust.Pinned) bool { return !p.Revoked.IsZero() }
	return r.Trust().Override() == "" && slices.ContainsFunc(r.Trust().Pins(), isRevoked)
}

// hasRevokedObjects spares a second listing after the ordinary revocation, that of a dead master.
func hasRevokedObjects(ctx context.Context, inv *timeline.Inventory, c *repo.Catalog) bool {
	backups, err := inv.Read(ctx, c.Backups()...)
	return err != nil || inv.Omitted > 0 ||
		slices.ContainsFunc(judgeSegments(inv.Repo, c.Segments), isRevoked) ||
		slices.ContainsFunc(backups, func(b timeline.Backup) bool {
			v, _ := trust.VerdictOf(b.Problem)
			return isRevoked(v)
		})
}

func isRevoked(v trust.Verdict) bool { return v.State == trust.Revoked }

// checkVerified compares a point, if it was found, with the one that the revoked objects would give.
func checkVerified(ctx context.Context, r *repo.Repo, p Point, o Options, l *Located) error {
	lenient := repo.Judging(r, r.Trust().WithRevoked())
	with, _, err := LocateListed(ctx, lenient, p, o)
	e := &RevokedError{IsVerified: true, Cause: fmt.Sprintf("a revoked host's data cannot be used: %v", err)}
	isExact := p.Revision != object.RevisionMax && !p.isNewest() && p.Time.IsZero()
	if err != nil && (l == nil || isExact) {
		return nil // nothing older takes its place
	}
	if err == nil {
		signers := append(judgeSegments(lenient, with.Segments), with.Snapshot.Signed)
		i := slices.IndexFunc(signers, isRevoked)
		if i < 0 || l != nil && l.Timeline == with.Timeline && l.Revision >= with.Revision {
			return nil
		}
		e.Cause = fmt.Sprintf("this point has data that %s signed after its key was revoked", signers[i].Host)
		if l == nil {
			l = nearestTo(ctx, repo.Judging(r, r.Trust()), with, o)
		}
	}
	e.Without, e.With = choiceOf("without those data", l), choiceOf("with them", with)
	return cmp.Or(ctx.Err(), e.refusal())
}

// isCoveredBy reports whether a revocation may exclude an object of the point.
func (l *Located) isCoveredBy(u trust.Unverified) bool {
	return slices.ContainsFunc(l.snaps, func(s changelog.Snapshot) bool {
		return s.ID == l.Snapshot.ID && u.Covers(l.Snapshot.Signed.Key, s.Manifest.Modified)
	}) || slices.ContainsFunc(l.Segments, func(s object.Segment) bool {
		return u.Covers(l.repo.JudgeSegment(s).Key, s.Modified)
	})
}

// nearestTo returns the last point up to l that r accepts, or else its newest; nil if it has none.
func nearestTo(ctx context.Context, r *repo.Repo, l *Located, o Options) *Located {
	r, err := timeline.UnattendedRepo(ctx, r) // all searches share one listing
	if err != nil {
		return nil
	}
	near, _, err := LocateListed(ctx, r, Point{Timeline: l.Timeline, Revision: l.Revision}, o)
	if u, ok := errors.AsType[*changelog.UnreachableError](err); ok && u.Below > 0 {
		near, _, err = LocateListed(ctx, r, Point{Timeline: l.Timeline, Revision: u.Below}, o)
	}
	if err != nil {
		near, _, _ = LocateListed(ctx, r, Point{}, o)
	}
	return near
}
