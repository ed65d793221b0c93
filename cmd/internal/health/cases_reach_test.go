package health

import (
	"errors"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
)

// reachCases are of members, quorum and leaders.
var reachCases = []judgeCase{
	{
		"nothing answers", func(in *Input) { in.View = lost(well(3), 1, 2, 3) },
		[]finding{{Critical, NoAnswer, "", "connection refused", "doctor"}},
	},
	{"one of three is silent", func(in *Input) { in.View = lost(well(3), 3) }, []finding{
		{Warning, "unreachable", "m3", "connection refused", "member replace m3"},
		{
			Warning, "fault-tolerance", "", "failure of another voter",
			"start etcd on m3; if it is permanently lost: steward member replace m3",
		},
	}},
	{"a silent member whose host has left the main cluster", func(in *Input) {
		lost(in.View, 3).Primary = well(2).Answers[0].Members
	}, []finding{
		{Warning, "unreachable", "m3", "", "no longer in the main cluster; if it has left for good: steward member remove m3"},
		{Warning, "fault-tolerance", "", "", "steward member remove m3"},
	}},
	{"a silent member whose host is in the main cluster", func(in *Input) {
		lost(in.View, 3).Primary = well(3).Answers[0].Members
	}, []finding{
		{Warning, "unreachable", "m3", "", "member replace m3"}, {Warning, "fault-tolerance", "", "", "start etcd"},
	}},
	{"a silent member, and a main cluster at other addresses", func(in *Input) {
		lost(in.View, 3).Primary = well(5).Answers[0].Members[3:]
	}, []finding{
		{Warning, "unreachable", "m3", "", "member replace m3"}, {Warning, "fault-tolerance", "", "", "start etcd"},
	}},
	{"a silent member whose name is no name", func(in *Input) {
		in.View = lost(well(3), 3)
		listed(in.View, func(m []probe.Member) []probe.Member { m[2].Name = "$(reboot)"; return m })
	}, []finding{
		{Warning, "unreachable", "$(reboot)", "", "member replace 0000000000000003"},
		{Warning, "fault-tolerance", "", "", ""},
	}},
	{"two silent members of one name", func(in *Input) {
		in.View = lost(well(5), 2, 3)
		listed(in.View, func(m []probe.Member) []probe.Member { m[1].Name, m[2].Name = "x", "x"; return m })
	}, []finding{
		{Warning, "unreachable", "x", "", "member remove 0000000000000002"},
		{Warning, "unreachable", "x", "", "member remove 0000000000000003"},
		{Warning, "fault-tolerance", "", "", ""},
	}},
	{
		"one of five is silent", func(in *Input) { in.View = lost(well(5), 3) },
		[]finding{
			{Warning, "unreachable", "m3", "", ""},
			{Warning, "fault-tolerance", "", "1 of 2 tolerated failures", ""},
		},
	},
	{"no quorum", func(in *Input) { in.View = leaderless(lost(well(3), 1, 2)) }, []finding{
		{
			Critical, QuorumLost, "", "3 voters, 1 up",
			"start etcd on 1 of these: m1, m2; if that is impossible: on the machine of m3",
		},
		{Critical, NoLeader, "", "m3", "start etcd on 1 of"},
		{Warning, "unreachable", "m1", "", ""},
		{Warning, "unreachable", "m2", "", ""},
	}},
	{"reads fail", func(in *Input) {
		for i := range in.View.Answers {
			in.View.Answers[i].Quorum = false
		}
	}, []finding{{Critical, "read-fails", "", "no linearizable read", "doctor"}}},
	{"the leader is silent, and nobody has noticed", func(in *Input) {
		for i := range in.View.Answers {
			in.View.Answers[i].Quorum = false
		}
		lost(in.View, 1)
	}, []finding{
		{Critical, "read-fails", "", "the leader, m1, does not answer", "elect another"},
		{Warning, "unreachable", "m1", "", ""},
		{Warning, "fault-tolerance", "", "", ""},
	}},
	{
		"two voters", func(in *Input) { in.View = well(2) },
		[]finding{{Warning, "fault-tolerance", "", "two voters", "member add"}},
	},
	{
		"four voters", func(in *Input) { in.View = well(4) },
		[]finding{{Info, "even-voters", "", "4 voters tolerate no more", "member"}},
	},
	{
		"one voter", func(in *Input) { in.View = well(1) },
		[]finding{{Info, "single-voter", "", "one voter", "member add"}},
	},
	{"never started", func(in *Input) {
		listed(in.View, func(m []probe.Member) []probe.Member {
			return append(m, probe.Member{ID: 9, PeerURLs: []string{"https://10.0.0.9:2380"}, Learner: true})
		})
	}, []finding{{
		Warning, "never-started", "0000000000000009", "added as a learner",
		"member remove 0000000000000009",
	}}},
	{"no client URL", func(in *Input) {
		lost(in.View, 3)
		in.View.Answers[2].Named = 0
		listed(in.View, func(m []probe.Member) []probe.Member { m[2].ClientURLs = nil; return m })
	}, []finding{
		{
			Warning, "unreachable", "m3", "no client URL",
			"steward member update m3 https://10.0.0.3:2380 --client-url https://10.0.0.3:2379",
		},
		{Warning, "fault-tolerance", "", "", ""},
	}},
	{"its certificate is not trusted", func(in *Input) {
		lost(in.View, 3).Answers[2].Err = fail.Hint(
			errors.New("the server certificate is not signed by the given CA"), "give the CA with --cacert")
	}, []finding{
		{Warning, "unreachable", "m3", "certificate", "--cacert"},
		{Warning, "fault-tolerance", "", "", ""},
	}},
	{"a given endpoint of nobody", func(in *Input) {
		in.View.Answers = append(in.View.Answers, probe.Answer{
			Endpoint: "https://lb:2379", Given: true,
			Err: fail.Hint(errors.New("no such host"), "check the endpoint"),
		})
	}, []finding{{Warning, "endpoint", "https://lb:2379", "no such host", "check the endpoint"}}},
	{"misrouted", func(in *Input) {
		in.View.Answers = append(in.View.Answers, in.View.Answers[0])
		in.View.Answers[3].Endpoint, in.View.Answers[3].Named = "https://localhost:2379", 2
	}, []finding{{Warning, "misrouted", "m2", "answered by m1", "advertise-client-urls"}}},
	{"a loopback URL that a distribution has chosen", func(in *Input) {
		in.Owner = &host.Distribution{Name: "k0s"}
		for i := range in.View.Answers {
			in.View.Answers[i].Members[0].ClientURLs = []string{"https://127.0.0.1:2379"}
		}
	}, nil},
	{"misrouted, and not seen otherwise", func(in *Input) {
		in.View.Answers[1] = in.View.Answers[0]
		in.View.Answers[1].Endpoint, in.View.Answers[1].Named = "http://localhost:2379", 2
	}, []finding{
		{Warning, "misrouted", "m2", "answered by m1", ""},
		{Warning, "fault-tolerance", "", "", ""},
	}},
	{"may not ask", func(in *Input) {
		a := &in.View.Answers[1]
		a.AuthRefused, a.AuthErr, a.Members = true, fail.Hint(errors.New("no user was given"), "name a user"),
			nil
	}, []finding{{Warning, "auth-refused", "m2", "no user was given", "name a user"}}},
	{"may not even ask for the status", func(in *Input) {
		a := &in.View.Answers[1]
		why := fail.Hint(errors.New("no user was given"), "name a user")
		*a = probe.Answer{Endpoint: a.Endpoint, Named: 2, AuthRefused: true, AuthErr: why, Err: why}
	}, []finding{
		{Warning, "auth-refused", "m2", "no user was given", "name a user"},
		{Warning, "fault-tolerance", "", "", ""},
	}},
	{"a server's error", func(in *Input) {
		in.View.Answers[0].Errors = []string{
			"etcdserver: no leader",
			"something else",
		}
	}, []finding{{Warning, "server-error", "m1", "something else", "doctor"}}},
	{
		"two clusters", func(in *Input) { in.View.Answers[2].ClusterID = 0xd },
		[]finding{
			{
				Critical, "cluster-differs", "m3", "000000000000000d",
				"runs etcd with the data of another cluster; " +
					"if those are not needed: steward member replace m3",
			},
			{Warning, "fault-tolerance", "", "", ""},
		},
	},
	{
		"the old side of a restore", func(in *Input) {
			restored := &in.View.Answers[2]
			restored.ClusterID, restored.Members = 0xd, restored.Members[2:]
			restored.Revision += 1_000_000_000
		},
		[]finding{
			{Critical, SplitBrain, "", "restored: 000000000000000d on m3", "steward member add m1"},
			{Critical, "cluster-differs", "m3", "", "steward member add m1"},
			{Warning, "fault-tolerance", "", "", "steward member add m1"},
		},
	},
	{
		"other members", func(in *Input) { in.View.Answers[2].Members = in.View.Answers[2].Members[:2] },
		[]finding{{Warning, "members-differ", "m3", "m1, m2", "member replace"}},
	},
	{"one knows no leader", func(in *Input) {
		in.View.Answers[2].Leader, in.View.Answers[2].Quorum = 0,
			false
	}, []finding{{Warning, NoLeader, "", "m3", "peer ports"}, {Warning, "fault-tolerance", "", "", ""}}},
	{"all answer, and none knows a leader", func(in *Input) { leaderless(in.View) }, []finding{
		{Critical, QuorumLost, "", "do not reach each other", "peer certificates"},
		{Critical, NoLeader, "", "m1, m2, m3", "peer ports"},
	}},
	{"a leader that has just taken over, and has applied nothing yet", func(in *Input) {
		for i := range in.View.Answers {
			in.View.Answers[i].Leader, in.View.Answers[i].After.Leader, in.View.Answers[i].After.Term = 2, 2,
				6
		}
		in.View.Answers[0].Leader, in.View.Answers[0].Quorum = 1, false
	}, []finding{
		{Warning, "leader-differs", "m1", "another leader than most", "check again"},
		{Warning, "fault-tolerance", "", "", ""},
	}},
	{"terms that are told at two moments of an election", func(in *Input) {
		for i := range in.View.Answers {
			in.View.Answers[i].After.Term = 6
		}
		in.View.Answers[0].Term = 6
	}, nil},
	{"another leads meanwhile", func(in *Input) {
		a := &in.View.Answers[2]
		a.Leader, a.Term, a.Index, a.Applied, a.Revision = 3, 6, 1060, 1060, 900
		a.After = probe.Again{Revision: 900, Index: 1060, Applied: 1060, Term: 6, Leader: 3}
	}, []finding{
		{Warning, "leader-differs", "m3", "another leader than most", "check again"},
		{Warning, "fault-tolerance", "", "", ""},
	}},
	{"a busy leader that answers last", func(in *Input) {
		for i := range in.View.Answers {
			in.View.Answers[i].After.Index, in.View.Answers[i].After.Applied = 9500, 9500
		}
		in.View.Answers[0].Index, in.View.Answers[0].Applied = 9000, 9000
	}, nil},
	{"the leader has just handed over, and tells it first", func(in *Input) {
		in.View.Answers[0].Leader, in.View.Answers[0].After.Leader = 2, 2
	}, []finding{
		{Warning, "leader-differs", "m1", "another leader than most", "an election looks the same"},
		{Warning, "fault-tolerance", "", "", ""},
	}},
	{"two leaders in one term, of which one reads nothing yet", func(in *Input) {
		in.View.Answers[2].Leader, in.View.Answers[2].After.Leader, in.View.Answers[2].Quorum = 3, 3, false
	}, []finding{
		{Warning, "leader-differs", "m3", "another leader than most", "an election looks the same"},
		{Warning, "fault-tolerance", "", "", ""},
	}},
	{
		"two leaders in one term", func(in *Input) {
			in.View.Answers[2].Leader,
				in.View.Answers[2].After.Leader = 3, 3
		},
		[]finding{
			{Critical, "leader-differs", "m3", "two clusters", "backup create"},
			{Warning, "fault-tolerance", "", "", ""},
		},
	},
	{"two leaders in two terms", func(in *Input) {
		in.View.Answers[2].Leader, in.View.Answers[2].Term = 3,
			4
	}, []finding{
		{Warning, "leader-differs", "m3", "term 4", "check again"},
		{Warning, "fault-tolerance", "", "", ""},
	}},
	{
		"another term", func(in *Input) { in.View.Answers[2].Term, in.View.Answers[2].After.Term = 9, 9 },
		[]finding{{Warning, "term-differs", "m3", "term 9, the leader's is 5", "check again"}},
	},
	{"a former leader with a hung disk", func(in *Input) {
		a := &in.View.Answers[2]
		a.Quorum = false
		a.Leader, a.After.Leader = 3, 3
		a.Term, a.After.Term = 4, 4
		a.Applied, a.After.Applied = 999, 999
	}, []finding{
		{Warning, "member-stuck", "m3", "its disk probably hangs", "stop etcd"},
		{Warning, "fault-tolerance", "", "another voter", "stop etcd"},
	}},
	{"behind with applying", func(in *Input) {
		for i := range in.View.Answers {
			in.View.Answers[i].Index, in.View.Answers[i].Applied, in.View.Answers[i].After.Index = 9000, 9000,
				9000
		}
		in.View.Answers[1].Applied, in.View.Answers[2].Applied = 7500, 3000
	}, []finding{
		{Critical, "lag", "m3", "refuses writes", "doctor"},
		{Warning, "lag", "m2", "1500 raft entries", "doctor"},
	}},
	{"behind the leader", func(in *Input) {
		in.View.Answers[0].Index, in.View.Answers[0].Applied, in.View.Answers[0].After.Index = 9000, 9000,
			9000
		in.View.Answers[1].Index, in.View.Answers[1].Applied = 7000, 7000
	}, []finding{
		{Warning, "lag", "m2", "behind the leader", "network"},
		{Warning, "lag", "m3", "need the whole database", "network"},
	}},
}
