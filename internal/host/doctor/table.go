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

// or returns alternatives. A line shows one if it contains all its parts, which … separates.
func or(texts ...string) [][]string {
	var out [][]string
	for _, t := range texts {
		out = append(out, strings.Split(t, "…"))
	}
	return out
}
