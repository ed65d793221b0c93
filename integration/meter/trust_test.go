package meter

import (
	"testing"
	"testing/synctest"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/repotest"
)

// TestSummaryAndTrust: a summary makes no segment count that the reader's pins would reject.
func TestSummaryAndTrust(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, m, line := t.Context(), new(Meter), object.Timeline{Cluster: 7, Cut: 1}
		recorder, other, reader := repotest.NewHost(t, "m1"), repotest.NewHost(t, "m2"), repotest.NewHost(t, "pc")
		h := m.NewHistory(t, recorder.Policy(), line, 700)
		h.Names(1, 600)
		h.Snapshot(600) // in the segment right after a fold
		open := func(p *trust.Policy) *repo.Repo { return forge.Must(repo.Open(ctx, m.Open(t), "main")).Trusting(p) }
		pinned, revoked := other.Policy(recorder, other), reader.Policy(recorder, other)
		revoked.Ring.Revoke(recorder.Signer.Key(), h.TimeOf(300).Add(time.Second))
		for _, c := range []struct {
			name           string
			writer, reader *trust.Policy
			used           bool
			counting       int
		}{
			{"pinned", pinned, reader.Policy(recorder, other), true, 600},
			{"unknown writer", pinned, reader.Policy(recorder), false, 600},
			{"unsigned", nil, pinned, false, 600},
			{"writer could not check signatures", other.Policy(), pinned, false, 600},
			{"recorder revoked since", pinned, revoked, false, 300},
		} {
			w, r := open(c.writer), open(c.reader)
			if err := repo.RenewSummary(ctx, w, forge.Must(w.FoldedCatalog(ctx))); err != nil {
				t.Fatal(err)
			}
			got := repo.WithoutForgedSegments(r, forge.Must(repo.RecentCatalog(ctx, r, object.RevisionMax)))
			used, n := got.Summarized(line) > 0, repo.CountSegments(got.Segments...)
			if used != c.used || n != c.counting {
				t.Errorf("%s: summary used: %v, %d segments count", c.name, used, n)
			}
		}
	})
}
