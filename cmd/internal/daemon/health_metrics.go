package daemon

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
)

// The metrics of the members' health, as this daemon sees them.
var (
	mHeLooked   = metric("health_look_timestamp_seconds", "When this daemon last surveyed the members.")
	mHeFindings = metric("health_findings",
		"Current findings; docs/reference/checks.md explains the kinds.", "kind", "severity")
	mHeWorst    = metric("health_worst", "The worst finding: 0 nothing or info, 1 warning, 2 critical.")
	mHeQuorum   = metric("health_quorum", "1 if a linearizable read succeeded.")
	mHeVoters   = metric("health_voters", "Voting members.")
	mHeUp       = metric("health_voters_up", "Voters that respond and follow the leader.")
	mHeLearners = metric("health_learners", "Members that do not vote.")
	mHeTolerate = metric("health_failures_tolerated",
		"How many more voters can fail; negative without a quorum.")
	mHeMoved = metric("health_leader_changes_total", "Changes of leader between two surveys of this daemon.")
	mHeTerm  = metric("health_raft_term", "Raft term of the last leader that a survey found.")
	mHeLed   = metric("health_leader_changed_timestamp_seconds",
		"When this daemon last saw a new leader or term; absent if never.")
	mHeVersions = metric("health_server_versions", "Number of different etcd versions in the cluster.")
	mHeEqual    = metric("health_data_equal",
		"0 once the members' data have differed, until all voters are equal again; else 1.")
	mHeCompared = metric("health_data_compared_timestamp_seconds",
		"When this daemon last compared members' data.")

	mHeMember   = metric("member_info", "A member that responds; always 1.", "member", "role", "version")
	mHeMemberUp = metric("member_up", "1 if the member responds.", "member")
	mHeLag      = metric("member_apply_lag_entries",
		"Raft log entries that the member has not applied.", "member")
	mHeBehind = metric("member_leader_lag_entries",
		"Raft log entries of the leader that the member lacks.", "member")
	mHeDB = metric("member_db_bytes",
		"Size of the member's database, by kind: file or in_use.", "member", "kind")
	mHeQuota = metric("member_quota_bytes", "Quota of the member's database; absent if unknown.", "member")
	mHeClock = metric("member_clock_skew_seconds",
		"Difference between the member's clock and this host's, to half a second; absent if unknown.",
		"member")
	mHeLearner = metric("member_learner_seconds",
		"Time since this daemon first saw the member as a learner.", "member")
	mHeExpires = metric("certificate_expires_timestamp_seconds",
		"When a certificate of a member or of this host expires.", "certificate", "where")
)

func (h *healthState) collect(to sink) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.view == nil {
		return
	}
	timestamp(to, mHeLooked, h.view.At)
	agreed, state := h.view.Agreed(), h.view.Votes()
	gauge(to, mHeQuorum, truth(agreed.Quorum))
	gauge(to, mHeVoters, state.Voters)
	gauge(to, mHeUp, state.Up)
	gauge(to, mHeLearners, state.Learners)
	gauge(to, mHeTolerate, state.Tolerates())
	counter(to, mHeMoved, h.moved)
	if h.term != 0 {
		gauge(to, mHeTerm, h.term)
	}
	timestamp(to, mHeLed, h.led)
	if h.hashed != nil {
		gauge(to, mHeEqual, truth(h.hashed.equal))
		timestamp(to, mHeCompared, h.hashed.at)
	}
	versions := map[string]bool{}
	for _, a := range h.view.Answering() {
		versions[a.Version] = true
	}
	gauge(to, mHeVersions, len(versions))
	h.collectMembers(to, agreed)
	h.collectCertificates(to)
}

// collectFindings counts the findings about backups together with those of the surveys. h can be nil.
func collectFindings(to sink, found []health.Finding, h *healthState) {
	type which struct {
		kind     health.Kind
		severity health.Severity
	}
	n := map[which]int{}
	if h != nil && h.lastView() != nil {
		found = slices.Concat(found, h.worstFirst())
		for _, k := range health.Kinds {
			if health.HasTrait(k, health.TraitCounted) {
				n[which{k, health.Critical}] = 0
			}
		}
	}
	for _, f := range found {
		n[which{f.Kind, f.Severity}]++
	}
	for w, count := range n {
		gauge(to, mHeFindings, count, string(w.kind), w.severity.String())
	}
	if len(n) > 0 {
		gauge(to, mHeWorst, health.Worst(found))
	}
}

// collectMembers reports each member once, by name, or by ID if the name is not unique.
func (h *healthState) collectMembers(to sink, agreed probe.Agreement) {
	leader := h.view.ByID(agreed.Leader)
	used := map[string]bool{}
	for _, m := range agreed.Members {
		member := label(agreed.NameOf(m.ID))
		if used[member] {
			member = fmt.Sprintf("%016x", m.ID)
		}
		if used[member] {
			continue // listed twice: two equal series would make the whole scrape fail
		}
		used[member] = true
		if since := h.learners[m.ID]; m.Learner && !since.IsZero() {
			gauge(to, mHeLearner, time.Since(since).Seconds(), member)
		}
		a := h.view.ByID(m.ID)
		gauge(to, mHeMemberUp, truth(a != nil), member)
		if a == nil {
			continue
		}
		gauge(to, mHeMember, 1, member, agreed.Role(m), label(a.Version))
		gauge(to, mHeLag, a.Unapplied(), member)
		if leader != nil {
			gauge(to, mHeBehind, a.Behind(leader), member)
		}
		gauge(to, mHeDB, a.DBSize, member, "file")
		gauge(to, mHeDB, a.DBInUse, member, "in_use")
		if a.Quota > 0 {
			gauge(to, mHeQuota, a.Quota, member)
		}
		if a.ClockKnown {
			gauge(to, mHeClock, a.Clock.Seconds(), member)
		}
	}
}

// label converts foreign text to a short label without control characters.
func label(s string) string {
	return term.Clean(strings.ToValidUTF8(s[:min(len(s), 128)], "?"))
}

// certificatesMax limits the series: a bundle can contain hundreds of certificates.
const certificatesMax = 64

// collectCertificates reports each certificate once, by subject and the start of its fingerprint.
func (h *healthState) collectCertificates(to sink) {
	// Forged certificates can have equal names: two equal series would make the whole scrape fail.
	seen := map[string]bool{}
	one := func(where string, c *x509.Certificate) {
		sum := sha256.Sum256(c.Raw)
		certificate := fmt.Sprintf("%s %s", label(c.Subject.CommonName), hex.EncodeToString(sum[:4]))
		if seen[certificate] || len(seen) >= certificatesMax {
			return
		}
		seen[certificate] = true
		timestamp(to, mHeExpires, c.NotAfter, certificate, label(where))
	}
	for _, a := range h.view.Answers {
		for _, c := range a.Certificates {
			one(a.Endpoint, c)
		}
	}
	for _, c := range h.certificates {
		if c.Leaf != nil {
			one(c.Where, c.Leaf)
		}
	}
	for _, c := range h.view.Shown {
		one("this client", c)
	}
}
