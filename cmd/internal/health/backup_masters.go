package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/hint"
)

// A Daemon is a stewardd, by its last report.
type Daemon struct {
	Host string
	At   time.Time
	// Its schedules and settings:
	Snapshots, Records, Verifies bool
}

const (
	// silentAfter is three times the interval at which a daemon repeats its report.
	silentAfter = 3 * time.Hour
	// retiredAfter is how long backups go on without a daemon until it counts as removed.
	retiredAfter = 24 * time.Hour
)

// Silent reports whether the daemon's report is overdue.
func (d Daemon) Silent(now time.Time) bool { return now.Sub(d.At) > silentAfter }

// judgeDaemons warns of daemons that have stopped. A member that never had one gets advice only: one daemon
// is enough for backups.
func (b backupJudge) judgeDaemons() {
	join := hint.F("{steward setup --join}")
	var hosts []string
	if b.WithoutDaemon != "" {
		hosts = append(hosts, b.WithoutDaemon)
		b.add(Warning, "daemon-none", 0, draft{
			Text: "stewardd does not run on this master", Evidence: "no answer on " + b.WithoutDaemon,
			Next: hint.F("{systemctl start stewardd}; if the machine is new: %s", join),
		})
	}
	for _, d := range b.Daemons {
		if d.Host == b.WithoutDaemon || b.Newest.Sub(d.At) > retiredAfter {
			continue
		}
		if d.Snapshots {
			hosts = append(hosts, d.Host)
		}
		if d.Silent(b.Read) {
			b.add(Warning, "daemon-silent", 0, draft{
				Text:     fmt.Sprintf("stewardd on %s last reported %s ago", d.Host, span(b.Now.Sub(d.At))),
				Evidence: "it reports every hour; a host that was removed is forgotten after a day",
				Next:     hint.F("on that host: {systemctl status stewardd}"),
			})
		}
	}
	// Without a kit or a member's name among the daemons, backups are taken from outside on purpose.
	if who := b.membersWithout(hosts); who != "" && len(hosts) > 0 &&
		(len(b.Kits) > 0 || slices.ContainsFunc(hosts, b.isMember)) {
		if slices.ContainsFunc(hosts, b.isMember) { // the others have been removed or moved
			hosts = slices.DeleteFunc(hosts, func(host string) bool { return !b.isMember(host) })
		}
		f := draft{
			Text: "no stewardd runs on " + who, Evidence: "backups depend on " + strings.Join(hosts, ", "),
			Next: hint.F("there: %s", join),
		}
		if i := slices.IndexFunc(b.Revoked, b.isMember); i >= 0 {
			f.Next = hint.F("%s is revoked, so type no secret there; reinstall it, then: {steward recover}",
				b.Revoked[i]).Elsewhere()
		}
		b.add(Info, "daemon-none", 0, f)
	}
}

// judgeKits gives no warning: a deployment tool may be able to set a machine up again.
func (b backupJudge) judgeKits() {
	hosts := slices.Clone(b.Kits)
	if b.WithoutKit != "" {
		hosts = append(hosts, b.WithoutKit)
		b.add(Info, "kit-none", 0, draft{
			Text:     "this master has no node kit: backups alone cannot restore an empty machine",
			Evidence: "no kit of " + b.WithoutKit + " in " + b.Store, Next: hint.F("{steward backup kit}"),
		})
	}
	if who := b.membersWithout(hosts); who != "" && len(b.Kits) > 0 {
		b.add(Info, "kit-none", 0, draft{
			Text:     "no node kit of " + who + ": backups alone cannot restore an empty machine",
			Evidence: "the store has kits of " + strings.Join(b.Kits, ", "),
			Next:     hint.F("there: {steward backup kit}"),
		})
	}
	if len(b.CAKeys) > 0 {
		b.add(Info, "kit-ca-keys", 0, draft{
			Text:     "the node kit lacks the CA keys: without them, lost masters cannot be restored",
			Evidence: strings.Join(b.CAKeys, ", "),
			Next:     hint.F("to include them, on each master: {steward setup --ca-keys}; if you keep them elsewhere: {steward setup --ca-keys=false}"),
		})
	}
}

// judgeMaster reports what remains after the setup of this master.
func (b backupJudge) judgeMaster() {
	for _, name := range b.Unprotected {
		b.add(Info, "etcd-unprotected", 0, draft{
			Text:     name + " runs on this machine too, and has no backups",
			Evidence: "it belongs to no configured cluster, and was not checked",
			Next:     hint.F("to back it up, on each master: {steward setup}; to check it: {steward health --etcd %s}", name),
		})
	}
	if b.Unpinned { // no warning: other masters may still have to join
		b.add(Info, "keys-unpinned", 0, draft{
			Text:     "no keys are pinned: verifications can be forged",
			Evidence: "trust.roster_key is set, but not trust.hosts",
			Next:     hint.F("when all masters have joined, on each: {steward setup --pin}"),
		})
	}
	if b.SharedWith != "" { // no warning: another program may carry the directory away
		b.add(Info, StoreShared, 0, draft{
			Text:     "the store is on etcd's disk: if that fails, data and backups are lost",
			Evidence: "on one file system with " + b.SharedWith,
			Next:     hint.Plain("use a store on another machine, or add one under copies (docs/backup/copies.md)"),
		})
	}
}

// memberNames returns the names of the members that have started.
func (b backupJudge) memberNames() (names []string) {
	for _, m := range b.agreed.Members {
		names = append(names, m.Name)
	}
	if names == nil {
		names = slices.Clone(b.Members)
	}
	slices.Sort(names)
	return slices.DeleteFunc(names, func(name string) bool { return name == "" })
}

func (b backupJudge) isMember(host string) bool { return hasHost(b.memberNames(), host) }

// membersWithout returns the members that are on none of the hosts, for a sentence; "" if there are none.
// Members that are not named after their hosts can only be counted.
func (b backupJudge) membersWithout(hosts []string) string {
	names := b.memberNames()
	if slices.ContainsFunc(hosts, b.isMember) {
		names = slices.DeleteFunc(names, func(n string) bool { return hasHost(hosts, n) })
		if b.countUnnamedMasters() >= len(names) { // only some members have the names of their hosts
			return ""
		}
		return strings.Join(names, ", ")
	}
	if len(hosts) >= len(names) {
		return ""
	}
	return fmt.Sprintf("%d of %d members", len(names)-len(hosts), len(names))
}

// countUnnamedMasters counts the hosts with a node kit and a working daemon that no member is named after.
func (b backupJudge) countUnnamedMasters() (n int) {
	for _, d := range b.Daemons {
		if d.Snapshots && !d.Silent(b.Read) && hasHost(b.Kits, d.Host) && !b.isMember(d.Host) {
			n++
		}
	}
	return n
}

// hasHost reports whether a name is among others, with or without its domain.
func hasHost(names []string, name string) bool {
	name = strings.ToLower(name) + "."
	return slices.ContainsFunc(names, func(other string) bool {
		other = strings.ToLower(other) + "."
		return strings.HasPrefix(name, other) || strings.HasPrefix(other, name)
	})
}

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
