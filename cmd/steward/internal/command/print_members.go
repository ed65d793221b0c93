package command

import (
	"fmt"
	"time"

	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
)

// MemberRow is one member as `member list` and `health` show it.
type MemberRow struct {
	ID         string    `json:"id"` // in hex
	Name       string    `json:"name"`
	PeerURLs   []string  `json:"peer_urls"`
	ClientURLs []string  `json:"client_urls"`
	Role       string    `json:"role"`             // leader, voter, learner
	Reachable  bool      `json:"reachable"`        // from here
	Unseen     bool      `json:"unseen,omitempty"` // not reachable from here, but it may well be in order
	Endpoint   string    `json:"endpoint,omitempty"`
	Problem    string    `json:"problem,omitempty"` // why it is not reachable, or which data it does not return
	Version    string    `json:"version,omitempty"`
	DBSize     int64     `json:"db_bytes,omitempty"`
	DBInUse    int64     `json:"db_in_use_bytes,omitempty"`
	Quota      int64     `json:"quota_bytes,omitempty"`
	Revision   int64     `json:"revision,omitempty"`
	Term       uint64    `json:"raft_term,omitempty"`
	Applied    uint64    `json:"raft_applied,omitempty"`
	Lag        uint64    `json:"lag_entries"` // behind the newest committed entry
	Expires    time.Time `json:"certificate_expires,omitzero"`
	Hash       string    `json:"hash,omitempty"`
	started    bool
}

// MemberRows returns the agreed members, and others that answer.
func MemberRows(v *probe.View) []MemberRow {
	agreed := v.Agreed()
	rows := []MemberRow{}
	shown := map[uint64]bool{}
	for _, m := range agreed.Members {
		shown[m.ID] = true
		rows = append(rows, newMemberRow(v, agreed, m))
	}
	for _, a := range v.Answering() {
		if shown[a.MemberID] {
			continue
		}
		shown[a.MemberID] = true
		m := probe.Member{ID: a.MemberID, ClientURLs: []string{a.Endpoint}, Learner: a.Learner}
		for _, l := range a.Members {
			if l.ID == a.MemberID {
				m = l
			}
		}
		row := newMemberRow(v, agreed, m)
		if a.ClusterID != agreed.ClusterID {
			row.Problem, row.Lag = fmt.Sprintf("member of another cluster, %016x", a.ClusterID), 0
		} else if agreed.Members != nil {
			row.Problem = "not a member according to the others"
		}
		rows = append(rows, row)
	}
	return rows
}

func newMemberRow(v *probe.View, agreed probe.Agreement, m probe.Member) MemberRow {
	row := MemberRow{
		ID: fmt.Sprintf("%016x", m.ID), Name: m.Name, PeerURLs: m.PeerURLs,
		ClientURLs: m.ClientURLs, Role: agreed.Role(m), started: m.Name != "",
	}
	if row.Role == "follower" {
		row.Role = "voter"
	}
	for _, a := range v.Answers {
		if a.Named == m.ID || a.MemberID == m.ID {
			for i, c := range a.Certificates {
				if i == 0 && (row.Expires.IsZero() || c.NotAfter.Before(row.Expires)) {
					row.Expires = c.NotAfter
				}
			}
			if a.Err != nil && row.Problem == "" {
				row.Problem = a.Err.Error()
			}
		}
	}
	a := v.ByID(m.ID)
	switch {
	case a == nil && !row.started:
		row.Problem = "never started"
	case a == nil && len(m.ClientURLs) == 0:
		row.Problem = "advertises no client URL"
	case a == nil && row.Problem == "":
		row.Problem = "not asked"
	}
	if a == nil {
		row.Unseen = v.Standings()[m.ID].IsHidden()
		return row
	}
	row.Reachable, row.Endpoint, row.Problem = true, a.Endpoint, ""
	if a.AuthErr != nil {
		row.Problem = a.AuthErr.Error()
	}
	row.Version, row.DBSize, row.DBInUse, row.Quota, row.Revision = a.Version, a.DBSize, a.DBInUse, a.Quota,
		a.Revision
	row.Term, row.Applied, row.Lag = a.Term, a.Applied, v.Lag(a)
	if a.Hash != nil {
		row.Hash = fmt.Sprintf("%08x", a.Hash.Sum)
	}
	return row
}

// Status returns whether the member answers, in a word or two.
func (r MemberRow) Status() string {
	switch {
	case r.Reachable:
		return "yes"
	case !r.started:
		return "never started"
	case r.Unseen:
		return "not here"
	}
	return "NO"
}

// Label returns the member's name, or its ID.
func (r MemberRow) Label() string {
	if r.Name != "" {
		return r.Name
	}
	return r.ID
}

// Certificate returns how long the certificate is still valid.
func (r MemberRow) Certificate(now time.Time) string {
	switch {
	case r.Expires.IsZero():
		return ""
	case r.Expires.Before(now):
		return "EXPIRED " + term.Age(now.Sub(r.Expires)) + " ago"
	}
	return term.Age(r.Expires.Sub(now))
}

// SizeOrNothing returns a size for a column; "" if it is unknown.
func SizeOrNothing(n int64) string {
	if n <= 0 {
		return ""
	}
	return term.Bytes(n)
}

// Number returns a number for a column; "" if the member does not answer.
func (r MemberRow) Number(n uint64) string {
	if !r.Reachable {
		return ""
	}
	return term.Count(int64(min(n, 1<<62)))
}

// ClusterState is a cluster in numbers.
type ClusterState struct {
	Voters    int  `json:"voters"`
	Learners  int  `json:"learners"`
	Up        int  `json:"up"`
	Quorum    int  `json:"quorum"`
	Tolerates int  `json:"tolerates"`  // further failures; negative without a quorum
	Commits   bool `json:"has_quorum"` // a member answered a linearizable read
	// Unseen counts the members that do not answer here and may well be in order.
	Unseen  int  `json:"unseen,omitempty"`
	atLeast bool // more voters than Up may be up
}

// ClusterStateOf counts the members of a view.
func ClusterStateOf(v *probe.View) ClusterState {
	s, agreed, standings := v.Votes(), v.Agreed(), v.Standings()
	out := ClusterState{
		Voters: s.Voters, Learners: s.Learners, Up: v.State().Up, Quorum: s.Quorum,
		Tolerates: s.Tolerates(), Commits: agreed.Quorum,
	}
	for _, m := range agreed.Members {
		standing := standings[m.ID]
		if standing.IsHidden() {
			out.Unseen++
		}
		if standing == probe.Heard && !m.Learner {
			out.Up++
		}
		out.atLeast = out.atLeast || standing == probe.Unseen && !m.Learner
	}
	if out.Unseen > 0 {
		out.Up = max(out.Up, out.Quorum)
		out.Tolerates = out.Up - out.Quorum
	}
	return out
}

// String returns how many further failures the cluster tolerates.
func (s ClusterState) String() string {
	if s.Unseen == 0 {
		return s.tolerance()
	}
	return s.tolerance() + "; " + term.Counted(s.Unseen, "member", "members") + " cannot be seen from here"
}

func (s ClusterState) tolerance() string {
	text := fmt.Sprintf("%s, %d up, quorum %d: ", term.Counted(s.Voters, "voter", "voters"), s.Up, s.Quorum)
	switch {
	case s.Voters == 0:
		return "the members are unknown"
	case s.atLeast:
		return fmt.Sprintf("%d voters, at least %d up: it has a quorum", s.Voters, s.Up)
	case !s.Commits && s.Up >= s.Quorum:
		return text + "NO QUORUM, although enough members are up"
	case !s.Commits:
		return text + "NO QUORUM, nothing can be written"
	case s.Tolerates <= 0:
		return text + "tolerates no further failure"
	}
	return text + "tolerates " + term.Counted(s.Tolerates, "more failure", "more failures")
}
