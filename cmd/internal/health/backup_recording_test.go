package health

import (
	"errors"
	"strings"
	"testing"
	"time"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/term"
)

// TestUnstored checks, for every way in which storing can have stopped and any set of symptoms, that one
// finding says since when, that its advice treats the cause, and that all symptoms belong to it.
func TestUnstored(t *testing.T) {
	rng, denied := seed(t), errors.New("403")
	for range 500 {
		since := now.Add(-time.Duration(6+rng.IntN(5000)) * time.Minute)
		b := backedUp()
		b.Newest, b.Through, b.Verified = since.Add(-time.Hour), since, since.Add(-time.Hour)
		in := Input{Now: now, View: well(pick(rng, 1, 3, 5)), Backup: b}
		outage := &Outage{Since: since, Error: denied.Error(), Next: hint.Plain("correct the key")}
		recorder := &Recorder{Started: since.Add(-day), Through: since, Limit: 200 * time.Second}
		remedy := outage.Next
		switch rng.IntN(5) {
		case 0: // all keys are revoked
			*b = Backup{Configured: true, Err: denied, Outage: outage, Recorder: pick(rng, nil, recorder)}
		case 1: // as the daemon judges it, by what it has read before
			b.Err, b.Read, b.Outage, b.Recorder = denied, since, outage, recorder
		case 2: // the daemon was restarted with keys that do not work, and the command has others
			b.Outage = &Outage{Since: now, AtLeast: true, Error: outage.Error, Next: outage.Next}
		case 3: // the store only refuses writes
			b.Recorder, remedy = recorder, hint.Plain("journalctl -u stewardd")
		case 4:
			b.WithoutDaemon, b.Spooled, remedy = "m1", pick(rng, "", "revision 900"), hint.Plain("systemctl start stewardd")
		}
		for range rng.IntN(6) {
			in.Jobs = append(in.Jobs, FailingJob{
				Host: pick(rng, "m1", "m2"), Job: pick(rng, "snapshot", "prune", "verify-stored"), Since: since,
				Reason: pick(rng, "store-access-denied", "store-bad-credentials"),
			})
		}
		isSlow := rng.IntN(2) == 0
		found := Judge(in)
		if isSlow {
			found = append([]Finding{{Severity: Critical, Kind: "slow-fsync"}}, found...)
		}
		lead, ok := Unstored(found)
		if !ok || !strings.HasPrefix(lead.Text, "nothing has been stored since "+term.Time(since)) ||
			!strings.Contains(lead.Next.String(), remedy.String()) {
			t.Fatalf("want %s and %q first, got %+v of %s", term.Time(since), remedy, lead, list(found))
		}
		for _, f := range found {
			if f.Severity > Info && f.Kind.OfBackups() && f.Cause != lead.Cause {
				t.Fatalf("%s stands alone in %s", f.Kind, list(found))
			}
		}
	}
}

// TestStoredElsewhere checks that nothing is claimed without evidence, and that a lost quorum comes first.
func TestStoredElsewhere(t *testing.T) {
	outage := &Outage{Since: now.Add(-time.Hour), Error: "403"}
	others := backedUp()
	others.Outage = outage
	for name, in := range map[string]Input{
		"only the command lacks keys": {View: well(3), Backup: &Backup{Configured: true, Err: errors.New("403")}},
		"another master records":      {View: well(3), Backup: others},
		"no quorum": {
			View:   leaderless(lost(well(3), 2, 3)),
			Backup: &Backup{Configured: true, Err: errors.New("403"), Outage: outage},
		},
	} {
		in.Now = now
		found := Judge(in)
		if f, ok := Unstored(found); ok || !has(found, finding{Warning, storeFails, "", "403", ""}) {
			t.Errorf("%s: %q leads in %s", name, f.Text, list(found))
		}
	}
}

// TestUnstoredWithoutEtcd checks that what an outage of etcd explains belongs to it, and nothing else does.
func TestUnstoredWithoutEtcd(t *testing.T) {
	rng := seed(t)
	for range 200 {
		since := now.Add(-time.Duration(6+rng.IntN(5000)) * time.Minute)
		b := backedUp()
		b.Newest, b.Through, b.Verified = since.Add(-time.Hour), since, since.Add(-time.Hour)
		b.Recorder = pick(rng, nil, &Recorder{Started: since.Add(-day), Through: since, Limit: time.Minute})
		b.WithoutDaemon = pick(rng, "", "m1")
		in := Input{
			Now: now, Backup: b, View: pick(rng, lost(well(3), 1, 2, 3), leaderless(lost(well(3), 2, 3))),
			Obstacle: pick(rng, nil, &host.Cause{Text: "the disk is full"}),
			Jobs: []FailingJob{
				{Host: "m1", Job: "snapshot", Since: since, Reason: pick(rng, "etcd", "store-access-denied")},
			},
		}
		found := Judge(in)
		lead := found[0]
		if lead.Cause == "" || !has(found, finding{Warning, recordLag, "", "", ""}) {
			t.Fatalf("%s explains no record-lag in %s", lead.Kind, list(found))
		}
		for _, f := range found[1:] {
			want := f.Kind == recordLag || f.Kind == BackupStale ||
				f.Kind == "job-failing" && in.Jobs[0].Reason == "etcd"
			if (want || f.Kind.OfBackups() || f.Kind == "job-failing") && want != (f.Cause == lead.Cause) {
				t.Fatalf("%s has the cause %q in %s", f.Kind, f.Cause, list(found))
			}
		}
	}
}
