package checkup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/changelog"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/trust"
	"etcd-steward/backup/verify"
	"etcd-steward/cmd/internal/health"
)

// readSnapshots finds the newest backup that counts, and the damaged ones. It lists further back until it has
// one: garbage and forged backups must not hide good ones.
func (r reader) readSnapshots(ctx context.Context) (err error) {
	found := false
	for _, last := range []int{1, searched, 0} {
		if l := r.Listing; l == nil || l.Older > 0 && (last == 0 || last > len(l.Backups)) {
			if l == nil {
				last = searched
			}
			o := backup.ListOptions{Repo: r.repo, Last: last, Catalog: r.catalog, Approximate: true}
			if r.Listing, err = backup.List(ctx, o); err != nil {
				return err
			}
		}
		if found, err = r.chooseNewest(ctx); err != nil {
			return err
		}
		if found || r.Listing.Older == 0 {
			break
		}
	}
	b := &r.Backup
	if b.OnlyAhead = !found && !b.Ahead.IsZero(); r.Newest != nil {
		b.First = r.catalog.Backups()[0].Time()
		b.NewestID, b.NewestRevision = string(r.Newest.ID), int64(r.Newest.Database.Revision)
		for _, m := range r.Newest.Source.Members {
			b.Members = append(b.Members, m.Name)
		}
	}
	for _, row := range r.Listing.Backups {
		if b.Unreadable == "" && row.Unreadable && string(row.ID) > b.NewestID && r.mayBeOurs(row) {
			b.Unreadable, b.Newer = row.Problem, cmp.Or(b.Newer, row.Newer())
		}
		b.NewerForPrunes = cmp.Or(b.NewerForPrunes, row.Newer())
		if r.isDamaged(row) {
			b.Damaged = append(b.Damaged, health.DamagedBackup{ID: string(row.ID), Problem: row.Problem})
		}
	}
	return nil
}

// chooseNewest reports whether a listed backup shows how fresh the store is. One with a date in the future
// does not. A backup that does not show it is chosen only if there is no other.
func (r reader) chooseNewest(ctx context.Context) (bool, error) {
	b := &r.Backup
	for _, row := range r.Listing.Backups {
		if !row.Good() || !r.repo.Trust().Decides(row.Signed) {
			continue
		}
		i := slices.IndexFunc(r.catalog.Entries, func(e repo.Entry) bool { return e.ID == row.ID })
		m, err := repo.ReadManifest(ctx, r.repo, r.catalog.Entries[i])
		if err != nil {
			return false, err
		}
		ahead := r.isAhead(row.ID.Time())
		if ahead && b.Ahead.IsZero() {
			b.Ahead, b.AheadHost = row.ID.Time(), m.Source.Host
		}
		if !ahead && timeline.ShowsFreshness(r.History, m) {
			if r.Newest != nil && row.Time.After(b.Newest) {
				b.Ahead = time.Time{} // the store has received this one since
			}
			r.Newest, b.Newest = m, r.History.DataTime(row.ID, row.Time)
			return true, nil
		}
		if r.Newest == nil && !r.isAhead(row.Time) {
			r.Newest, b.Newest = m, r.History.DataTime(row.ID, row.Time)
		}
	}
	return false, nil
}

func (r reader) isAhead(t time.Time) bool { return t.After(r.Backup.Read.Add(object.SkewMax)) }

func (r reader) isDamaged(row verify.Backup) bool {
	return !row.Good() && !row.Unreadable && r.mayBeOurs(row)
}

// mayBeOurs reports whether a backup may be a master's. A damaged manifest has no signer. Garbage with a
// future date is left out, since no later backup could supersede it.
func (r reader) mayBeOurs(row verify.Backup) bool {
	if row.Compact == changelog.UnknownCompact && row.Signed.State == "" {
		return !r.isAhead(row.ID.Time())
	}
	return r.repo.Trust().Decides(row.Signed)
}

// isUnusable reports whether an error is about one object, which must not hide the state of all others.
func isUnusable(err error) bool { return object.Unusable(err) || errors.Is(err, store.Unreadable) }

// readLost adds the newest backup that has lost its data. A listing can miss an upload that ends meanwhile,
// so the store is asked again.
func (r reader) readLost(ctx context.Context) error {
	lost := r.catalog.MissingData()
	for _, e := range slices.Backward(lost[max(0, len(lost)-searched):]) {
		m, err := repo.ReadManifest(ctx, r.repo, e)
		if isUnusable(err) || err == nil && (!r.repo.Trust().Decides(m.Signed) || r.isAhead(e.ID.Time())) {
			continue
		}
		if err != nil {
			return err
		}
		if _, err = r.repo.Inspect(ctx, e); err == nil {
			continue
		}
		if !errors.Is(err, repo.ErrNoData) && !isUnusable(err) {
			return err
		}
		b := &r.Backup
		b.Damaged = append(b.Damaged, health.DamagedBackup{ID: string(e.ID), Problem: "its data is missing"})
		slices.SortFunc(b.Damaged, func(x, y health.DamagedBackup) int { return cmp.Compare(y.ID, x.ID) })
		break
	}
	return nil
}

// readVerification reads the verification of the newest backup that has one. A later failure of an older
// backup takes its place. A later success does not: it says nothing about newer backups.
func (r reader) readVerification(ctx context.Context) error {
	b := &r.Backup
	marked := slices.DeleteFunc(r.catalog.Backups(), func(e repo.Entry) bool {
		return r.catalog.Verified[e.ID].Key == ""
	})
	slices.SortStableFunc(marked, func(x, y repo.Entry) int { return x.Time().Compare(y.Time()) })
	var since time.Time
	read := 0
	for _, e := range slices.Backward(marked) {
		stored := r.catalog.Verified[e.ID].Modified
		if r.Verified != nil && !stored.After(since) {
			continue
		}
		if read++; read > searched {
			break
		}
		v, err := r.verificationOf(ctx, e)
		if err != nil {
			return err
		}
		if v == nil || r.Verified != nil && v.OK {
			continue
		}
		if v.At.After(stored.Add(object.SkewMax)) {
			v.At = stored
		}
		b.NewerIntact = r.Verified != nil
		r.Verified, since = v, stored
		b.Verified, b.VerifiedOK, b.VerifyProblem = v.At, v.OK, v.Problem
		if b.VerifiedID, b.VerifiedRevision = string(e.ID), int64(e.Revision); !v.OK {
			break
		}
	}
	b.Untrusted = slices.ContainsFunc(r.repo.Documents().Ignored(),
		func(o object.Ignored) bool { return strings.HasPrefix(o.Key, coord.VerifiedPrefix) })
	return nil
}

// verificationOf returns nil if a backup has no verification that counts.
func (r reader) verificationOf(ctx context.Context, e repo.Entry) (*coord.Verification, error) {
	v, ok, err := r.repo.Marks().Verification(ctx, e.ID)
	if isUnusable(err) {
		return nil, nil
	}
	if err != nil || !ok {
		return nil, err
	}
	if !v.OK {
		if row, err := verify.Inspect(ctx, r.repo, r.catalog, e); err != nil || !r.isDamaged(row) {
			return nil, err
		}
	}
	return &v, nil
}

// findRefusal returns the worst reason why a restore without further flags would not use a listed object.
func (r reader) findRefusal() *health.Refusal {
	var all []health.Refusal
	add := func(cause health.RefusalCause, what string, v trust.Verdict) {
		all = append(all, health.Refusal{Cause: cause, Evidence: fmt.Sprintf("%s (%s)", what, v)})
	}
	for _, row := range r.Listing.Backups {
		older, what := row.Time.Before(r.Backup.Newest), "backup "+string(row.ID)
		switch state := row.Signed.State; {
		case state == trust.Unsigned && older:
			add(health.OlderUnsigned, what, row.Signed)
		case state == trust.Unsigned:
			add(health.Unsigned, what, row.Signed)
		case state != trust.Unknown || older:
		case r.repo.Trust().Decided():
			add(health.KeyExcluded, what, row.Signed)
		default:
			add(health.KeyUnknown, what, row.Signed)
		}
	}
	// With pins, a restore ends before unsigned segments, which shows as a lag or a gap.
	if m := r.Newest; m != nil && !r.repo.Trust().Decided() {
		for _, s := range r.catalog.SegmentsOf(m.Timeline) {
			if s.Last > m.Database.Revision && r.repo.JudgeSegment(s).State == trust.Unsigned {
				add(health.Unsigned, fmt.Sprintf("changes from revision %d", s.First), r.repo.JudgeSegment(s))
				break
			}
		}
	}
	if len(all) == 0 {
		return nil
	}
	return new(slices.MinFunc(all, func(x, y health.Refusal) int { return cmp.Compare(x.Cause, y.Cause) }))
}
