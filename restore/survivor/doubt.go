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
	var writes audit.Writes
	// Entries that a snapshot from the leader has overridden stay in the files. etcd 3.4 notes no term.
	includes := log.span.end >= d.Applied.Index && log.continues(log.span.after) &&
		(d.Applied.Term == 0 || log.span.has(d.Applied))
	if includes && d.wal != "" {
		again := raftLog{visit: func(e *raftpb.Entry) error {
			at := Position{e.GetTerm(), e.GetIndex()}
			if e.GetType() == raftpb.EntryNormal && at.Index <= d.Applied.Index && log.span.has(at) {
				writes.Add(at.Index, e.GetData())
			}
			return ctx.Err()
		}}
		_ = again.read(d.wal) // damage lies behind these entries, and the first reading has reported it
	}
	return dbfile.Read(d.db, func(f *dbfile.File) error {
		r, err := audit.Check(ctx, f, &writes)
		d.Doubt, d.ComparedKeys, d.confirmed = r.Doubt, r.Compared, r.Confirmed > 0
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
