package healthcmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/term"
	"etcd-steward/internal/term/live"
)

// drawEvery is how often --watch examines the cluster.
const drawEvery = 2 * time.Second

// watchHealth draws the report until the person quits.
func watchHealth(ctx context.Context, s *command.Session, k *checkup.Checkup) error {
	err := live.Show(ctx, s.Stdin, s.Stdout, func(ctx context.Context, draw func(live.Frame)) error {
		draw(live.Frame{Title: "waiting for the members ..."})
		w, tick := checkup.NewWatch(k), time.NewTicker(drawEvery)
		defer tick.Stop()
		for {
			survey, cancel := s.SurveyContext(ctx)
			in, err := w.Next(survey)
			cancel()
			if err != nil {
				return err
			}
			outlook := recovery.Outlook{Helps: recovery.Helps(in, health.Judge(in))}
			draw(healthFrame(s.Call, newHealthReport(s.Call, k.Cluster.Name, in, outlook)))
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-tick.C:
			}
		}
	})
	if errors.Is(err, live.ErrQuit) {
		return nil
	}
	return err
}

// healthFrame has an item for each finding.
func healthFrame(c *command.Call, r healthReport) live.Frame {
	p := c.Page()
	r.printState(p, r.Time)
	p.Line("")
	frame := live.Frame{Title: command.WatchTitle(r.Time, drawEvery), Text: p.String()}
	seen := map[string]int{} // a member can have several findings of one kind
	for _, f := range r.Findings {
		details, key := c.Page(), fmt.Sprintf("%s %s", f.Kind, f.Member)
		command.PrintFindingDetails(details, f)
		seen[key]++
		frame.Items = append(frame.Items, live.Item{
			Key: fmt.Sprintf("%s %d", key, seen[key]), Summary: term.Clean(command.FindingTitle(f)),
			Details: details.String(),
		})
	}
	return frame
}
