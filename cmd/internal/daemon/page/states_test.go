package page

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/version"
)

var now = time.Date(2026, 3, 14, 3, 7, 30, 0, time.UTC)

func before(d time.Duration) time.Time { return now.Add(-d) }

func revisionAt(age time.Duration) int64 { return 48_211_907 - int64(age.Seconds()*3) }

func snapshotAt(age time.Duration) Snapshot {
	return Snapshot{
		ID: fmt.Sprintf("01KKN4Z7Q8R2V6XH%010d", int(age.Minutes())), Revision: revisionAt(age),
		At: before(age),
	}
}

func rangeOf(from, until time.Duration, reason string) Range {
	return Range{revisionAt(from), revisionAt(until), before(from), before(until), reason, ""}
}

func modelOf(clusters ...Cluster) Model {
	return Model{Now: now, Host: "m1", Version: version.Get().Version, Clusters: clusters}
}

// healthy returns a cluster with four months of backups under a typical retention.
func healthy() Cluster {
	b := &Backups{
		Store: "s3://backups/etcd", Read: before(40 * time.Second), Bytes: 9 << 30,
		Windows: []Range{rangeOf(73*time.Hour, 8*time.Second, "")},
		Drills: []Check{
			{At: before(2 * day), Kind: "drill", Host: "vault", OK: true, Seconds: 55, RestoreSeconds: 41.2},
		},
		Verifications: []Check{
			{At: before(3 * time.Hour), Kind: "verification", Host: "m2", OK: true, Seconds: 6.1},
			{At: before(27 * time.Hour), Kind: "verification", Host: "m3", OK: true, Seconds: 5.8},
			{At: before(day), Kind: "deep verification", Host: "m1", OK: true, Seconds: 9, RestoreSeconds: 9},
		},
	}
	for i := range 13 {
		s := snapshotAt(time.Duration(1+6*i) * time.Hour)
		s.Size = int64(812-9*i-i%3*6) << 20
		b.Snapshots = append(b.Snapshots, s)
	}
	for _, days := range []time.Duration{4, 5, 6, 7, 14, 21, 28, 60, 90, 120} {
		b.Snapshots = append(b.Snapshots, snapshotAt(days*day))
	}
	b.Kept = []Kept{{snapshotAt(60 * day).ID, "before 1.35", now.Add(30 * day)}}
	b.Newest = &Point{revisionAt(0), before(8 * time.Second), b.Snapshots[0], false}
	s := &Survey{At: before(4 * time.Second), Summary: "3 voters, 3 up, quorum 2"}
	for i, role := range []string{"leader", "follower", "follower"} {
		s.Members = append(s.Members, Member{
			Name: fmt.Sprint("m", i+1), Role: role, Version: "3.6.16", Up: true, Size: int64(814-i) << 20,
			InUse: 640 << 20, Quota: 2 << 30,
		})
	}
	runs := []Run{
		{"verify-bytes", before(3 * time.Hour), 6.3, RunSucceeded, "", "m1", ""},
		{"prune", before(3*time.Hour + time.Minute), 1.4, RunSucceeded, "", "m1", ""},
		{"verify-deep", before(day), 9.2, RunSucceeded, "", "m1", ""},
	}
	for i, taken := range b.Snapshots[:MaxRuns] {
		runs = append(runs, Run{"snapshot", taken.At, 0, RunSucceeded, "", fmt.Sprint("m", i%3+1), ""})
		if i%3 == 0 {
			runs[len(runs)-1].Seconds = 8.4
		}
	}
	for i := range 40 {
		age := time.Duration(121+i) * day
		b.Files = append(b.Files, File{
			Name: before(age).Format("etcd-2006-01-02.db"), Revision: revisionAt(age), Date: before(age),
		})
	}
	next := Schedule{Takes: true, Next: now.Add(5 * time.Hour)}
	return Cluster{Name: "production", Backups: b, Survey: s, Runs: runs, Schedule: next, Certificates: []Certificate{
		{Name: "etcd-ca", Where: "/etc/kubernetes/pki/etcd/ca.crt", Expires: now.Add(3200 * day)},
		{Name: "m1", Where: "/etc/kubernetes/pki/etcd/server.crt", Expires: now.Add(212 * day)},
		{Name: "m1", Where: "/etc/kubernetes/pki/etcd/peer.crt", Expires: now.Add(212 * day)},
	}}
}

func degraded() Cluster {
	c := healthy()
	c.Survey.Summary, c.Survey.Members[2] = "3 voters, 2 up, quorum 2", Member{Name: "m3"}
	c.Certificates[2].Expires, c.Certificates[2].Level = now.Add(11*day), Warning
	c.Findings = []Finding{
		{
			Level: Info, Member: "m2", Text: "21% of its database is free space",
			Next: hint.F("{steward defrag}"),
		},
		{
			Level: Warning, Member: "m3", Text: "does not respond", Since: before(14 * time.Minute),
			Evidence: "https://10.0.0.13:2379: connection refused", Runbook: "EtcdMemberDown",
			Next: hint.F("on m3: {steward doctor}; if it is permanently lost: {steward member replace m3}"),
		},
	}
	b := c.Backups
	b.Windows = []Range{rangeOf(73*time.Hour, 9*time.Hour, ""), rangeOf(7*time.Hour, 8*time.Second, "")}
	b.Gaps = []Range{rangeOf(9*time.Hour, 7*time.Hour, "compacted before it was recorded")}
	b.Snapshots[4].Damaged = true
	c.Runs[1].Outcome, c.Runs[1].Problem = RunSkipped, "not allowed: access denied"
	c.Runs = append(c.Runs, Run{
		"snapshot", before(62 * time.Minute), 3.1, RunFailed, "snapshot stream interrupted after 310 MiB of 812 MiB",
		"m1", "",
	})
	b.Verifications[1].OK, b.Verifications[1].Problem = false, "block 17 has another checksum"
	return c
}

func noQuorum() Cluster {
	c := healthy()
	c.Survey.Summary, c.Survey.NoQuorum = "3 voters, 1 up, quorum 2", true
	c.Survey.Members[0].Role = "follower"
	c.Survey.Members[1], c.Survey.Members[2] = Member{Name: "m2"}, Member{Name: "m3"}
	c.Backups.Newest.At, c.Backups.Windows[0].Until = before(22*time.Minute), before(22*time.Minute)
	c.Findings = []Finding{{
		Level: Critical, Text: "quorum lost: the cluster cannot commit", Evidence: "1 of 3 voters responds",
		Since: before(21 * time.Minute),
		Next:  hint.F("start etcd on m2 or m3; if they are permanently lost: {steward restore survivor}"),
	}}
	return c
}

func nothingBackedUp() Cluster {
	c := healthy()
	c.Backups, c.Certificates = &Backups{Store: "s3://backups/etcd", Read: before(time.Second)}, nil
	c.Runs = nil
	return c
}

func planRunning() Cluster {
	c := healthy()
	c.Plan = &Plan{
		ID: "member-replace-3fa9c1d2", Title: "replace m3 with m4", Phase: "open", Left: 95 * time.Second,
		Changed: before(3 * time.Second), Read: before(time.Second), Steps: []Step{
			{Party: "operator", Text: "take a backup", State: Done},
			{Party: "operator", Text: "remove m3", State: Done},
			{Party: "operator", Text: "add m4 as a learner", State: Done},
			{Party: "m4", Text: "start etcd", State: Running},
			{Party: "operator", Text: "promote m4", State: Waiting},
			{Party: "m3", Text: "rename the data directory", State: Failed, Error: "permission denied"},
		},
	}
	return c
}

const attack = `"'></title></svg><img src=//evil.example/x onerror=alert(1)><script>alert(2)</script>`

// hostile returns a model with an attack in every text, and absurd numbers and dates.
func hostile() Model {
	evil := attack + "\u202e\x1b[2J\xff" + strings.Repeat("W", 80)
	c := degraded()
	c.Name = evil
	c.Plan = &Plan{ID: evil, Title: evil, Phase: evil, Steps: []Step{{evil, evil, evil, Failed}}}
	c.Survey.Summary = evil
	c.Runs[0] = Run{evil, time.Time{}, math.Inf(1), RunFailed, evil + strings.Repeat("W", 1<<20), evil, evil}
	c.Survey.Members[0] = Member{evil, "leader", evil, true, math.MaxInt64, -1, 1, 1 << 40}
	c.Findings = []Finding{{
		Level: Critical, Member: evil, Text: evil, Evidence: evil + strings.Repeat("W", 1<<20),
		Runbook: evil, Next: hint.F("%s; {steward x} >%s; {steward %s}", evil, "\nreboot", attack),
	}}
	c.Certificates[0] = Certificate{evil, evil, time.Time{}, Critical}
	b := c.Backups
	b.Store, b.Gaps[0].Reason, b.Snapshots[0].ID = evil, evil, evil
	b.Kept = slices.Repeat([]Kept{{evil, evil + strings.Repeat("W", 1<<20), now.AddDate(7000, 0, 0)}}, 1000)
	hostile := File{Name: evil + strings.Repeat("W", 1<<20), Revision: -1, Date: now.AddDate(7000, 0, 0)}
	b.Files = slices.Repeat([]File{hostile, {}}, 1000)
	b.Snapshots[1].At = now.AddDate(7000, 0, 0)
	b.Snapshots[2].At, b.Newest.Revision = time.Time{}, math.MaxInt64
	b.Drills[0] = Check{Kind: "drill", Host: evil, Problem: evil, Seconds: math.Inf(1)}
	m := modelOf(c)
	m.Host, m.Version, m.Problem = evil, evil, evil
	m.Fleet = &Fleet{Problem: evil, Rows: []FleetRow{{Name: evil, Finding: evil, State: "unknown"}}}
	return m
}

func several() Model {
	events := healthy()
	events.Name, events.Backups.Drills, events.Backups.Verifications = "events", nil, nil
	m := modelOf(events, nothingBackedUp(), Cluster{Name: "staging"})
	m.Fleet = &Fleet{Read: before(time.Minute), Rows: []FleetRow{
		{
			Name: "eu/prod", State: "critical", Level: Critical, Finding: "the last drill failed",
			Backup: before(3 * time.Hour), DrillFailed: true, Bytes: 8 << 30,
		},
		{
			Name: "us/prod", State: "ok", Backup: before(time.Hour), Recorded: before(70 * time.Second),
			Window: 3 * day, Drill: before(20 * day), Bytes: 7 << 30,
		},
	}}
	return m
}
