package doctor

import (
	"slices"
	"testing"
	"time"
)

// oldWording are lines of etcd 3.4 as the journal has them: without the name of the package.
var oldWording = map[string]string{
	"alarm NOSPACE raised by peer 9a":                                      "nospace",
	"alarm CORRUPT raised by peer 9a":                                      "divergence",
	"mismatched hashes 1 and 2 for revision 3":                             "divergence",
	"cluster cannot be downgraded (current version: 3.4.23 is lower":       "downgraded",
	"version(3.6.0) is higher than the maximum cluster version(3.4.0)":     "version-refused",
	"version(2.3.0) is lower than the minimal cluster version(3.0.0)":      "version-refused",
	"request version incompatibility (remote version is too low)":          "version-skew",
	"member 9a has a higher version 3.5.9":                                 "version-skew",
	"request sent was ignored (cluster ID mismatch: peer[9a]=1, local=2)":  "cluster-id",
	"rejected the stream from peer 9a since it was removed":                "removed-member",
	"error updating attributes of unknown member 9a":                       "member-unknown",
	"recovering backend from snapshot error: failed to find":               "db-damaged",
	"cannot open database at /d/member/snap/db (invalid database)":         "db-damaged",
	"read wal error (unexpected EOF) and cannot be repaired":               "wal-damaged",
	"open wal error: no such segment":                                      "wal-damaged",
	`another etcd process is using "/d" and holds the file lock`:           "data-dir-locked",
	"error listing data dir: /d":                                           "data-dir-access",
	"/health error; no leader (status code 503)":                           "no-quorum",
	"health check for peer 9a could not connect: i/o timeout":              "peer-unreachable",
	"failed to reach the peerURL(http://m2:2380) of member 9a":             "peer-unreachable",
	"not healthy for reconfigure, rejecting member add":                    "unhealthy-cluster",
	"not enough started members, rejecting remove member 9a":               "not-enough-started",
	"sync duration of 2s, expected less than 1s":                           "slow-disk",
	"failed to send out heartbeat on time (exceeded the 100ms timeout":     "slow-heartbeat",
	"apply entries took too long [1s for 3 entries]":                       "slow-apply",
	"dropped internal raft message to 9a since sending buffer is full":     "raft-buffer-full",
	"backend quota 9000000000 exceeds maximum recommended quota 858993459": "quota-large",
	"failed resolving host m2:2380 (no such host); retrying in 1s":         "name-resolution",
}

// kubeadmWording are errors of kubeadm.
var kubeadmWording = map[string]string{
	"error execution phase check-etcd: etcd cluster is not healthy: timeout":      "kubeadm-unhealthy",
	"error: error execution phase check-etcd: error syncing endpoints with etcd":  "kubeadm-endpoints",
	"error execution phase etcd-join: error creating local etcd static pod":       "kubeadm-member",
	"error execution phase preflight:\n\t[ERROR Port-2380]: Port 2380 is in use":  "kubeadm-leftover",
	"\t[ERROR DirAvailable--var-lib-etcd]: /var/lib/etcd is not empty":            "kubeadm-leftover",
	"[reset] Failed to remove etcd member: context deadline exceeded":             "kubeadm-not-removed",
	"error execution phase wait-control-plane: the control plane is not healthy.": UnknownID,
}

// peerAndClientWording are lines of etcd's peer transport, and etcd's errors as an API server logs them.
var peerAndClientWording = map[string]string{
	"failed to save incoming database snapshot":                                 "snapshot-transfer",
	"dropped Raft message since receiving buffer is full (overloaded network)":  "raft-buffer-full",
	"failed to read Raft message":                                               "raft-message",
	`is not an metav1.Status: EtcdError{desc:"etcdserver: leader changed"}`:     "requests-interrupted",
	"retrying of unary invoker failed: rpc error: code = DeadlineExceeded desc": "requests-time-out",
	"watch chan error: etcdserver: rpc not supported for learner":               "client-at-learner",
}

// TestOtherWording checks the lines of etcd 3.4, of kubeadm, of peers and of clients, in every wrapping.
func TestOtherWording(t *testing.T) {
	for _, lines := range []map[string]string{oldWording, kubeadmWording, peerAndClientWording} {
		for text, want := range lines {
			for how, wrap := range carriers {
				if got := ids(read(t, wrap(text))); !slices.Equal(got, []string{want}) {
					t.Errorf("%q (%s) shows %v, want %s", text, how, got, want)
				}
			}
		}
	}
}

// TestFailureIsNotExplainedAway checks that neither an earlier stop nor an ordinary problem hides that the
// service has failed.
func TestFailureIsNotExplainedAway(t *testing.T) {
	const failed = "etcd.service: Failed with result 'exit-code'.\n"
	stop := at(0, "received signal; shutting down")
	for name, before := range map[string]string{
		"a stop, then systemd's start": stop + "Starting etcd.service...\n",
		"a stop, then 3.4's start":     stop + "etcd Version: 3.4.23\n",
		"a stop long ago":              stop + at(time.Hour, "x"),
		"a timeout long ago":           at(0, "etcdserver: request timed out") + at(48*time.Hour, "x"),
	} {
		if got := ids(read(t, before+failed)); !slices.Equal(got, []string{UnknownID}) {
			t.Errorf("%s: found %v", name, got)
		}
	}
	if got := ids(read(t, stop+failed)); len(got) > 0 {
		t.Errorf("a requested stop: found %v", got)
	}
}
