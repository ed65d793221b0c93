package health

import (
	"crypto/x509"
	"strings"
	"time"

	"etcd-steward/internal/aside"
	"etcd-steward/internal/hint"
	"etcd-steward/membership/pki/check"
)

// judgeSettings reports settings that belong to the cluster, and that machines have changed for themselves.
func (b backupJudge) judgeSettings() {
	facts := aside.Of(&b.Backup)
	if len(facts.Policies) > 1 {
		b.add(Warning, "retention-differs", 0, draft{
			Text:     "machines prune by different policies: each rule has the largest of their values",
			Evidence: strings.Join(facts.Policies, "; "),
			Next:     hint.F("set the same retention and snapshot.timezone on each, then: {systemctl reload stewardd}"),
		})
	}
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

// judgeCredentials gives a token the periods of a certificate. A token is never critical: `steward recover`
// would not call the cluster whole, and the end of the backups has findings of its own.
func (b backupJudge) judgeCredentials() {
	facts := aside.Of(&b.Backup).Credentials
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
