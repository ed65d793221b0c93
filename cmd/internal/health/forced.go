package health

import (
	"fmt"
	"slices"

	"etcd-steward/internal/hint"
)

// forced judges etcds with force-new-cluster, which is meant for one start.
func (j *judge) forced() {
	for _, e := range j.Forced {
		f := draft{
			Member: e.Name, Evidence: "set in " + e.Source,
			Next: hint.F("remove force-new-cluster from %s", e.Source),
			Text: "forms a new cluster at every start: that removes the other members and can lose writes",
		}
		restart := hint.Plain("restart this etcd")
		if e.Unit != "" { // systemd starts what it has read last, not what the file says now
			restart = hint.F("{systemctl daemon-reload} && {systemctl restart %s}", e.Unit)
		}
		switch {
		case e.Source == "":
			f.Evidence, f.Next = "the running process has force-new-cluster", restart
		case e.Running:
			f.Next = hint.F("%s; then %s", f.Next, restart)
		case e.Unit != "":
			f.Next = hint.F("%s; then {systemctl daemon-reload}", f.Next)
		}
		j.add(Critical, "force-new-cluster", 0, f)
	}
}

// keepForcedOut replaces the advice to start a member that has run as a cluster of its own. Its data say that
// the others were removed, and they stop when it tells them so.
func (j *judge) keepForcedOut() {
	for _, m := range j.agreed.Members {
		if j.Backup == nil || j.answers(m) || !slices.Contains(j.Backup.ForcedIDs, fmt.Sprintf("%016x", m.ID)) {
			continue
		}
		warning := hint.F("%s was forced to form a cluster of its own, so keep its etcd stopped: it would stop the others",
			j.name(m.ID))
		j.unite(causeForced, steps(warning, when("replace it", j.advice.Lost(m.ID)).Or(inAMinute)), "unreachable",
			"fault-tolerance")
	}
}
