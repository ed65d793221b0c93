package health

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"time"

	"etcd-steward/internal/probe"
)

var now = time.Date(2026, 7, 1, 12, 0, 0, 0, time.UTC)

const day = 24 * time.Hour

// well is a cluster of n members of which nothing is wrong; the first leads.
func well(n int) *probe.View {
	v := &probe.View{At: now, Hashed: true}
	var members []probe.Member
	for i := range n {
		members = append(members, probe.Member{
			ID: uint64(i + 1), Name: fmt.Sprintf("m%d", i+1),
			PeerURLs:   []string{fmt.Sprintf("https://10.0.0.%d:2380", i+1)},
			ClientURLs: []string{fmt.Sprintf("https://10.0.0.%d:2379", i+1)},
		})
	}
	for i := range n {
		v.Answers = append(v.Answers, probe.Answer{
			Endpoint: members[i].ClientURLs[0], Given: i == 0, Named: uint64(i + 1), RTT: time.Millisecond,
			ClusterID: 0xc, MemberID: uint64(i + 1), Version: "3.6.16",
			Leader: 1, Term: 5, Index: 1000, Applied: 1000, Revision: 900,
			After:  probe.Again{Revision: 900, Index: 1000, Applied: 1000, Term: 5, Leader: 1},
			DBSize: 50 << 20, DBInUse: 40 << 20, Quota: 2 << 30,
			Quorum: true, Members: members, Hash: &probe.Hash{Revision: 900, Compact: 800, Sum: 7},
			ClockKnown: true, Clock: 100 * time.Millisecond,
			Certificates: []*x509.Certificate{certificate(fmt.Sprint("server", i), now.Add(300*day))},
			Metrics: &probe.Metrics{
				Fsync: withDisk(10000, 0), Commit: withDisk(10000, 0), LeaderChanges: 1,
				Quota: 2 << 30, Started: now.Add(-day),
			},
		})
	}
	return v
}

// withDisk is a histogram of n quick writes and some of which each took between 1 and 2 s.
func withDisk(n, slow uint64) probe.Histogram {
	return probe.Histogram{Count: n + slow, Buckets: []probe.Bucket{
		{Le: 0.001, Count: n},
		{Le: 1, Count: n},
		{Le: 2, Count: n + slow},
	}}
}

func certificate(name string, until time.Time) *x509.Certificate {
	return &x509.Certificate{
		Raw: []byte(name), Subject: pkix.Name{CommonName: name},
		NotBefore: now.Add(-30 * day), NotAfter: until,
	}
}

// backedUp is a store of which nothing is wrong.
func backedUp() *Backup {
	return &Backup{
		Configured: true, Store: "s3://b/p", Newest: now.Add(-time.Hour), NewestID: "01ID",
		NewestRevision: 850, MaxAge: 12 * time.Hour, Recording: true, Through: now.Add(-5 * time.Second),
		ThroughRevision: 899, Verified: now.Add(-5 * time.Hour), VerifiedOK: true, VerifiedID: "01ID",
		VerifiedRevision: 850,
	}
}

// lost makes members of a view silent.
func lost(v *probe.View, ids ...int) *probe.View {
	for _, id := range ids {
		a := &v.Answers[id-1]
		*a = probe.Answer{Endpoint: a.Endpoint, Named: a.Named, Err: errors.New("connection refused")}
	}
	return v
}

// without a quorum the others know no leader.
func leaderless(v *probe.View) *probe.View {
	for i := range v.Answers {
		v.Answers[i].Leader, v.Answers[i].Quorum = 0, false
	}
	return v
}

// listed changes what all believe of the members.
func listed(v *probe.View, change func([]probe.Member) []probe.Member) *probe.View {
	members := change(append([]probe.Member{}, v.Answers[0].Members...))
	for i := range v.Answers {
		v.Answers[i].Members = members
	}
	return v
}

// seen is a history of earlier views.
func seen(views ...*probe.View) *History {
	h := NewHistory()
	for _, v := range views {
		h.Add(v)
	}
	return h
}

// at dates a view, and changes it.
func at(ago time.Duration, v *probe.View, change func(v *probe.View)) *probe.View {
	v.At = now.Add(-ago)
	change(v)
	return v
}

func learner(v *probe.View) *probe.View {
	v.Answers[2].Learner, v.Answers[2].Members, v.Answers[2].Quorum, v.Answers[2].Hash,
		v.Answers[2].HashErr = true, nil, false, nil, errors.New("a learner does not tell its hash")
	return listed(v, func(m []probe.Member) []probe.Member { m[2].Learner = true; return m })
}

func same(*probe.View) {}
