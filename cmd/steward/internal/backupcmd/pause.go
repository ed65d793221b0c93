package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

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
