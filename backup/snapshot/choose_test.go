package snapshot

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/probe"
)

// raise makes an alarm, as etcd's own checks do.
func raise(t *testing.T, c *lab.Cluster, i int, kind pb.AlarmType, id uint64) {
	t.Helper()
	e, err := cluster(t, c).Credentials().Parse(c.Endpoint(i))
	if err != nil {
		t.Fatal(err)
	}
	conn, err := cluster(t, c).Credentials().Dial(e)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := pb.NewMaintenanceClient(conn).Alarm(t.Context(),
		&pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: id, Alarm: kind}); err != nil {
		t.Fatal(err)
	}
}

// TestChoose follows a cluster: healthy, with a learner, with a corrupt member, with one member lost, with
// its quorum lost.
func TestChoose(t *testing.T) {
	slow(t)
	for _, version := range lab.Versions() {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			c := lab.StartEtcd(t, lab.EtcdOptions{
				Version: version, Members: 3, TLS: version == "3.6",
				UnsafeNoFsync: true,
				// the leader stays, also on a busy machine
				ExtraArgs: []string{"--heartbeat-interval", "250", "--election-timeout", "2500"},
			})
			leader := c.Leader(t)
			all := cluster(t, c)
			m := choose(t, all)
			if m.Leader || !m.Quorum || m.Endpoint == c.Endpoint(leader) || m.Name == "" ||
				m.ClusterID == 0 || m.RaftTerm == 0 || m.RaftIndex == 0 || len(m.Members) != 3 {
				t.Errorf("of three healthy members: got %+v, want a follower", m)
			}
			only := all
			only.Endpoints = []string{c.Endpoint(leader)}
			if m := choose(t, only); m.Leader {
				t.Errorf("given the leader alone: got %+v, want one of the followers that it names", m)
			}
			only.Local = true
			if m := choose(t, only); !m.Leader || !strings.Contains(m.Note, "local") ||
				!strings.Contains(m.Note, "leader") {
				t.Errorf("the local member leads: got %+v, want it nevertheless, with a note", m)
			}
			learner(t, c)
			corrupt(t, c, leader)
			survivor(t, c, leader)
		})
	}
}

// learner: a learner is listed but never chosen.
func learner(t *testing.T, c *lab.Cluster) {
	t.Helper()
	i := c.AddLearner(t)
	all := cluster(t, c)
	all.Endpoints = []string{c.Endpoint(i), c.Endpoint(0)}
	if m := choose(t, all); m.Endpoint == c.Endpoint(i) || len(m.Members) != 4 {
		t.Errorf("with a learner: got %+v, want another of 4", m)
	}
	all.Local = true
	wantError(t, refused(t, all), "a learner, which may lack history", "voter")
	c.Stop(i)
}

// corrupt: a member with a CORRUPT alarm is never chosen, not even as the local one.
func corrupt(t *testing.T, c *lab.Cluster, leader int) {
	t.Helper()
	bad := choose(t, cluster(t, c))
	raise(t, c, leader, pb.AlarmType_CORRUPT, bad.ID)
	raise(t, c, leader, pb.AlarmType_NOSPACE, bad.ID)
	for i := range 3 { // a linearizable read waits until that member, too, has applied the alarms
		if _, err := c.ClientOf(t, i).Get(t.Context(), "alarms"); err != nil {
			t.Fatal(err)
		}
	}
	m := choose(t, cluster(t, c))
	if m.ID == bad.ID || !strings.Contains(m.Note, "NOSPACE") {
		t.Errorf("got %+v, want another than the corrupt member, and the alarm NOSPACE in its note", m)
	}
	local := cluster(t, c)
	local.Endpoints, local.Local = []string{bad.Endpoint}, true
	wantError(t, refused(t, local), "its data is corrupt", "alarm")
	for _, kind := range []pb.AlarmType{pb.AlarmType_CORRUPT, pb.AlarmType_NOSPACE} {
		disarm(t, c, leader, kind, bad.ID)
	}
}

func disarm(t *testing.T, c *lab.Cluster, i int, kind pb.AlarmType, id uint64) {
	t.Helper()
	cli := c.ClientOf(t, i)
	if _, err := cli.AlarmDisarm(t.Context(),
		(*clientv3.AlarmMember)(&pb.AlarmMember{MemberID: id, Alarm: kind})); err != nil {
		t.Fatal(err)
	}
}

// survivor: if one member is lost, another one is chosen; if two are lost, the last one is chosen with a note
// about the quorum, and can be backed up.
func survivor(t *testing.T, c *lab.Cluster, leader int) {
	t.Helper()
	a, b := (leader+1)%3, (leader+2)%3
	all := cluster(t, c)
	all.Endpoints = all.Endpoints[:3]
	c.Kill(a)
	c.WaitHealthy(t, leader, b)
	if m := choose(t, all); !m.Quorum || m.Endpoint == c.Endpoint(a) {
		t.Errorf("with one member lost: got %+v", m)
	}
	c.Kill(b)
	all.Timeout = 5 * time.Second
	begun := time.Now()
	m := choose(t, all)
	if took := time.Since(begun); took > lab.Busy(3*all.Timeout+time.Second) {
		t.Errorf("without a quorum it took %v to choose", took)
	}
	if m.Quorum || m.Endpoint != c.Endpoint(leader) || !strings.Contains(m.Note, "1 of 3 voters answer") {
		t.Errorf("without a quorum: got %+v, want the survivor, with a note", m)
	}
	s, err := Stream(t.Context(), all, m, SpoolOptions{Dir: t.TempDir()})
	if err != nil {
		t.Fatalf("stream from the survivor: %v", err)
	}
	if info, err := s.Prove(t.Context()); err != nil || info.Revision != s.Revision || info.Revision < 1 {
		t.Errorf("the survivor's snapshot has %+v, want revision %d (%v)", info, s.Revision, err)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}

// TestTwoClusters: endpoints of two clusters are refused.
func TestTwoClusters(t *testing.T) {
	slow(t)
	a, b := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true}),
		lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true, Token: "other"})
	both := Cluster{Access: probe.Access{Endpoints: []string{a.Endpoint(0), b.Endpoint(0)}}}
	err := refused(t, both)
	wantError(t, err, "belong to different clusters", "one cluster")
	if fail.ExitCode(err) != fail.Unsafe {
		t.Errorf("exit code %d", fail.ExitCode(err))
	}
}

// refused returns why no member is chosen.
func refused(t *testing.T, c Cluster) error {
	t.Helper()
	v, err := c.Look(t.Context())
	if err == nil {
		_, err = Choose(v, c.Local)
	}
	return err
}

// TestRank orders views that the lab cannot produce on demand.
func TestRank(t *testing.T) {
	follower := func(id, applied uint64) probe.Answer {
		return probe.Answer{
			Endpoint: fmt.Sprint(id), MemberID: id, ClusterID: 7, Leader: 1, Quorum: true,
			Index: applied, Applied: applied,
		}
	}
	leader := follower
	alone := func(a probe.Answer) probe.Answer {
		a.Quorum, a.Leader = false, 0
		return a
	}
	corrupt := follower(9, 100000)
	corrupt.Alarms = []probe.Alarm{{Kind: "CORRUPT"}}
	refusing := follower(8, 100000)
	refusing.AuthErr = fail.Hint(errors.New("permission denied"), "role root")
	learner := follower(7, 100000)
	learner.Learner = true
	for name, tc := range map[string]struct {
		in   []probe.Answer
		want string
		note string // of the chosen one; of the error if there is none
	}{
		"a follower first": {
			[]probe.Answer{leader(1, 100), follower(2, 99), follower(3, 100)},
			"[2 3 1]", "a follower with the newest data",
		},
		"one that lags comes last": {
			[]probe.Answer{follower(2, 10), leader(1, 100000), follower(3, 99999)},
			"[3 1 2]", "a follower",
		},
		"all but one lag": {
			[]probe.Answer{follower(2, 10), follower(3, 20), leader(1, 100000)},
			"[1 2 3]", "no follower is suitable",
		},
		"no quorum: the newest": {
			[]probe.Answer{alone(follower(2, 10)), alone(follower(3, 100000)), alone(follower(1, 50))},
			"[3 1 2]", "no quorum",
		},
		"nobody knows who is corrupt": {
			[]probe.Answer{corrupt, leader(1, 100000)},
			"[1 9]",
			"the leader",
		},
		"a little lag makes no difference": {
			[]probe.Answer{leader(1, 5000), follower(2, 1)},
			"[2 1]",
			"a follower",
		},
		"a refusal and a learner": {
			[]probe.Answer{refusing, learner, follower(2, 1)},
			"[2 7 8]",
			"99999 raft",
		},
		"none is suitable": {
			[]probe.Answer{refusing, learner},
			"[7 8]",
			"no member can be backed up: 0000000000000007 (7): a learner, which may lack history; " +
				"0000000000000008 (8): permission denied",
		},
	} {
		v := &probe.View{Answers: tc.in}
		ranked, err := rank(v, false)
		var got []uint64
		for _, c := range ranked {
			got = append(got, c.MemberID)
		}
		if err != nil || fmt.Sprint(got) != tc.want {
			t.Errorf("%s: got %v, want %v (%v)", name, got, tc.want, err)
		}
		m, err := Choose(v, false)
		if err != nil {
			m.Note = err.Error()
		}
		if !strings.Contains(m.Note, tc.note) {
			t.Errorf("%s: note %q, want %q", name, m.Note, tc.note)
		}
	}
}
