package backupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/pruning"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/input"
	"etcd-steward/internal/term"
)

type keepOptions struct {
	typed, note string // typed is the length as it was typed
	length      time.Duration
}

func keepCommand() *command.Spec {
	o := new(keepOptions)
	return &command.Spec{
		Name:     "keep",
		Summary:  "keep a backup beyond the retention",
		Args:     "ID|newest",
		Help:     `No prune removes the backup until the time is over, or it is released. A longer keep stays.`,
		Examples: []string{`steward backup keep newest --for 90d --note "before 1.35"`},
		Flags:    o.flags("for"),
		Uses:     command.Store,
		Changes:  session.ChangesBackups,
		Run:      o.run,
	}
}

func releaseCommand() *command.Spec {
	return &command.Spec{
		Name:     "release",
		Summary:  "leave a kept backup to the retention again",
		Args:     "ID",
		Help:     `The next prune may remove the backup. Releasing needs the janitor's right to delete.`,
		Details:  `An imported file whose date is a guess stays until you release it. See docs/start/from-cron.md.`,
		Examples: []string{"steward backup release 01K3ABCDEFGHJKMNPQRSTVWXYZ"},
		Uses:     command.Store,
		Changes:  session.ChangesBackups,
		Run:      release,
	}
}

func (o *keepOptions) flags(name string) []*command.Flag {
	return []*command.Flag{
		command.String(&o.typed, name, "keep the backup for this `DURATION` from now, as in 90d"),
		command.String(&o.note, "note", "`TEXT` that says why it is kept; not encrypted"),
	}
}

// onlyM matches a duration in which people mean months by the m of minutes.
var onlyM = regexp.MustCompile(`^\s*[\d.]+\s*m\s*$`)

func (o *keepOptions) check(c *command.Call) (err error) {
	flag := c.FlagName(&o.typed)
	if o.length, err = input.ParseDuration(o.typed); !c.Given(&o.typed, &o.note) {
		return nil
	}
	switch {
	case o.typed == "":
		return c.Usage("--note needs %s", flag)
	case err != nil:
		return c.Usage("%s: %v", flag, err)
	case onlyM.MatchString(o.typed):
		return c.Usage("%s: duration %q is ambiguous: write minutes as min, and months in days", flag, o.typed)
	case o.length < time.Minute:
		return c.Usage("%s %s: want a minute or more, as in 90d", flag, o.typed)
	case !utf8.ValidString(o.note) || utf8.RuneCountInString(o.note) > retention.KeepNoteMax:
		return c.Usage("--note: want at most %d characters, in UTF-8", retention.KeepNoteMax)
	}
	return nil
}

func (o *keepOptions) run(ctx context.Context, s *command.Call) error {
	if o.typed == "" {
		return s.Usage("--for is needed, as in --for 90d")
	}
	if err := o.check(s); err != nil {
		return err
	}
	r, d, err := describeNamed(ctx, s)
	if err != nil {
		return err
	}
	k, err := o.put(ctx, s, r, d.Manifest)
	if err != nil {
		return err
	}
	return s.Answer(k, func(p *term.Page) { keptLine(p, k) })
}

// put keeps a backup, and returns the keep that is then in force, which may be an earlier and longer one.
func (o *keepOptions) put(ctx context.Context, s *command.Call, r *repo.Repo, m *object.Manifest) (
	retention.Keep, error,
) {
	id, now := m.ID, time.Now()
	k := retention.Keep{ID: id, At: now, Until: now.Add(o.length), Note: o.note}
	err := pruning.Keep(ctx, r, m, k, func() { s.Note("a prune is running; waiting up to a minute for it") })
	if err != nil {
		return k, err
	}
	kept, err := retention.KeepsInForce(ctx, r.Documents(), now)
	i := slices.IndexFunc(kept, func(k retention.Keep) bool { return k.ID == id })
	if i < 0 {
		return k, cmp.Or(err, errors.New("the store does not list the keep, or this machine's key is revoked"))
	}
	if kept[i].Until.Sub(k.Until) > time.Second {
		s.Note("a longer keep stays; to shorten it, first: %s", hint.F("{steward backup release %s}", id))
	}
	return kept[i], nil
}

func release(ctx context.Context, s *command.Call) error {
	r, err := s.IntactRepository(ctx)
	if err != nil {
		return err
	}
	// A whole ID needs no manifest, so that the keep of a lost backup can be released too.
	id := source.BackupID(s.Arg(0))
	if has, _ := retention.ListKeeps(ctx, r.Documents(), id); len(has) == 0 || has[0].ID != id {
		_, d, err := describeNamed(ctx, s)
		if err != nil {
			return err
		}
		id = d.Manifest.ID
	}
	released, err := retention.ReleaseKeeps(ctx, r.Documents(), id, time.Now())
	if errors.Is(err, store.Denied) {
		return fail.Hint(err, hint.Plain("use the keys of the janitor role (docs/reference/security.md)"))
	}
	isGuess := false
	if err == nil {
		isGuess, err = releaseGuess(ctx, s, r, id)
	}
	if err != nil {
		return err
	}
	return s.Answer(struct {
		ID       object.SnapshotID `json:"id"`
		Released bool              `json:"released"`
	}{id, released || isGuess}, func(p *term.Page) {
		switch {
		case isGuess:
			p.Line("released %s in %s; a prune removes this file once its import is 30 days old", id, r.Store())
		case released:
			p.Line("released %s in %s; the retention applies to it again", id, r.Store())
		default:
			p.Line("%s was not kept in %s; nothing was changed", id, r.Store())
		}
	})
}

// releaseGuess reports whether a backup is a file whose date is a guess, and lets the next prune remove it.
func releaseGuess(ctx context.Context, s *command.Call, r *repo.Repo, id object.SnapshotID) (bool, error) {
	guessed, err := timeline.GuessedFiles(ctx, r)
	if err != nil || !slices.Contains(guessed, id) {
		return false, err
	}
	if r.Trust().IsOutsider() && s.Config.FromCard() {
		return false, fail.Refused(errors.New("the machines that prune would ignore a release by this one"),
			hint.F("on a master or the janitor: %s", hint.F("{steward backup release %s}", id).Elsewhere()))
	}
	if r.Trust().IsOutsider() { // a janitor can be one, so this is no refusal
		s.Alert("other machines do not trust this one, so only its own prune removes the file")
	}
	return true, retention.NoteRelease(ctx, r.Documents(), id, time.Now())
}

func keptLine(p *term.Page, k retention.Keep) {
	p.Line("%s is kept until %s", k.ID, term.Time(k.Until))
}

// listKept returns the kept backups that the store has, and warns of the others.
func listKept(ctx context.Context, s *command.Call, r *repo.Repo, c *repo.Catalog,
) ([]retention.Keep, error) {
	kept, err := retention.KeepsInForce(ctx, r.Documents(), time.Now())
	return slices.DeleteFunc(kept, func(k retention.Keep) bool {
		e, _ := timeline.WithArchive(c).Find(k.ID)
		if !e.Complete() {
			s.Alert("backup %s was to be kept until %s, and is missing", k.ID, term.Time(k.Until))
		}
		return !e.Complete()
	}), err
}

// keptTable shows all kept backups, since they are usually older than those that are listed.
func keptTable(p *term.Page, kept []retention.Keep) {
	t := term.NewTable("kept", "+time", "until", "+signed by", "~note")
	for _, k := range kept {
		if k.NoteLost {
			t.Note(string(k.ID), "its note was overwritten or cannot be read; it is still kept")
		}
		t.Row(k.ID, term.Time(k.ID.Time()), term.Time(k.Until), k.Signed, k.Note)
	}
	if len(kept) > 0 {
		p.Line("")
		p.Table(t)
	}
}

type pauseOptions struct {
	length time.Duration
	end    bool
}

// Pause returns `steward pause`.
func Pause() *command.Spec {
	o := new(pauseOptions)
	return &command.Spec{
		Name:    "pause",
		Summary: "postpone scheduled jobs on all masters during maintenance",
		Args:    "[REASON...]",
		Help: `Run it on a master. Until the pause ends, no stewardd of the cluster starts a
scheduled job. Without flags, the current pause is shown.`,
		Details: `Running jobs finish, changes are still recorded, and commands still work. A job
that was due runs after the pause.`,
		Examples: []string{"steward pause --for 1h replacing the disks", "steward pause --end"},
		Flags: []*command.Flag{
			command.Duration(&o.length, "for", "`DURATION` of the pause, at most 24h").DefaultText("none"),
			command.Bool(&o.end, "end", "end the pause now"),
		},
		Uses:    command.Store,
		Changes: session.ChangesSystem, Preserves: true,
		OnlyShows: o.onlyShows,
		Run:       o.run,
	}
}

func (o *pauseOptions) onlyShows() bool { return o.length == 0 && !o.end }

func (o *pauseOptions) run(ctx context.Context, s *command.Call) error {
	begins, reason := s.Given(&o.length), strings.TrimSpace(strings.Join(s.Arguments, " "))
	switch {
	case begins && o.end:
		return s.Usage("--for and --end are mutually exclusive")
	case begins && (o.length < time.Second || o.length > coord.PauseMax):
		return s.Usage("--for %v: want between 1s and 24h", o.length)
	case begins != (reason != ""):
		return fail.New(fail.Usage, errors.New("a pause needs both --for and a reason"),
			hint.F("{steward pause --for 1h replacing the disks}"))
	}
	r, err := s.IntactRepository(ctx)
	if err != nil {
		return err
	}
	if _, ok := r.Identity(); !ok { // probably a typo: no daemon would see the pause
		return fail.New(fail.Failed, fmt.Errorf("%s holds no backups of this cluster", r.Store()),
			hint.F("check the store and the cluster's name: {steward config show}"))
	}
	if !o.onlyShows() {
		now := time.Now()
		p := coord.Pause{Host: session.Hostname(), At: now, Until: now.Add(o.length), Reason: reason}
		err := r.Marks().PutPause(ctx, p)
		if errors.Is(err, coord.ErrNotAHost) {
			return fail.Refused(err, hint.F("run it as root on a master that is in: {steward backup trust list}"))
		}
		if err != nil {
			return err
		}
	}
	p, err := r.Marks().Pause(ctx)
	if err != nil {
		return err
	}
	return printPause(s, p)
}

func printPause(c *command.Call, p coord.Pause) error {
	var out struct {
		Paused bool `json:"paused"`
		*coord.Pause
	}
	if out.Paused = p.Holds(time.Now()); out.Paused {
		out.Pause = &p
	}
	return c.Answer(out, func(page *term.Page) {
		if !out.Paused {
			page.Line("Scheduled jobs are not paused.")
			return
		}
		page.Line("Scheduled jobs are paused. Changes are still recorded.")
		page.Fields("until", fmt.Sprintf("%s (%s left)", term.Time(p.Until), term.Age(time.Until(p.Until))),
			"reason", p.Reason, "from", p.Host, "to end it", c.Complete(hint.F("{steward pause --end}")).String())
	})
}
