package doctor

import (
	"slices"
	"strings"

	"etcd-steward/internal/hint"
)

// steps makes the Next of a row. Braces enclose steward's commands, which get the flags of the run.
var steps = hint.List

// Signatures are all known signatures. Tests check that etcd's binaries contain their texts, and most are
// tested against what a real etcd has written. The comment beside each names the source of its texts.
var Signatures = withOldTexts(slices.Concat(identity, data, starting, quorumLost, changes, tlsFiles,
	transport, peers, machine, requests, slowness, clients, kubeadm))

// started are texts that etcd writes once it serves: a problem that kept it from starting is over then.
var started = []string{
	"ready to serve client requests", "published local member to cluster through raft",
	"published {Name:",
}

// rejoined are texts after which a stranger at a member's address is gone. Otherwise it is logged again.
var rejoined = append([]string{`"added member"`}, started...)

// or returns alternatives. A line shows one if it contains all its parts, which … separates.
func or(texts ...string) [][]string {
	var out [][]string
	for _, t := range texts {
		out = append(out, strings.Split(t, "…"))
	}
	return out
}

// oldTexts are further texts of signatures, by ID, that only etcd 3.4 and older write. They omit the name of
// the package, as those versions do when they write to the journal.
var oldTexts = map[string][][]string{
	"nospace":    or("alarm NOSPACE raised by peer"),
	"divergence": or("alarm CORRUPT raised by peer", "mismatched hashes …for revision"),
	"downgraded": or("cluster cannot be downgraded"),
	"version-refused": or("is higher than the maximum cluster version",
		"is lower than the minimal cluster version"),
	"version-skew": or("request version incompatibility", " has a higher version "),
	"cluster-id":   or("request sent was ignored (cluster ID mismatch"),
	"removed-member": or("rejected the stream from peer…since it was removed",
		"reject message from removed member"),
	"member-unknown": or("error updating attributes of unknown member"),
	"db-damaged": or("recovering backend from snapshot error",
		"cannot unmarshal event",
		"cannot open database at…invalid database",
		"cannot open database at…checksum error"),
	"wal-damaged":     or("read wal error", "open wal error"),
	"data-dir-locked": or("another etcd process is using"),
	"data-dir-access": or("error listing data dir"),
	"no-quorum":       or("/health error; no leader"),
	"peer-unreachable": or("health check for peer…could not connect",
		"lost the TCP streaming connection",
		"failed to reach the peerURL"),
	"unhealthy-cluster": or("not healthy for reconfigure",
		"reconfigure breaks active quorum"),
	"not-enough-started": or("not enough started members, rejecting"),
	"slow-disk":          or("sync duration of…expected less than"),
	"slow-heartbeat":     or("failed to send out heartbeat on time (exceeded"),
	"slow-apply":         or("apply entries took too long"),
	"raft-buffer-full":   or("dropped internal raft message"),
	"quota-large":        or("exceeds maximum recommended quota"),
	"name-resolution":    or("failed resolving host"),
}

func withOldTexts(all []Signature) []Signature {
	for i, s := range all {
		all[i].Any = slices.Concat(s.Any, oldTexts[s.ID])
	}
	return all
}
