package doctor

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestRollingRestart: the log of a member while all three of its cluster are restarted, one is killed, and
// all are stopped in the end, shows no trouble.
func TestRollingRestart(t *testing.T) {
	text, err := os.ReadFile("testdata/rolling-restart.log")
	if err != nil {
		t.Fatal(err)
	}
	if r := read(t, string(text)); len(r.Found) != 0 || !strings.Contains(string(text), "lost leader") {
		t.Errorf("found %+v", r.Found)
	}
}

// at is a line of etcd's, so long after the log's begin.
func at(after time.Duration, msg string) string {
	return fmt.Sprintf(`{"level":"info","ts":"%s","msg":"%s"}`+"\n",
		now.AddDate(0, 0, -20).Add(after).Format(time.RFC3339Nano), msg)
}

// times repeats a line.
func times(n int, from, every time.Duration, msgs ...string) string {
	var b strings.Builder
	for i := range n {
		for j, msg := range msgs {
			b.WriteString(at(from+time.Duration(i)*every+time.Duration(j)*time.Second, msg))
		}
	}
	return b.String()
}

// TestOrdinary: what every etcd logs now and then is no problem; when it comes again and again, or does not
// end, it is.
func TestOrdinary(t *testing.T) {
	const (
		day                    = 24 * time.Hour
		slow, lost, back, late = "slow fdatasync", "lost TCP streaming connection with remote peer",
			"peer became active", "etcdserver: request timed out"
		leader = "raft.node: 1 lost leader 2 at term 3"
	)
	begin, end := at(0, "x"), at(10*day, "x")
	for name, c := range map[string]struct {
		text string
		want string
		over bool
	}{
		"a slow disk now and then": {begin + times(6, day, day, slow) + end, "", false},
		"a slow minute":            {begin + times(50, day, time.Second, slow) + end, "", false},
		"a slow disk": {
			begin + times(50, day, time.Minute, slow) + end, "slow-disk",
			false,
		},
		"a slow disk in a short log":   {at(0, slow) + at(time.Minute, "x"), "slow-disk", false},
		"leaders of a rolling restart": {begin + times(4, day, time.Minute, leader) + end, "", false},
		"a leader each day":            {begin + times(9, day, day, leader) + end, "", false},
		"leaders again and again": {
			begin + times(6, day, time.Minute, leader) + end, "leader-changes",
			false,
		},
		"a peer that restarts": {
			begin + at(day, lost) + at(day+20*time.Second, back) + end, "",
			false,
		},
		"a peer that was away": {
			begin + at(day, lost) + at(day+time.Hour, back) + end,
			"peer-unreachable", true,
		},
		"a peer that is away": {begin + at(10*day, lost), "peer-unreachable", false},
		"a peer that comes and goes": {
			begin + times(8, day, time.Minute, lost, back) + end,
			"peer-unreachable", true,
		},
		"a peer away, another restarted": {begin + at(day, lost) + at(day+time.Hour, back) + at(2*day, lost) +
			at(2*day+time.Second, back) + end, "peer-unreachable", true},
		"an old etcd's peer that restarts": {
			"2019-05-14 05:47:37.483099 W | rafthttp: lost the TCP streaming connection with peer 8e9 " +
				"(stream Message reader)\n" +
				"2019-05-14 05:47:49.483099 I | rafthttp: established a TCP streaming connection with peer " +
				"8e9 (stream Message reader)\n", "", false,
		},
		"a request timed out last week": {begin + at(day, late) + end, "", false},
		"a request timed out just now":  {begin + at(10*day, late), "no-quorum", false},
		"requests time out for an hour": {begin + times(60, day, time.Minute, late) +
			at(day+time.Hour, "1 elected leader 2") + end, "no-quorum", true},
		"it is told to stop": {
			begin + at(day, "received signal; shutting down") + at(day+time.Second, lost) +
				at(day+time.Second, leader) + at(day+2*time.Second, late), "", false,
		},
		"all are told to stop": {begin + at(day, lost) +
			at(day+time.Second, "received signal; shutting down"), "", false},
		"a peer lost before it stops": {begin + at(day, lost) +
			at(day+time.Hour, "received signal; shutting down"), "peer-unreachable", false},
	} {
		t.Run(name, func(t *testing.T) {
			r := read(t, c.text)
			if c.want == "" && len(r.Found) > 0 || c.want != "" && (!slices.Equal(ids(r), []string{c.want}) ||
				r.Found[0].Over != c.over) {
				t.Errorf("found %+v, want %q", r.Found, c.want)
			}
		})
	}
}

// TestOthersTroubles: a machine's whole journal holds the troubles of other services, which are not etcd's.
func TestOthersTroubles(t *testing.T) {
	const others = `Feb 28 03:26:52 m1 systemd[1]: apt-daily.service: Failed with result 'exit-code'.
Feb 28 03:26:52 m1 systemd[1]: nginx.service: Start request repeated too quickly.
Feb 28 03:26:53 m1 kernel: Out of memory: Killed process 4242 (java) total-vm:1kB
Feb 28 03:26:53 m1 kernel: oom-kill:constraint=CONSTRAINT_NONE,global_oom,task_memcg=/system.slice/app.service,task=java,pid=4242,uid=0
Feb 28 03:26:54 m1 kubelet[2]: E0228 03:26:54.000000       2 pod_workers.go:1298] "Error syncing pod" err="failed to \"StartContainer\" for \"coredns\" with CrashLoopBackOff"
`
	if r := read(t, others); len(r.Found) > 0 {
		t.Errorf("found %+v", r.Found)
	}
	for line, want := range map[string]string{
		"Feb 28 03:26:55 m1 systemd[1]: etcd.service: Failed with result 'signal'.":                                        UnknownID,
		"Feb 28 03:26:55 m1 systemd[1]: etcd-member.service: Start request repeated too quickly.":                          "restart-loop",
		"Feb 28 03:26:55 m1 systemd[1]: etcd.service: start operation timed out. Terminating.":                             "start-timeout",
		"Feb 28 03:26:55 m1 kernel: Memory cgroup out of memory: Killed process 4242 (etcd) total-vm:11kB":                 "killed",
		`E0228 03:26:54.000000 2 pod_workers.go:1298] "Error" err="\"StartContainer\" for \"etcd\" with CrashLoopBackOff"`: "restart-loop",
		"Feb 28 03:26:55 m1 systemd[1]: Unit etcd.service entered failed state.":                                           UnknownID,
		"Feb 28 03:26:55 m1 systemd[1]: start request repeated too quickly for etcd.service":                               "restart-loop",
		"Feb 28 03:26:55 m1 (etcd)[2585]: etcd.service: Failed at step EXEC spawning /usr/local/bin/etcd":                  "not-executed",
	} {
		if r := read(t, others+line+"\n"); !slices.Equal(ids(r), []string{want}) {
			t.Errorf("%s\nshows %+v, want %s", line, r.Found, want)
		}
	}
	if r := read(t, "Feb 28 03:26:55 m1 systemd[1]: kv.service: Failed with result 'signal'.\n"); len(
		r.Found) != 1 {
		t.Errorf("the journal of one unit with a name of its own: %+v", r.Found)
	}
}

// TestKnownEnds: errors with which etcd refuses to start, as 3.5 to 3.7 write them, are known by their
// causes.
func TestKnownEnds(t *testing.T) {
	failed := func(err string) string {
		return `{"level":"fatal","ts":"2026-02-28T03:26:52Z","caller":"etcdmain/etcd.go:157","msg":"discovery failed","error":"` + err + `"}`
	}
	for text, want := range map[string]string{
		failed(
			"--initial-advertise-peer-urls has http://10.0.0.1:2381 but missing from " +
				"--initial-cluster=a=http://10.0.0.1:2380"): "initial-cluster",
		failed(
			"initial cluster a=http://10.0.0.1:2380,b=http://10.0.0.1:2380 has duplicate url"): "initial-cluster",
		failed(
			`unexpected TLS cipher suite \"FOO\"`): "flags",
		failed(
			"auth: invalid auth options"): "flags",
		failed(
			`error parsing CompactionRetention: time: unknown unit \"x\" in duration \"5x\"`): "flags",
		`{"level":"warn","msg":"failed to bootstrap; discovery token was already used"}`:                                    "discovery",
		`{"level":"info","msg":"retry connecting to discovery service","url":"http://127.0.0.1:1"}`:                         "discovery",
		`{"level":"error","msg":"Refusing to run etcd on unsupported architecture since ETCD_UNSUPPORTED_ARCH is not set"}`: "flags",
		`{"level":"panic","msg":"failed to update; member unknown","cluster-id":"8e9"}`:                                     "member-unknown",
		"panic: pgid (32300) above high water mark (32300)":                                                                 "db-damaged",
		"panic: invalid freelist page: 66, page type is leaf":                                                               "db-damaged",
		"panic: invalid page allocation: 0":                                                                                 "db-damaged",
		"panic: invalid revision length: 3":                                                                                 "db-damaged",
		"2026-02-28 03:26:52.000000 C | mvcc: cannot unmarshal event: proto: illegal wireType 7":                            "db-damaged",
		failed("wal: max entry size limit exceeded, recBytes: 176, fileSize(2048) - offset(2000)"):                          "wal-damaged",
		"panic: cannot use none as id":                                                                                      "wal-damaged",
		`{"level":"warn","msg":"x","error":"accept tcp [::]:2379: accept4: too many open files"}`:                           "open-files",
	} {
		if r := read(t, text+"\n"); !slices.Equal(ids(r), []string{want}) {
			t.Errorf("%s\nshows %+v, want %s", text, r.Found, want)
		}
	}
}

// TestOrdinaryElections: a member that runs for months has elections now and then, each of which ends at
// once. Only what continues without end is a problem.
func TestOrdinaryElections(t *testing.T) {
	const election = `{"level":"info","ts":"2026-02-28T03:26:52.7Z","logger":"raft","msg":"751f is starting a new election at term 2"}` + "\n"
	const elected = `{"level":"info","ts":"2026-02-28T03:26:52.8Z","logger":"raft","msg":"raft.node: 751f elected leader 751f at term 3"}` + "\n"
	if r := read(t, strings.Repeat(election+elected, 20)); len(r.Found) != 0 {
		t.Errorf("twenty elections that ended: %+v", r.Found)
	}
	r := read(t, strings.Repeat(election+elected, 20)+strings.Repeat(election, 5)+elected+election+elected)
	if got := ids(r); !slices.Equal(got, []string{"elections-fail"}) || !r.Found[0].Over {
		t.Errorf("five in a row: %+v", r.Found)
	}
}

// harmless are lines that hold a signature's text and show nothing: an etcd that is stopped while it leads,
// and finds nobody to lead; an API server that gives up a connection.
var harmless = []string{
	`{"level":"warn","msg":"failed to process Raft message","error":"raft: stopped"}`,
	`{"level":"warn","msg":"failed to process Raft message","error":"cannot process message from removed member"}`,
	`{"level":"warn","ts":"2026-02-28T03:26:52.7Z","msg":"leadership transfer failed","local-member-id":"751f","error":"etcdserver: request timed out, leader transfer took too long"}`,
	`W0228 03:26:50.5 1 logging.go:55] grpc: addrConn.createTransport failed to connect to {Addr: "127.0.0.1:2379", }. Err: connection error: desc = "transport: Error while dialing: dial tcp 127.0.0.1:2379: operation was canceled"`,
	`W0228 03:26:50.5 1 logging.go:55] grpc: addrConn.createTransport failed to connect to {Addr: "127.0.0.1:2379", }. Err: connection error: desc = "transport: authentication handshake failed: context canceled"`,
}

// ambiguous are lines with the texts of two signatures, and the one that explains them.
var ambiguous = map[string]string{
	"creating peer listener failed: listen tcp :2380: bind: address already in use":  "address-in-use",
	"rejected connection: open /pki/server.key: permission denied":                   "tls-file-unreadable",
	"certificate has expired or is not yet valid: current time 1 is before 2":        "certificate-early",
	"certificate signed by unknown authority (insecure algorithm SHA1-RSA)":          "certificate-weak",
	"failed to open WAL: open /var/lib/etcd/member/wal: too many open files":         "open-files",
	"failed to read WAL, cannot be repaired: no space left on device":                "disk-full",
	"failed to read WAL, cannot be repaired: disk quota exceeded":                    "disk-full",
	"cannot access data directory: open /var/lib/etcd/.touch: read-only file system": "disk-fails",
}

// TestAmbiguous checks that each of them has one explanation.
func TestAmbiguous(t *testing.T) {
	for line, want := range ambiguous {
		if got := ids(read(t, line)); !slices.Equal(got, []string{want}) {
			t.Errorf("%s shows %v, want %s", line, got, want)
		}
	}
}

// TestStopIsNoLossOfQuorum: no harmless line is a sign of a lost quorum or an unreachable etcd, and every
// text that excludes a line is in a known one.
func TestStopIsNoLossOfQuorum(t *testing.T) {
	for _, line := range harmless {
		if r := read(t, line); len(r.Found) != 0 {
			t.Errorf("%+v", r.Found)
		}
	}
	for _, s := range Signatures {
		for _, text := range s.Not { // or it would never be left out
			if !slices.ContainsFunc(append(slices.Collect(maps.Keys(ambiguous)), harmless...),
				func(line string) bool { return strings.Contains(line, text) }) {
				t.Errorf("%s: no line is known that holds %q", s.ID, text)
			}
		}
	}
}
