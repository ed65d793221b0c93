package survivor

import (
	"bytes"
	"context"
	"fmt"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/fail"
)

// comparedRecords is more than one, since a few keys take most writes of a cluster.
const comparedRecords = 64

// checkSameOutcomes compares a replayed database with the last records of the damaged one that it replaces.
// If etcd has run on wrong data, conditions held there that fail on the whole data, or the other way round.
func (r *Result) checkSameOutcomes(ctx context.Context, replayed, force string) error {
	best := r.Best()
	if best.replaced == "" {
		return nil
	}
	var at revision.Revision
	err := dbfile.Read(best.replaced, func(served *dbfile.File) error {
		return dbfile.Read(replayed, func(f *dbfile.File) (err error) {
			at, err = lastDifference(ctx, served, f)
			return err
		})
	})
	if err != nil || at == 0 {
		return err
	}
	r.Complete, r.Missing = false, fmt.Sprintf("etcd has accepted writes on the damaged data, and some have "+
		"another outcome on the whole data (revision %d differs). Writes since the damage may be missing", at)
	if force != "" {
		return nil
	}
	return fail.New(fail.Wanting, fmt.Errorf("%s: %s", best.Path, r.Missing),
		`all earlier data can be saved; to accept that, repeat the command with --force "REASON"`)
}

// lastDifference returns a revision in which the two have changed different keys; 0 if there is none. Values
// are not compared, since those of the damaged file may be torn.
func lastDifference(ctx context.Context, served, replayed *dbfile.File) (at revision.Revision, err error) {
	last, _, err := served.Revisions()
	if err != nil {
		return 0, err
	}
	_, compacted, err := replayed.Revisions()
	if err != nil {
		return 0, err
	}
	compared := 0
	err = served.Records(ctx, compacted+1, last, true, func(s revision.Record) (bool, error) {
		key, _ := s.Key() // a torn record has none
		same := len(key) == 0
		err := replayed.Records(ctx, s.Revision, s.Revision, true, func(r revision.Record) (bool, error) {
			other, err := r.Key()
			same = same || bytes.Equal(key, other)
			return !same, err
		})
		if !same {
			at = s.Revision
		}
		compared++
		return same && compared < comparedRecords, err
	})
	return at, err
}
