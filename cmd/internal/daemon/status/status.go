package status

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"strconv"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/cmd/internal/health"
)

// Path is where stewardd serves the document.
const Path = "/status.json"

// Document is the status of a daemon.
type Document struct {
	Time     time.Time `json:"time"`
	Host     string    `json:"host"`
	Clusters []Cluster `json:"clusters"`
	// ConfigBad is set if the config on disk is invalid and an older one is in use.
	ConfigBad bool `json:"config_bad,omitempty"`
}

// Cluster is the status of one cluster.
type Cluster struct {
	Name string `json:"name"`
	// NotReady lists the reasons why backups are not reliable.
	NotReady []string `json:"not_ready,omitempty"`
	Jobs     []Job    `json:"jobs"`
	// Store is empty until it was read. Findings are those about its backups.
	Store    string           `json:"store,omitempty"`
	Findings []health.Finding `json:"findings,omitempty"`
	// ConfiguredStore is as the configuration has it. Outage is nil unless that store fails.
	ConfiguredStore string         `json:"configured_store,omitempty"`
	Outage          *health.Outage `json:"outage,omitempty"`
	// Recorder is nil if the daemon keeps no change log.
	Recorder *health.Recorder `json:"recorder,omitempty"`
	// View is the last survey of the members; nil before the first.
	View *View `json:"view,omitempty"`
}

// Job is the last result of a job.
type Job struct {
	Name string `json:"name"`
	// Succeeded is when this daemon last completed it; zero if never since its start.
	Succeeded time.Time `json:"succeeded,omitzero"`
	// Failing is when attempts began to fail; zero if the last one succeeded. docs/reference/metrics.md lists
	// the reasons.
	Failing time.Time `json:"failing_since,omitzero"`
	Reason  string    `json:"reason,omitempty"`
	Error   string    `json:"error,omitempty"`
}

// View is a survey of a cluster's members.
type View struct {
	At        time.Time `json:"at"`
	ClusterID string    `json:"cluster_id,omitempty"` // in hex
	Leader    string    `json:"leader,omitempty"`     // its ID in hex
	Term      uint64    `json:"raft_term,omitempty"`  // of the last survey that found a leader
	// Leaders are the last two that it has seen, the newest last.
	Leaders []string `json:"leaders,omitempty"`
	// Answered is the time of the last survey that a member answered.
	Answered time.Time `json:"answered,omitzero"`
	// LeaderChanged is when this daemon last saw a new leader or term; zero if never.
	LeaderChanged time.Time `json:"leader_changed,omitzero"`
	Members       []Member  `json:"members"`
	// Findings are explained in docs/reference/checks.md.
	Findings []Finding `json:"findings"`
}

// IsOf reports whether the view can be of a cluster. It has no ID while no member answers.
func (v *View) IsOf(cluster uint64) bool {
	id, err := strconv.ParseUint(v.ClusterID, 16, 64)
	return err != nil || id == cluster
}

// Member is one member and its URLs.
type Member struct {
	ID         string   `json:"id"` // in hex
	Name       string   `json:"name,omitempty"`
	Learner    bool     `json:"learner,omitempty"`
	Answers    bool     `json:"answers"`
	PeerURLs   []string `json:"peer_urls,omitempty"`
	ClientURLs []string `json:"client_urls,omitempty"`
}

// Finding is a current finding.
type Finding struct {
	Since time.Time `json:"since"`
	health.Finding
}

// maxDocument limits the response: any program may be listening there.
const maxDocument = 4 << 20

// LeaderAge returns how long ago the leader changed; 0 if unknown. If the current raft term differs from the
// one that the daemon knows, there was an election since a member last answered it.
func (c *Cluster) LeaderAge(term uint64, now time.Time) time.Duration {
	if c == nil || c.View == nil {
		return 0
	}
	at := c.View.LeaderChanged
	if seen := c.View.Term; seen != 0 && term != 0 && seen != term {
		at = cmp.Or(c.View.Answered, c.View.At)
	}
	ago := now.Sub(at)
	if at.IsZero() || ago < -time.Minute { // an impossible date
		return 0
	}
	return max(ago, time.Second)
}

const askTimeout = 2 * time.Second

// fetchDocument returns the document that is served at an address, or nil.
func fetchDocument(ctx context.Context, network, addr string) *Document {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://localhost"+Path, nil)
	if err != nil {
		return nil
	}
	transport := &http.Transport{ // without a proxy
		MaxResponseHeaderBytes: 64 << 10,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return dialDaemon(ctx, network, addr)
		},
	}
	defer transport.CloseIdleConnections()
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return nil
	}
	defer func() { _ = resp.Body.Close() }()
	var d Document
	if resp.StatusCode != http.StatusOK ||
		json.NewDecoder(io.LimitReader(resp.Body, maxDocument)).Decode(&d) != nil {
		return nil
	}
	return &d
}

// Cluster returns the cluster of that name; nil if the daemon does not know it, or if d is nil.
func (d *Document) Cluster(name string) *Cluster {
	if d == nil {
		return nil
	}
	for i := range d.Clusters {
		if d.Clusters[i].Name == name {
			return &d.Clusters[i]
		}
	}
	return nil
}

// maxReportAge is longer than the interval at which a daemon repeats its report: jobs of a removed host
// disappear.
const maxReportAge = 24 * time.Hour

// FailingJobs returns the jobs whose last attempt failed.
func FailingJobs(jobs []Job) []coord.FailingJob {
	all := []coord.FailingJob{}
	for _, j := range jobs {
		if !j.Failing.IsZero() {
			all = append(all, coord.FailingJob{
				Job: j.Name, Since: j.Failing.Truncate(time.Second), Reason: j.Reason, Error: j.Error,
			})
		}
	}
	return all
}

// Failing returns the jobs that fail on any master, from the reports in the store and from this machine's
// daemon, which may be unable to reach the store.
func Failing(shared []coord.Daemon, own coord.Daemon, now time.Time) (all []health.FailingJob) {
	own.At = now
	for i, d := range append([]coord.Daemon{own}, shared...) {
		if i > 0 && d.Host == own.Host || now.Sub(d.At).Abs() > maxReportAge {
			continue
		}
		for _, j := range d.Failing {
			all = append(all, health.FailingJob{
				Host: d.Host, Job: j.Job, Since: j.Since, Reason: j.Reason, Error: j.Error,
			})
		}
	}
	return all
}
