package source

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/copies"
	"etcd-steward/backup/point"
	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/daemon/status"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
)

// An answer is a history that a person can choose.
type answer struct {
	point.Choice
	store string // "" for the one in use
}

// chooseTimeline turns the refusal of an undecided point into a question, and returns any other error.
func (src *Source) chooseTimeline(ctx context.Context, refusal error) error {
	open, ok := errors.AsType[*point.UndecidedError](refusal)
	if !ok {
		return refusal
	}
	var answers []answer
	for _, c := range open.Choices {
		answers = append(answers, answer{Choice: c})
	}
	_, err := src.ask(ctx, open.Cause, answers, fail.AdviceOf(refusal))
	return err
}

// chooseSide chooses between a copy and a first store that does not continue it.
func (src *Source) chooseSide(ctx context.Context, c *listedCopy) error {
	before, after, earlier := c.comparison.Before, c.comparison.After, src.Point
	onlyAfter := earlier.Time.After(before.Time) || earlier.Revision > before.Revision
	if src.takesDefault() && (onlyAfter || !src.needsFirst()) {
		src.session.Alert("the backups have a break in history: %s", c.cause())
		if onlyAfter {
			return nil
		}
		return src.useCopy(c)
	}
	if onlyAfter { // the copy's end is the nearest that it has
		earlier.Time, earlier.Revision, earlier.Timeline = time.Time{}, 0, before.Timeline
	}
	side := func(label, store string, end timeline.Side, at point.Point) answer {
		return answer{point.Choice{Label: label, State: end.String(), Seen: end.Time, Point: at}, store}
	}
	store, err := src.ask(ctx, c.cause(), []answer{
		side("before the break, in copy "+c.name, c.name, before, earlier),
		side("after the break, in the first store", copies.First, after, src.Point),
	}, hint.F("if the new history is intended, accept it with `%s`", timeline.AcceptCommand))
	switch {
	case err != nil:
		return err
	case store == copies.First:
		return session.SwitchStore(src.session, store)
	}
	return src.useCopy(c)
}

// ask sets the point that a person chooses, and returns its store. --yes is no answer.
func (src *Source) ask(ctx context.Context, cause string, answers []answer, otherwise hint.Text,
) (store string, _ error) {
	s := src.session
	s.Note("The backups have a break in history: %s.", cause)
	var commands []hint.Text
	for i, a := range answers {
		s.Note("  %d) %s: %s; %s ago", i+1, a.Label, a.State, term.Age(time.Since(a.Seen)))
		commands = append(commands, hint.F("%s:", a.Label), hint.F("  %s", src.commandFor(a)))
	}
	if !s.Interactive() || s.Flags.Yes {
		return "", session.WithLines(fail.Refused(
			errors.New("a break in history needs a decision; nothing was changed"),
			hint.F("type one of these; %s", otherwise)), commands)
	}
	n, err := src.session.Pick(ctx, "Use which history?", 1, len(answers))
	if err != nil {
		return "", err
	}
	src.Point = answers[n-1].Point
	return answers[n-1].store, nil
}

// chooseRevision asks before a restore to a time that has no certain revision. Without a person, that time is
// refused when it is used.
func (src *Source) chooseRevision(ctx context.Context) error {
	s := src.session
	if src.use != Restoring || src.Point.Time.IsZero() || !s.Interactive() || s.Flags.Yes {
		return nil
	}
	_, err := src.locate(ctx, src.Repo)
	undated, isUndated := errors.AsType[*changelog.UndatedError](err)
	if !isUndated {
		return nil
	}
	s.Note("%v.", undated)
	s.Note("To see the changes between them: %s", undated.Changes())
	n, err := src.session.Pick(ctx, "Restore which revision?", int(undated.Before), int(undated.After))
	if err == nil {
		p := &src.Point
		p.Timeline, p.Revision, p.Time = undated.Timeline, object.Revision(n), time.Time{}
	}
	return err
}

// commandFor returns the command as it was typed, with the flags that give an answer.
func (src *Source) commandFor(a answer) hint.Text {
	var args []string
	if a.store != "" {
		args = append(args, "--store", a.store)
	}
	at := a.Point
	if !src.session.Accepts("timeline") {
		return hint.F("{%s %s}", src.session.Rerun(), args)
	}
	if at.Timeline != (object.Timeline{}) {
		args = append(args, "--timeline", at.Timeline.String())
	}
	if at.Revision != 0 {
		args = append(args, "--to-revision", fmt.Sprint(at.Revision))
	}
	if !at.Time.IsZero() {
		args = append(args, "--to-time", at.Time.UTC().Format(time.RFC3339Nano))
	}
	return hint.F("{%s %s}", src.session.Rerun("to-time", "to-revision", "timeline"), args)
}

// chooseDespiteRevocation lets a person choose where a revocation excludes data of the point. A command that
// only reads says so, and goes on. --yes is no answer.
func (src *Source) chooseDespiteRevocation(ctx context.Context, r *repo.Repo) error {
	s := src.session
	for {
		err := point.CheckRevoked(ctx, src.Repo, src.Point, point.Options{Identities: s.TypedIdentities})
		open, isOpen := errors.AsType[*point.RevokedError](err)
		switch {
		case !isOpen:
			return err
		case s.Flags.DryRun, !src.putsBack && src.use != Restoring && src.use != Applying:
			s.Warn("%v", open)
			return nil
		case !s.Interactive() || s.Flags.Yes:
			return err
		}
		s.Note("A revocation needs a decision: %s.", open.Cause)
		choices := slices.DeleteFunc([]*point.Choice{open.Without, open.With},
			func(c *point.Choice) bool { return c == nil })
		for i, c := range choices {
			s.Note("  %d) %s: %s", i+1, c.Label, c.State)
		}
		n, err := s.Pick(ctx, "Restore which point?", 1, len(choices))
		if err != nil {
			return err
		}
		chosen, policy := choices[n-1], r.Trust()
		chosen.Point.Without = src.Point.Without
		src.Point = chosen.Point
		switch {
		case chosen == open.Without: // another revocation may apply to that point
		case open.IsVerified:
			policy.AllowUnsigned = trust.OnlyRevoked
			s.Flags.AllowUnsigned = trust.OnlyRevoked
			s.Line = s.Line.With(session.Valued("allow-unsigned", trust.OnlyRevoked))
			// The last listing has left those objects out.
			if src.inventory, err = timeline.TakeInventory(ctx, r); err != nil {
				return err
			}
			src.Repo = src.inventory.Repo
		default:
			policy.IgnoreUnverified, s.Flags.IgnoreUnverified = true, true
			s.Line = s.Line.With(session.Switch("ignore-unverified", true))
			return nil
		}
	}
}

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
