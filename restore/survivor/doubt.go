package survivor

import (
	"context"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"etcd-steward/backup/dbfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/survivor/internal/audit"
)

// audit compares the database with its own revisions, and with the part of a log that it includes.
func (d *Directory) audit(ctx context.Context, log *raftLog) error {
	var writes, later audit.Writes
	// Entries that a snapshot from the leader has overridden stay in the files. etcd 3.4 notes no term.
	includes := log.span.end >= d.Applied.Index && log.continues(log.span.after) &&
		(d.Applied.Term == 0 || log.span.has(d.Applied))
	if includes && d.wal != "" {
		again := raftLog{visit: func(e *raftpb.Entry) error {
			at := Position{e.GetTerm(), e.GetIndex()}
			switch {
			case e.GetType() != raftpb.EntryNormal || !log.span.has(at):
			case at.Index <= d.Applied.Index:
				writes.Add(at.Index, e.GetData())
			case d.Base != "":
				later.Add(at.Index, e.GetData())
			}
			return ctx.Err()
		}}
		_ = again.read(d.wal) // the first reading has reported any damage
	}
	return dbfile.Read(d.db, func(f *dbfile.File) error {
		r, err := audit.Check(ctx, f, &writes)
		d.Doubt, d.ComparedKeys = r.Doubt, r.Compared
		// An exported revision has later keys than its index says, and the log would apply them again.
		d.confirmed = r.Confirmed > 0 && r.EndsIn(&writes) && !r.EndsIn(&later)
		return err
	})
}

// checked says what the database has passed.
func (d *Directory) checked() string {
	if d.ComparedKeys == 0 {
		return "Checked: the database's pages and revisions. Its log has no write to compare it with."
	}
	return fmt.Sprintf("Checked: the database's pages and revisions, and %s against its log.",
		term.Counted(d.ComparedKeys, "key", "keys"))
}

// rescueAdvice begins with stopping etcd, since each of its starts overwrites pages that may still have data.
func (d *Directory) rescueAdvice(otherwise string) hint.Text {
	advice := hint.Plain("pass another member's directory with --from, or this one and an older snapshot: " +
		"--from DIR --from FILE; " + otherwise)
	if d.stop == "" {
		return advice
	}
	stop := hint.Plain("each start of etcd overwrites what can be saved, so first: " + d.stop)
	return hint.Join("; then ", stop, advice)
}

// refuseDoubt keeps wrong data from being restored without a reason.
func (d *Directory) refuseDoubt() error {
	if d.Doubt == "" {
		return nil
	}
	return fail.New(fail.Wanting, fmt.Errorf("the data of %s is damaged: %s", d.Path, d.Doubt),
		d.rescueAdvice(`to use what is left, add --force "REASON"`))
}
