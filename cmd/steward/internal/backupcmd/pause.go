package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup/repo/marks"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
)

func PauseCommand() *cli.Command {
	return &cli.Command{
		Name:      "pause",
		Usage:     "postpone scheduled jobs on all masters during maintenance",
		ArgsUsage: "[REASON...]",
		Description: `Run it on a master. Until the pause ends, no stewardd of the cluster starts a scheduled job. Running jobs finish, changes are
still recorded, and commands still work. A job that was due runs after the pause. Without flags, the current pause is shown.

   steward pause --for 1h replacing the disks
   steward pause
   steward pause --end`,
		Flags: []cli.Flag{
			&cli.GenericFlag{
				Name: "for", Value: new(command.Seconds), DefaultText: "none", Usage: "`DURATION` of the pause, at most 24h",
			},
			command.BoolFlag("end", "end the pause now"),
		},
		Action: command.Configured(pauseJobs),
	}
}

func pauseJobs(ctx context.Context, s *command.Session) error {
	length, reason := s.Duration("for"), strings.TrimSpace(strings.Join(s.Args().Slice(), " "))
	switch {
	case s.IsSet("for") && s.Bool("end"):
		return s.Usage("--for and --end are mutually exclusive")
	case s.IsSet("for") && (length < time.Second || length > marks.PauseMax):
		return s.Usage("--for %v: want between 1s and 24h", length)
	case s.IsSet("for") != (reason != ""):
		return fail.New(fail.Usage, errors.New("a pause needs both --for and a reason"),
			"steward pause --for 1h replacing the disks")
	}
	r, err := s.IntactRepository(ctx)
	if err != nil {
		return err
	}
	if _, ok := r.Identity(); !ok { // probably a typo: no daemon would see the pause
		return fail.New(fail.Failed, fmt.Errorf("%s holds no backups of this cluster", r.Store()),
			"check the store and the cluster's name: steward config show")
	}
	if s.IsSet("for") || s.Bool("end") {
		now := time.Now()
		p := marks.Pause{Host: command.Hostname(), At: now, Until: now.Add(length), Reason: reason}
		err := r.Marks().PutPause(ctx, p)
		if errors.Is(err, marks.ErrNotAHost) {
			return fail.Refused(err, "run it as root on a master that is in: steward backup trust list")
		}
		if err != nil {
			return err
		}
	}
	p, err := r.Marks().Pause(ctx)
	if err != nil {
		return err
	}
	return printPause(s.Call, p)
}

func printPause(c *command.Call, p marks.Pause) error {
	var out struct {
		Paused bool `json:"paused"`
		*marks.Pause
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
			"reason", p.Reason, "from", p.Host, "to end it", "steward pause --end")
	})
}
