package source

import (
	"context"
	"fmt"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/daemon/status"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/wait"
)

// spooledFor returns the last revision of each timeline that waits in this machine's spool; none unless the
// newest change is to be restored.
func (src *Source) spooledFor(r *repo.Repo) map[object.Timeline]object.Revision {
	cl, _ := src.session.Config.Cluster(r.Cluster())
	if p := src.Point; cl == nil || src.use != Restoring ||
		(p.ID != "" || !isNewest(p)) && p.Revision != object.RevisionMax {
		return nil
	}
	return recorder.SpooledThrough(cl.ChangesDir())
}

// awaitSpool keeps a restore of the newest change from leaving out those that only this machine has: no
// upload can add them to the restored cluster. It waits while a daemon stores them. Otherwise a person
// chooses. waited is what the spool had before the store was listed, and so before an upload could hide it.
func (src *Source) awaitSpool(ctx context.Context, r *repo.Repo, waited map[object.Timeline]object.Revision,
) error {
	s := src.session
	var reached object.Revision
	var progressed time.Time
	for len(waited) > 0 {
		at, _ := src.locate(ctx, src.Repo) // its error is reported when the point is used
		if at == nil || at.Top >= waited[at.Timeline] {
			return nil
		}
		cause := fmt.Sprintf("changes up to revision %d are only in the spool of %s; the store ends at %d",
			waited[at.Timeline], session.Hostname(), at.Top)
		if at.Top > reached {
			reached, progressed = at.Top, time.Now()
		}
		daemon := status.Ask(ctx, s.Config.Listen).Cluster(r.Cluster())
		isUploading := daemon != nil && daemon.Recorder != nil && !src.FirstDown
		var err error
		switch {
		case src.spooledFor(r)[at.Timeline] <= at.Top: // they are stored by now: list once more
			waited = nil
		case s.Flags.DryRun:
			s.Alert("%s", cause)
			return nil
		case isUploading && time.Since(progressed) < markPatience:
			s.Caution("waiting for stewardd to store the changes in its spool")
			err = wait.Sleep(ctx, markPoll)
		default:
			var a session.Answer
			if a, err = s.Choose(ctx, cause, spoolAnswers(at, daemon != nil)...); a.Revision != 0 {
				src.Point = a.Instead(src.Point)
				return nil
			}
			progressed = time.Now()
		}
		if err == nil {
			src.inventory, err = timeline.TakeInventory(ctx, r)
		}
		if err != nil {
			return err
		}
		src.Repo, src.inventory.Unattended = src.inventory.Repo, src.takesDefault()
	}
	return nil
}

func spoolAnswers(at *point.Located, daemonRuns bool) []session.Answer {
	first := "`systemctl start stewardd` there"
	if daemonRuns {
		first = "stewardd has stored them (its log says why it has not)"
	}
	return []session.Answer{
		{Label: "to keep them, try again after " + first}, session.AnswerAt("to do without them", at),
	}
}
