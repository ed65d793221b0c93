package command

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/keydrop"
	"etcd-steward/internal/backup/lineage"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
)

// A historyOption is one side of a break, with the restore point that it offers.
type historyOption struct {
	label string
	side  lineage.Side
	point point.Point
}

// Decided is Point, followed by ChooseHistory.
func (o *PointOptions) Decided(ctx context.Context, s *Session, r *repo.Repo) (point.Point, error) {
	at, err := o.Point(s.Call)
	if err != nil {
		return at, err
	}
	return o.ChooseHistory(ctx, s, r, at)
}

// ChooseHistory lets a person decide on which side of a break a point lies, unless that is clear. Commands
// that change something call it. --yes is no answer, and a dry run takes the default of those that only read.
func (o *PointOptions) ChooseHistory(ctx context.Context, s *Session, r *repo.Repo, at point.Point,
) (point.Point, error) {
	if s.Flags.DryRun || at.Timeline != (object.Timeline{}) || at.ID != "" && at.ID != point.Newest {
		return at, nil
	}
	h, err := readTimelines(ctx, r)
	if h == nil {
		return at, err
	}
	breaks := slices.DeleteFunc(h.Open(), func(b lineage.Break) bool { return !b.After.BackedUp() })
	if len(breaks) == 0 {
		return at, nil
	}
	options := historyOptions(ctx, r, breaks, at)
	if options == nil {
		return at, nil
	}
	s.Note("The backups have a break in history: %s.", breaks[0].Cause)
	var commands []hint.Text
	for i, option := range options {
		s.Note("  %d) %s: %s", i+1, option.label, option.side)
		commands = append(commands, hint.F("%s:", option.label), hint.F("  %s", o.repeatAt(s.Call, option.point)))
	}
	if !s.Interactive() || s.Flags.Yes {
		return at, &longHintError{
			fail.Refused(errors.New("a break in history needs a decision; nothing was changed"),
				hint.F("type one of these; if the new history is intended, accept it with `%s`",
					hint.Parse(lineage.AcceptCommand))),
			commands,
		}
	}
	word, err := Typed(ctx, s.Call, func() (string, error) {
		return term.Ask(s.Stdin, s.Stderr, fmt.Sprintf("Use which history? [1-%d]", len(options)))
	})
	if err != nil {
		return at, err
	}
	if n, _ := strconv.Atoi(word); n >= 1 && n <= len(options) {
		return options[n-1].point, nil
	}
	return at, fail.New(fail.Failed, errors.New("aborted; nothing was changed"), "")
}

// readTimelines returns nil if there are no two to compare.
func readTimelines(ctx context.Context, r *repo.Repo) (*lineage.History, error) {
	c, err := repo.BackupCatalog(ctx, r)
	if err != nil || len(lineage.Timelines(c)) < 2 {
		return nil, err
	}
	return lineage.Read(ctx, r, c)
}

// historyOptions returns the earlier history and the later ones; nil if only the earlier one has the point.
func historyOptions(ctx context.Context, r *repo.Repo, breaks []lineage.Break, at point.Point,
) []historyOption {
	before := breaks[0].Before
	if !at.Time.IsZero() && !at.Time.After(before.Time) && at.Time.Before(breaks[0].Began) {
		return nil
	}
	if at.Revision != 0 {
		l, err := point.Locate(ctx, r, at, point.Options{})
		isAfter := func(b lineage.Break) bool { return b.After.Timeline == l.Timeline }
		if err == nil && !slices.ContainsFunc(breaks, isAfter) {
			return nil
		}
	}
	earlier := at
	if at.Time.After(before.Time) || at.Revision > before.Revision { // its end is the nearest that it has
		earlier.Time, earlier.Revision = time.Time{}, 0
	}
	earlier.Timeline = before.Timeline
	options := []historyOption{{"before the break", before, earlier}}
	for _, b := range breaks {
		at.Timeline = b.After.Timeline
		options = append(options, historyOption{"after the break", b.After, at})
	}
	return options
}

// repeatAt returns the command as it was typed, for a point on a timeline.
func (o *PointOptions) repeatAt(c *Call, at point.Point) hint.Text {
	args := []string{"--timeline", at.Timeline.String()}
	if at.Revision != 0 {
		args = append(args, "--to-revision", fmt.Sprint(at.Revision))
	}
	if !at.Time.IsZero() {
		args = append(args, "--to-time", at.Time.UTC().Format(time.RFC3339Nano))
	}
	return hint.F("{%s %s}", c.Again(&o.Time, &o.Revision, &o.Timeline), args)
}

// WarnOfBreaks says that a backup that has just been taken is not what a restore would use. An error means
// that this is unknown.
func WarnOfBreaks(ctx context.Context, s *Session, r *repo.Repo) (warned bool, err error) {
	h, err := readTimelines(ctx, r)
	if h == nil {
		return false, err
	}
	breaks := h.Open()
	switch why := h.Unchecked(); {
	case !h.Established():
		return false, errors.New("no manifest is readable and trusted")
	case len(breaks) == 0 && why != "":
		s.Note("WARNING: data may be lost: %s", why)
		s.Note("if this cluster has the right data, repeat the command with --adopt")
		return true, errors.New(why)
	case len(breaks) == 0:
		return false, nil
	}
	s.Note("WARNING: the backups have a break in history: %s", breaks[0].Cause)
	s.Note("  before the break: %s", breaks[0].Before)
	for _, b := range breaks {
		s.Note("  after the break: %s", b.After)
	}
	s.Note("if data were lost: %s", hint.F("{steward restore plan %s}", s.StoreArgs()))
	s.Note("if this cluster has the right data, repeat the command with --adopt")
	return true, nil
}

// explainPatience bounds the record of a restore that needs no store.
const explainPatience = 5 * time.Second

// ExplainRestore records a restore that has not read the store, so that its cluster is no break in history.
func ExplainRestore(ctx context.Context, s *Session, id object.ClusterID, rev object.Revision) bool {
	if s.Config.Store == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, explainPatience)
	defer cancel()
	r, err := ReachRepository(ctx, s.Silent())
	if err != nil {
		return false
	}
	_, used := r.Identity()
	return used && lineage.NoteRestore(ctx, r, id, rev) == nil
}

// ExplainRestart is ExplainRestore for the cluster that runs now, under its old ID.
func ExplainRestart(ctx context.Context, s *Session, access probe.Access, rev int64) {
	if s.Config.Store == "" {
		return
	}
	v, err := probe.Look(ctx, access, probe.Options{})
	if err != nil || !ExplainRestore(ctx, s, object.ClusterID(v.Agreed().ClusterID), object.Revision(rev)) {
		s.Note("the store does not know of this restore; if health reports a break, type: %s",
			hint.Parse(lineage.AcceptCommand))
	}
}

// dropPatience bounds the search for lost keys: somebody is waiting to restore a cluster.
const dropPatience = 10 * time.Second

// WarnOfDrop says so if a restore point has lost most of its keys.
func WarnOfDrop(ctx context.Context, c *Call, at *point.Located, o backup.ViewOptions) {
	ctx, cancel := context.WithTimeout(ctx, dropPatience)
	defer cancel()
	switch d, err := keydrop.Find(ctx, at, o); {
	case err != nil:
		c.Note("not checked whether most keys were deleted before this point: %v", err)
	case d != nil:
		c.Note("WARNING: MOST KEYS ARE GONE at this point: %d of %d are left.", d.Left, d.Before.Keys)
		c.Note("  Before the drop: --timeline %s --to-revision %d", at.Timeline, d.Before.Revision)
	}
}
