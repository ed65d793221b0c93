package health

import (
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/membership/pki/check"
)

// UpkeepFacts are those of one repository.
type UpkeepFacts struct {
	// Plan is the unfinished one; nil if there is none, and without a phase if it is unread.
	Plan *plan.Status
	// Policies describe the retention policies that daemons prune by, each with its hosts.
	Policies []string
	// Senders are the masters that have lately said what they send.
	Senders []MessageSender
	// Rename is nil unless this machine has lately backed up the same etcd under another name.
	Rename *ClusterRename
}

// A ClusterRename is a change of a cluster's name, which begins a new repository.
type ClusterRename struct {
	// Name and Repository are the earlier ones.
	Name, Repository string
	// NeedsSetup reports that the configured join code has no roster under the new name.
	NeedsSetup bool
}

// A MessageSender is a master, by whether it sends notifications and pings.
type MessageSender struct {
	Host            string
	Notifies, Pings bool
}

// judgeSettings reports settings that belong to the cluster, and that machines have changed for themselves.
func (b backupJudge) judgeSettings() {
	facts := &b.Upkeep
	if len(facts.Policies) > 1 {
		b.add(Warning, "retention-differs", 0, draft{
			Text:     "machines prune by different policies: each rule has the largest of their values",
			Evidence: strings.Join(facts.Policies, "; "),
			Next:     hint.F("set the same retention and snapshot.timezone on each, then: {systemctl reload stewardd}"),
		})
	}
	b.judgeSenders()
	r := facts.Rename
	if r == nil {
		return
	}
	severity, f := Info, draft{
		Text:     "the cluster was renamed: a recovery card of " + r.Name + " is stale",
		Evidence: "that card restores from " + r.Repository + ", where this machine no longer stores or prunes",
		Next:     hint.F("save the new card: {steward setup --card}; the earlier backups: {steward backup list --cluster %s}", r.Name),
	}
	if r.NeedsSetup {
		severity = Warning
		f.Next = hint.F("to go back, set the name %s again, then: {systemctl reload stewardd}; to keep the new name, for a new card and join code, on one master: {steward setup}; then on the others: {steward setup --join}", r.Name)
	}
	b.add(severity, "cluster-renamed", 0, f)
}

// judgeSenders leaves out the masters that publish nothing, of which it cannot tell.
func (b backupJudge) judgeSenders() {
	all := slices.Clone(b.Upkeep.Senders)
	// Members can be named unlike their hosts. So a host counts as removed only if each member has another.
	hosts, names := hostsOf(all), b.memberNames()
	if len(names) > 0 && !slices.ContainsFunc(names, func(n string) bool { return !hasHost(hosts, n) }) {
		all = slices.DeleteFunc(all, func(s MessageSender) bool { return !b.isMember(s.Host) })
	}
	var lacks, have, files []string
	for _, c := range []struct {
		what, file string
		sends      func(MessageSender) bool
	}{
		{"notifications", "notify-urls", func(s MessageSender) bool { return s.Notifies }},
		{"pings", "ping-url", func(s MessageSender) bool { return s.Pings }},
	} {
		silent := hostsOf(slices.DeleteFunc(slices.Clone(all), c.sends))
		sending := slices.DeleteFunc(hostsOf(all), func(h string) bool { return slices.Contains(silent, h) })
		if len(silent) > 0 && len(sending) > 0 {
			lacks = append(lacks, "no "+c.what+" from "+strings.Join(silent, ", "))
			have = append(have, c.what+" come from "+strings.Join(sending, ", "))
			files = append(files, c.file)
		}
	}
	where := " in /etc/steward/credentials"
	if b.pods() != nil {
		where = " in the Secret, and restart stewardd"
	}
	if len(files) > 0 {
		b.add(Warning, "notify-differs", 0, draft{
			Text: "masters differ: " + strings.Join(lacks, "; "), Evidence: strings.Join(have, "; "),
			Next: hint.Plain("give each master the same " + strings.Join(files, " and ") + where),
		})
	}
}

func hostsOf(all []MessageSender) (hosts []string) {
	for _, s := range all {
		hosts = append(hosts, s.Host)
	}
	slices.Sort(hosts)
	return hosts
}

// judgeCredentials gives a token the periods of a certificate. A token is never critical: `steward recover`
// would not call the cluster whole, and the end of the backups has findings of its own.
func (b backupJudge) judgeCredentials() {
	facts := b.Credentials
	if len(facts.Unused) > 0 {
		b.add(Info, "credential-unused", 0, draft{
			Text: "the configuration has no use for some credentials", Evidence: strings.Join(facts.Unused, ", "),
			Next: hint.Plain("remove those files, or complete their settings (docs/reference/configuration.md)"),
		})
	}
	for _, t := range facts.Tokens {
		p, due := check.Dates(&x509.Certificate{NotAfter: t.End}, false, b.Now)
		whose, when := "the store", "expires in "+span(t.End.Sub(b.Now))
		if t.Copy != "" {
			whose = "copy " + t.Copy
		}
		if p.Fails {
			when = "has expired"
		}
		if due {
			b.add(min(severityOf[p.Level], Warning), "token-expires", 0, draft{
				Text: "the SAS token of " + whose + " " + when, Evidence: "until " + t.End.Format(time.RFC3339),
				Next: hint.Plain("on each master, save a new token in " + t.File),
			})
		}
	}
}

// An UntrustedKey signs this machine's backups, and is neither pinned nor on the roster.
type UntrustedKey struct {
	Host, Key string
	// Roster and List report that the configuration has a roster, or a list of allowed signers.
	Roster, List bool
	// Revoked is the refusal of a backup, if the key was trusted once.
	Revoked error
}

// judgeOwnKey leaves stewardd ready: with a flag, these backups can be restored.
func (b backupJudge) judgeOwnKey() {
	k := b.UntrustedKey
	if k == nil {
		return
	}
	f := draft{
		Text:     "this host's signing key is not trusted: other machines would not restore its backups",
		Evidence: fmt.Sprintf("no pin or roster has %s %s", k.Host, k.Key),
	}
	switch {
	case k.Revoked != nil:
		f.Evidence, f.Next = fmt.Sprintf("%s %s is revoked", k.Host, k.Key), fail.AdviceOf(k.Revoked)
	case k.Roster:
		f.Next = hint.F("with the join code: {steward setup --join}")
	case k.List:
		f.Next = hint.F("where the operator's key is: {steward backup trust add %s %s}", k.Host, k.Key)
	default:
		f.Next = hint.F("add %q to trust.hosts on every machine and on the recovery card; then: {systemctl reload stewardd}",
			k.Host+" "+k.Key)
	}
	b.add(Warning, "key-untrusted", 0, f)
}

// judgeRevocations leaves stewardd ready: anybody who can write to the store can cause this finding.
func (b backupJudge) judgeRevocations() {
	if len(b.Unverified) == 0 {
		return
	}
	evidence := b.Unverified[0]
	if more := len(b.Unverified) - 1; more > 0 {
		evidence += fmt.Sprintf("; and %d more", more)
	}
	b.add(Warning, "revocation-unverified", 0, draft{
		Text: "the store has an unverified revocation: a restore may stop and ask about it", Evidence: evidence,
		Next: hint.F("confirm or dismiss it: {steward backup trust list}"),
	})
}

func (b backupJudge) judgeExampleKeys() {
	if len(b.ExampleKeys) == 0 {
		return
	}
	b.add(Warning, "example-keys", 0, draft{
		Text:     "the configuration has keys of the example: strangers could decrypt or sign backups",
		Evidence: "in " + strings.Join(b.ExampleKeys, ", "),
		Next:     hint.F("replace or remove them on every machine and on the recovery card; then: {systemctl reload stewardd}"),
	})
}

// Copy is what is known of a further store, compared with the first one.
type Copy struct {
	Name, Store string
	Err         error // why it cannot be compared; the fields below are empty then
	// Break says why the first store does not continue the history in the copy; "" if nothing says so.
	Break string
	// At least Waiting backups and segments await copying, the oldest one since Since.
	Waiting int
	Since   time.Time
	Limit   time.Duration // how long it can wait
}

// judgeCopies judges the further stores. Only a break is critical: otherwise the first store has the backups.
func judgeCopies(j *judge) {
	for _, c := range j.Copies {
		switch lag := j.Now.Sub(c.Since); {
		case c.Break != "":
			j.add(Critical, HistoryBreak, 0, draft{
				Text: "the first store does not continue copy " + c.Name + ": data may be lost", Evidence: c.Break,
				Next: hint.F("to get the earlier data back: {steward restore plan --store %s}; to accept the new history: {steward backup create --adopt}",
					c.Name),
			})
		case fail.ExitCode(c.Err) == fail.Unsafe:
			j.add(Warning, "copy-store", 0, draft{
				Text: "copy " + c.Name + " receives no backups", Evidence: c.Err.Error(),
				Next: fail.AdviceOf(c.Err).Or(hint.F("{steward backup copy --to %s}", c.Name)),
			})
		case c.Err != nil:
			j.add(Warning, "copy-store", 0, draft{
				Text: "copy " + c.Name + " cannot be checked", Evidence: c.Err.Error(),
				Next: hint.F("{steward backup list --store %s}", c.Name),
			})
		case c.Waiting > 0 && lag > c.Limit:
			j.add(Warning, "copy-lag", 0, draft{
				Text: fmt.Sprintf("copy %s is %s behind", c.Name, span(lag)),
				Evidence: fmt.Sprintf("backups and segments missing from %s: %d or more; at most %s is expected",
					c.Store, c.Waiting, span(c.Limit)),
				Next: hint.F("{steward backup copy --to %s}", c.Name),
			})
		}
	}
}
