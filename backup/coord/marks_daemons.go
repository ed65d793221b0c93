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
