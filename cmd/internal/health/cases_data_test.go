package health

import (
	"errors"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/probe"
)

// dataCases are of learners and histories.
var dataCases = []judgeCase{
	{
		"most members unseen", func(in *Input) { lost(in.View, 2, 3) },
		[]finding{{Info, "members-unseen", "", "has a quorum", "on each of their machines"}},
	},
	{
		"most members reject the client", func(in *Input) {
			shown := in.View.Answers[1].Certificates
			a := &lost(in.View, 2, 3).Answers[1]
			a.Certificates, a.Err = shown, errors.New("TLS: bad certificate")
		},
		[]finding{{Warning, "unreachable", "m2", "bad certificate", "steward config show"}},
	},
	{
		"no compaction", func(in *Input) {
			each(in.View, func(a *probe.Answer) {
				a.Revision, a.After.Revision, a.Hash.Compact = 20000, 20000, -1
			})
		},
		[]finding{{Info, "never-compacts", "", "never compacted", "--auto-compaction-retention"}},
	},
	{
		"users on 3.4", func(in *Input) { each(in.View, func(a *probe.Answer) { a.Version = "3.4.37" }) },
		[]finding{
			{Info, "users-unrecorded", "", "passwords", "steward backup create"},
			{Warning, "version-old", "", "no longer maintained", "upgrade"},
		},
	},
	{
		"v2 with a password", func(in *Input) { in.View.Answers[0].V2Err = probe.ErrV2Refused },
		[]finding{{Warning, "v2-keys", "", "behind a password", "v3"}},
	},
	{
		"a learner", func(in *Input) { learner(in.View) },
		[]finding{
			{Info, "learner", "m3", "0 raft entries", "member promote m3"},
			{Warning, "fault-tolerance", "", "two voters", ""},
		},
	},
	{"an old learner", func(in *Input) {
		learner(in.View)
		in.History = seen(at(20*time.Minute, learner(well(3)), same), at(time.Minute, learner(well(3)), same))
	}, []finding{
		{Warning, "learner", "m3", "20 minutes", "member promote m3"},
		{Warning, "fault-tolerance", "", "", ""},
	}},
	{"a learner that stands still", func(in *Input) {
		stuck := func(v *probe.View) {
			for i := range v.Answers {
				v.Answers[i].Applied, v.Answers[i].Index, v.Answers[i].After.Index = 5000, 5000, 5000
			}
			v.Answers[2].Applied, v.Answers[2].Index = 10, 10
		}
		stuck(learner(in.View))
		in.History = seen(at(6*time.Minute, learner(well(3)), stuck),
			at(time.Minute, learner(well(3)), stuck))
	}, []finding{
		{Warning, "learner", "m3", "no progress for 6 minutes", "member remove m3"},
		{Warning, "fault-tolerance", "", "", ""},
	}},
	{
		"different data", func(in *Input) { in.View.Answers[2].Hash.Sum = 8 },
		[]finding{{Critical, Divergence, "", "m1, m2 00000007, m3 00000008", "member replace"}},
	},
	{"different revisions after the same entries", func(in *Input) {
		in.View.Answers[2].Revision,
			in.View.Answers[2].After.Revision = 942, 942
	}, []finding{
		{Critical, Divergence, "", "m3 at revision 942 after entry 1000, m1 at 900", "member replace"},
	}},
	{"one revision apart, and still", func(in *Input) {
		in.View.Answers[2].Revision,
			in.View.Answers[2].After.Revision = 901, 901
	}, []finding{{Critical, Divergence, "", "901", ""}}},
	{"it has what the leader has not", func(in *Input) {
		in.View.Answers[2].Applied, in.View.Answers[2].Index, in.View.Answers[2].Revision = 1060, 1060, 942
	}, []finding{{
		Critical, Divergence, "m3", "applied entry 1060; the leader, m1, has 1000",
		"member replace m3",
	}}},
	{"busy members that agree", func(in *Input) {
		for i := range in.View.Answers {
			a := &in.View.Answers[i]
			a.Revision, a.Applied, a.Index = 900+int64(i)*5, 1000+uint64(i)*5, 1000+uint64(i)*5
			a.After = probe.Again{Revision: 915 + int64(i), Applied: 1015 + uint64(i), Index: 1015 +
				uint64(i), Term: 5, Leader: 1}
		}
	}, nil},
	{"hashes at two compactions", func(in *Input) {
		in.View.Answers[2].Hash = &probe.Hash{
			Revision: 900,
			Compact:  850, Sum: 9,
		}
	}, []finding{{Info, HashUnknown, "", "compacted at different", "--timeout"}}},
	{"no hash in time", func(in *Input) {
		in.View.Answers[2].Hash, in.View.Answers[2].HashErr = nil, errors.New("not in the time")
	}, []finding{{Info, HashUnknown, "", "m3: not in the time", "--timeout"}}},
	{"no hash for this user", func(in *Input) {
		a := &in.View.Answers[2]
		a.Hash, a.HashErr, a.AuthRefused = nil, errors.New("etcdserver: user name not found"), true
		a.AuthErr = fail.Hint(errors.New("the common name is not a user"), "pass --user")
	}, []finding{
		{Warning, "auth-refused", "m3", "is not a user", "pass --user"},
		{Info, HashUnknown, "", "m3: the common name is not a user", "pass --user"},
	}},
	{"the revision went back", func(in *Input) {
		in.History = seen(at(time.Minute, well(3), func(v *probe.View) { v.Answers[1].Revision = 950 }))
	}, []finding{{Critical, WentBack, "m2", "revision 900 now, 950 at", "restored on purpose"}}},
	{"the revision went back a while ago", func(in *Input) {
		in.History = seen(at(time.Hour-time.Second, well(3),
			func(v *probe.View) { v.Answers[1].Revision = 950 }), at(time.Minute, well(3), same))
	}, []finding{{Critical, WentBack, "m2", "", "lost its data: steward restore plan"}}},
	{"it went back yesterday", func(in *Input) {
		in.History = seen(at(day, well(3), func(v *probe.View) { v.Answers[1].Revision = 950 }),
			at(day-time.Minute, well(3), same))
	}, nil},
	{"another cluster", func(in *Input) {
		in.History = seen(at(time.Minute, well(3), func(v *probe.View) {
			for i := range v.Answers {
				v.Answers[i].ClusterID = 0xe
			}
		}))
	}, []finding{{
		Critical, ClusterChanged, "", "000000000000000c now, 000000000000000e before",
		"on purpose: steward backup create --adopt",
	}}},
	{"a leader that flaps", func(in *Input) {
		lead := func(id uint64) func(v *probe.View) {
			return func(v *probe.View) {
				for i := range v.Answers {
					v.Answers[i].Leader = id
				}
			}
		}
		in.History = seen(at(30*time.Minute, well(3), lead(2)), at(10*time.Minute, well(3), lead(3)),
			at(5*time.Minute, well(3), lead(1)), at(time.Minute, well(3), lead(2)))
	}, []finding{{Warning, "leader-flapping", "", "3 times in 10 minutes", "disk"}}},
	{"a leader that flaps between the views", func(in *Input) {
		in.History = seen(at(10*time.Minute, well(3), same))
		in.View.Answers[1].Metrics.LeaderChanges = 7
	}, []finding{{Warning, "leader-flapping", "", "6 times", ""}}},
}
