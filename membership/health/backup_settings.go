package health

import (
	"strings"

	"etcd-steward/internal/aside"
	"etcd-steward/internal/hint"
)

// judgeSettings reports settings that belong to the cluster, and that machines have changed for themselves.
func (b backupJudge) judgeSettings() {
	facts := aside.Of(&b.Backup)
	if len(facts.Policies) > 1 {
		b.add(Warning, "retention-differs", 0, draft{
			Text:     "machines prune by different policies: a backup stays only if all keep it",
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
