package diagnosis

import (
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/integration/fixture"
	"etcd-steward/internal/host"
)

func TestComplaints(t *testing.T) {
	t.Parallel()
	const (
		head   = `{"level":"warn","ts":"2026-01-01T10:00:00Z",`
		slow   = head + `"caller":"wal/wal.go:805","msg":"slow fdatasync","took":"1.1s"}`
		noTLS  = `","error":"tls: first record does not look like a TLS handshake"}`
		client = head + `"msg":"rejected connection on client endpoint` + noTLS
		peer   = head + `"msg":"rejected connection on peer endpoint` + noTLS
		busy   = head + `"msg":"apply request took too long"}`
	)
	for name, c := range map[string]struct {
		output Output
		want   []string
	}{
		"one slow write":       {Output{slow, busy, busy, busy}, nil},
		"two":                  {Output{slow, busy, slow}, []string{host.SlowDisk}},
		"a client without TLS": {Output{client, client}, nil},
		"a peer without TLS":   {Output{peer, client}, []string{host.Plaintext}},
	} {
		var got []string
		for _, cause := range c.output.Complaints(t.Context()) {
			got = append(got, cause.ID)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestUnitEnds(t *testing.T) {
	t.Parallel()
	const (
		systemd = "2026-01-01T10:00:00+0000 m1 systemd[1]: "
		starts  = systemd + "Starting etcd.service - etcd...\n"
		serves  = `2026-01-01T10:00:00+0000 m1 etcd[9]: {"msg":"ready to serve client requests"}` + "\n"
		ended   = systemd + "Stopped etcd.service - etcd.\n" // all that a stop between two starts logs
		dies    = systemd + "etcd.service: Main process exited, code=killed, status=9/KILL\n" +
			systemd + "etcd.service: Scheduled restart job, restart counter is at 1.\n" + ended + starts
		isStopped = systemd + "Stopping etcd.service - etcd...\n" + starts
		quoted    = `2026-01-01T10:00:00+0000 m1 etcd[9]: {"key":"m1 systemd[1]: Scheduled restart job"}` + "\n"
	)
	for journal, want := range map[string]int{
		dies + serves + dies + serves:                       2,
		isStopped + serves + isStopped + serves:             0,
		starts + dies + dies + dies + serves:                0,
		dies + serves + dies + serves + isStopped + serves:  0,
		dies + serves + dies + ended + starts + serves:      0,
		quoted + serves + quoted + serves + quoted + serves: 0,
	} {
		var ends unitEnds
		for line := range strings.Lines(journal) {
			ends.read([]byte(strings.TrimSpace(line)))
		}
		if ends.count != want || (want > 0 && !strings.Contains(ends.reason, "KILL")) {
			t.Errorf("got %+v, want %d ends in:\n%s", ends, want, journal)
		}
	}
}

func TestKeepsEnding(t *testing.T) {
	t.Parallel()
	now := time.Now()
	ago := func(seconds time.Duration) time.Time { return now.Add(-seconds * time.Second) }
	for name, c := range map[string]struct {
		ContainerExit
		changed time.Time
		want    bool
	}{
		"twice":                     {ContainerExit{Attempt: 1, Started: ago(40), Finished: ago(9)}, ago(900), true},
		"once":                      {ContainerExit{Started: ago(40), Finished: ago(9)}, ago(900), false},
		"once, long after a reboot": {ContainerExit{Attempt: 4, Started: ago(800), Finished: ago(9)}, ago(900), false},
		"once, after a reboot":      {ContainerExit{Attempt: 4, Started: ago(40), Finished: ago(9)}, ago(45), false},
		"by a plan":                 {ContainerExit{Attempt: 2, Started: ago(40), Finished: ago(9)}, ago(8), false},
		"long ago":                  {ContainerExit{Attempt: 2, Started: ago(700), Finished: ago(690)}, ago(900), false},

		"it never served": {ContainerExit{Attempt: 5, Code: 1, Started: ago(40), Finished: ago(39)}, ago(900), false},
		"out of memory":   {ContainerExit{Reason: "OOMKilled", Started: ago(800), Finished: ago(9)}, ago(900), true},
	} {
		if got := keepsEnding(c.ContainerExit, c.changed, now); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestLayoutAndScheme(t *testing.T) {
	t.Parallel()
	voters := []recovery.Member{{Name: "m1", PeerURL: "http://m1:2380"}, {Name: "m2", PeerURL: "http://m2:2380"}}
	for _, c := range []struct{ flags, copy, remedy string }{
		{"--data-dir=/data, --listen-peer-urls=http://m1:2380", "", ""},
		{"--data-dir=/data, '--listen-peer-urls=https://m1:2381,http://m1:2380'", "", ""},
		{"--data-dir=/data, --listen-peer-urls=https://m1:2380", "", "put http:// back"},
		{"--data-dir=/restored", "", "set the mountPath of etcd's data volume to /restored"},
		{"--data-dir=/data", "etcd.yaml.bak", "mv /etc/kubernetes/manifests/etcd.yaml.bak /root/"},
	} {
		root := t.TempDir()
		for _, name := range slices.DeleteFunc([]string{"etcd.yaml", c.copy}, func(s string) bool { return s == "" }) {
			fixture.Put(t, root, "etc/kubernetes/manifests/"+name, "metadata: {name: etcd}\nspec:\n"+
				"  containers: [{command: [etcd, --name=m1, "+c.flags+"], volumeMounts: [{name: d, mountPath: /data}]}]\n"+
				"  volumes: [{name: d, hostPath: {path: /data}}]\n")
		}
		e, got := &host.Detect(root).Etcds[0], ""
		for _, cause := range []*host.Cause{Layout(e), Scheme(e, voters)} {
			if cause != nil {
				got += cause.Remedy[0].String()
			}
		}
		if !strings.Contains(got, c.remedy) || (got == "") != (c.remedy == "") {
			t.Errorf("%s: got %q, want %q", c.flags, got, c.remedy)
		}
	}
}
