package health

import (
	"fmt"
	"time"

	"etcd-steward/internal/hint"
)

// FailingJob is a job of a master's stewardd whose every attempt has failed since a moment. What it says is
// shown, and never taken for a command.
type FailingJob struct {
	Host, Job string
	Since     time.Time
	Reason    string // a word of docs/reference/metrics.md
	Error     string
}

// jobNext is what to do about each reason.
var jobNext = map[string]hint.Text{
	"permission":    hint.Plain("on its host, check who owns the directory in the error: its user must be able to write there"),
	"disk-full":     hint.F("on its host, free space on the disk that holds the spool directory: {df -h}"),
	"certificates":  hint.F("on its host: {steward tls renew}; {systemctl status steward-renew.timer}"),
	"member":        hint.F("on its host: {steward recover}; {systemctl status steward-heal}"),
	"found-wanting": hint.F("{steward backup verify --all}"),
}

// causeJob and a reason are the cause of all jobs that fail for that reason.
const causeJob = "job: "

// cause returns "" for a reason that can stand for different errors.
func (f FailingJob) cause() Cause {
	if f.Reason == "other" || f.Reason == "refused" || f.Reason == "found-wanting" {
		return ""
	}
	return Cause(causeJob + f.Reason)
}

// jobs judges the masters' daemons by their own reports: the success of others hides a failure on one.
func (j *judge) jobs() {
	for _, f := range j.Jobs {
		j.add(Warning, "job-failing", 0, draft{
			Member: f.Host, Text: fmt.Sprintf("stewardd's job %s fails there (%s)", f.Job, f.Reason),
			Evidence: fmt.Sprintf("since %s: %s", f.Since.UTC().Format(time.RFC3339), f.Error),
			Next:     jobNext[f.Reason].Or(hint.F("on its host, check the log: {journalctl -u stewardd}")),
			Cause:    f.cause(),
		})
	}
}
