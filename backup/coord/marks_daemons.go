package coord

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

const (
	daemonsPrefix = object.CoordinationPrefix + "daemons/"
	daemonFormat  = 1

	// Bounds of a report, which can have any content.
	maxDaemons   = 32
	maxJobs      = 16
	maxDaemonDoc = 16 << 10
	maxJobText   = 400
)

// Daemon is the report of one host's stewardd about its failing jobs. It is for people only.
type Daemon struct {
	Host    string       `json:"host"`
	At      time.Time    `json:"at"`
	Failing []FailingJob `json:"failing"`
}

// FailingJob is a job that has failed in every attempt since a time.
type FailingJob struct {
	Job    string    `json:"job"`
	Since  time.Time `json:"since"`
	Reason string    `json:"reason"` // a word of docs/reference/metrics.md
	Error  string    `json:"error"`
}

var wordForm = regexp.MustCompile(`^[a-z0-9][a-z0-9-]{0,63}$`)

func daemonKey(host string) string { return daemonsPrefix + host + ".json" }

func parseDaemonKey(key string) (string, error) {
	return object.ParseDocumentKey(key, daemonsPrefix,
		func(host string) (string, error) { return host, trust.ValidateHost(host) }, daemonKey)
}

// PutDaemon replaces the report of a host's daemon.
func (m Marks) PutDaemon(ctx context.Context, d Daemon) error {
	key := daemonKey(d.Host)
	_, err := parseDaemonKey(key)
	var doc []byte
	if err == nil {
		doc, err = m.docs.Seal(key, "daemon", daemonFormat, d)
	}
	if err == nil {
		_, err = m.docs.Write(ctx, key, doc, store.PutOptions{})
	}
	if err != nil {
		return fmt.Errorf("report this daemon's jobs: %w", err)
	}
	return nil
}

// Daemons returns the latest reports of all hosts. It ignores those that are damaged, unreadable, too large,
// or in the name of another host.
func (m Marks) Daemons(ctx context.Context) (all []Daemon, err error) {
	listed, err := object.ListNamed(ctx, m.docs, daemonsPrefix, parseDaemonKey)
	if err != nil {
		return nil, err
	}
	for _, report := range listed {
		if len(all) == maxDaemons {
			break
		}
		if report.Size > maxDaemonDoc {
			continue
		}
		doc, err := m.docs.Read(ctx, report.Key)
		if err != nil && !object.Unusable(err) {
			return all, fmt.Errorf("read %s: %w", report.Key, err)
		}
		var d Daemon
		if err != nil || object.Unseal("daemon", daemonFormat, doc, &d) != nil || d.Host != report.ID ||
			!d.isPlausible() {
			continue
		}
		switch signed, believed := m.docs.BelievedBy(ctx, trust.Host, report.Key, doc, report.Modified); {
		case !believed:
		case !m.reportsFor(signed, d.Host):
			signed.State = trust.Forged
			m.docs.Ignore(report.Key, signed)
		default:
			all = append(all, d)
		}
	}
	return all, nil
}

func (d Daemon) isPlausible() bool {
	return len(d.Failing) <= maxJobs && !slices.ContainsFunc(d.Failing, func(j FailingJob) bool {
		return !wordForm.MatchString(j.Job) || !wordForm.MatchString(j.Reason) || len(j.Error) > maxJobText
	})
}

const (
	findingsPrefix = object.CoordinationPrefix + "findings/"
	findingsFormat = 1

	// Bounds of a report, which can have any content.
	maxFindings    = 24
	maxFindingsDoc = 64 << 10
	maxAgeLimit    = 62 * 24 * 60 * 60 // seconds
	// hostGoneAfter is how much older than the newest report that of a removed host is.
	hostGoneAfter = 24 * time.Hour
)

// DaemonFindings is what one host's stewardd has found, and what its configuration expects of the backups.
// It is not a part of Daemon, because older programs refuse a document with fields that they do not know.
type DaemonFindings struct {
	Host string    `json:"host"`
	At   time.Time `json:"at"`
	// Surveys reports that the daemon surveys the members. Otherwise it knows only failing jobs.
	Surveys bool `json:"surveys"`
	Records bool `json:"records"` // it keeps a change log
	// BackupMaxAge and VerifiedMaxAge are in seconds; 0 if the daemon has no such schedule.
	BackupMaxAge   int64     `json:"backup_max_age"`
	VerifiedMaxAge int64     `json:"verified_max_age"`
	Findings       []Finding `json:"findings"` // the worst first
}

// A Finding is a problem that a daemon has found. It has no next command: nothing in the store is advice.
type Finding struct {
	Severity string `json:"severity"` // info, warning or critical
	Kind     string `json:"kind"`     // a word of docs/reference/checks.md
	Member   string `json:"member,omitempty"`
	Text     string `json:"text"`
}

func findingsKey(host string) string { return findingsPrefix + host + ".json" }

func parseFindingsKey(key string) (string, error) {
	return object.ParseDocumentKey(key, findingsPrefix,
		func(host string) (string, error) { return host, trust.ValidateHost(host) }, findingsKey)
}

// PutFindings replaces the findings of a host's daemon. It stores the first 24, and shortens long texts.
func (m Marks) PutFindings(ctx context.Context, d DaemonFindings) error {
	d.At = d.At.UTC().Truncate(time.Second)
	d.BackupMaxAge, d.VerifiedMaxAge = min(d.BackupMaxAge, maxAgeLimit), min(d.VerifiedMaxAge, maxAgeLimit)
	d.Findings = append([]Finding{}, d.Findings[:min(len(d.Findings), maxFindings)]...)
	for i, f := range d.Findings {
		d.Findings[i].Member, d.Findings[i].Text = boundedText(f.Member), boundedText(f.Text)
	}
	if !d.isPlausible() {
		return fmt.Errorf("publish findings: invalid report %+v", d)
	}
	key := findingsKey(d.Host)
	doc, err := m.docs.Seal(key, "findings", findingsFormat, d)
	if err == nil {
		_, err = m.docs.Write(ctx, key, doc, store.PutOptions{})
	}
	if err != nil {
		return fmt.Errorf("publish findings: %w", err)
	}
	return nil
}

// Findings returns the reports of up to 32 hosts, without those that are a day older than the newest one.
// unusable are the hosts whose reports are damaged, unreadable, not trusted or too many: their findings are
// unknown. A report's time is never after the store received it, within object.SkewMax.
func (m Marks) Findings(ctx context.Context) (all []DaemonFindings, unusable []string, err error) {
	listed, err := object.ListNamed(ctx, m.docs, findingsPrefix, parseFindingsKey)
	if err != nil {
		return nil, nil, err
	}
	slices.SortStableFunc(listed,
		func(a, b object.Named[string]) int { return b.Modified.Compare(a.Modified) })
	for i, report := range listed {
		if listed[0].Modified.Sub(report.Modified) > hostGoneAfter {
			break
		}
		if i >= maxDaemons || report.Size > maxFindingsDoc {
			unusable = append(unusable, report.ID)
			continue
		}
		doc, err := m.docs.Read(ctx, report.Key)
		if err != nil && !object.Unusable(err) {
			return nil, nil, fmt.Errorf("read %s: %w", report.Key, err)
		}
		if d, ok := m.believedFindings(ctx, report, doc); ok {
			all = append(all, d)
		} else {
			unusable = append(unusable, report.ID)
		}
	}
	return all, unusable, nil
}

func (m Marks) believedFindings(ctx context.Context, report object.Named[string], doc []byte) (
	d DaemonFindings, ok bool,
) {
	if object.Unseal("findings", findingsFormat, doc, &d) != nil || d.Host != report.ID || !d.isPlausible() {
		return d, false
	}
	signed, ok := m.docs.BelievedBy(ctx, trust.Host, report.Key, doc, report.Modified)
	if ok && !m.reportsFor(signed, d.Host) {
		signed.State, ok = trust.Forged, false
		m.docs.Ignore(report.Key, signed)
	}
	if d.At.After(report.Modified.Add(object.SkewMax)) {
		d.At = report.Modified.UTC()
	}
	return d, ok
}

// reportsFor reports whether a signer can be the daemon of a host. Unlike a pause, a report holds nothing
// back, so a pinned pod can make it under the name of an unpinned node.
func (m Marks) reportsFor(signed trust.Verdict, host string) bool {
	return m.docs.SpeaksFor(signed, host) || !m.docs.Trust.Ring.HasHost(host)
}

func (d DaemonFindings) isPlausible() bool {
	return trust.ValidateHost(d.Host) == nil && d.At.Unix() > 0 && len(d.Findings) <= maxFindings &&
		min(d.BackupMaxAge, d.VerifiedMaxAge) >= 0 && max(d.BackupMaxAge, d.VerifiedMaxAge) <= maxAgeLimit &&
		!slices.ContainsFunc(d.Findings, func(f Finding) bool {
			return !slices.Contains([]string{"info", "warning", "critical"}, f.Severity) ||
				!wordForm.MatchString(f.Kind) || f.Member != boundedText(f.Member) ||
				f.Text != boundedText(f.Text)
		})
}
