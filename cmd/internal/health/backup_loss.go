package health

import (
	"fmt"
	"slices"

	"etcd-steward/internal/hint"
)

// A KeyDrop is the deletion of more than half of the keys.
type KeyDrop struct {
	// Revision is the last one of Timeline that is known to have had Keys.
	Timeline       string
	Revision, Keys int64
	Left           int64
}

func (b backupJudge) judgeLoss() {
	if b.Lost == "" {
		return
	}
	accept := hint.F("to accept the loss: {steward backup create --adopt}")
	if len(b.Breaks) > 0 || slices.ContainsFunc(b.Copies, func(c Copy) bool { return c.Break != "" }) {
		// The same command would give up the earlier history.
		accept = hint.Plain("decide about the break in history before you accept the loss")
	}
	b.add(Critical, BackupLost, 0, draft{
		Text: "backups have vanished from the store", Evidence: b.Lost, NotReady: "backups lost: " + b.Lost,
		Next: hint.F("check that the store is mounted and who can delete in it, and put the backups back; %s", accept),
	})
}

// judgeDrop gives no warning: the deletion may be intended. At a break, the keys were lost, not deleted.
func (b backupJudge) judgeDrop() {
	d := b.Drop
	if d == nil || len(b.Breaks) > 0 {
		return
	}
	b.add(Info, "keys-dropped", 0, draft{
		Text:     fmt.Sprintf("most keys were deleted after revision %d", d.Revision),
		Evidence: fmt.Sprintf("the number of keys fell from %d to %d", d.Keys, d.Left),
		Next: hint.F("if that was a mistake: {steward restore plan --timeline %s --to-revision %d}",
			d.Timeline, d.Revision),
	})
}

// judgeSpool needs no store, whose outage is what fills the spool.
func (b backupJudge) judgeSpool() {
	if b.Spooled == "" {
		return
	}
	b.add(Warning, "record-spooled", 0, draft{
		Text: "recorded changes wait in this machine's spool: a restore would lack them", Evidence: b.Spooled,
		Next: hint.F("before a restore, let stewardd upload them: {systemctl start stewardd}"),
	})
}
