package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"etcd-steward/cmd/internal/checkup"
	"etcd-steward/internal/term"
	"etcd-steward/internal/term/live"
)

// drawEvery is how often --watch examines the cluster.
const drawEvery = 2 * time.Second

// watchHealth draws the report until the person quits.
func (s *session) watchHealth(ctx context.Context, k *checkup.Checkup) error {
	err := live.Show(ctx, s.stdin, s.stdout, func(ctx context.Context, draw func(live.Frame)) error {
		draw(live.Frame{Title: "waiting for the members ..."})
		w, tick := checkup.NewWatch(k), time.NewTicker(drawEvery)
		defer tick.Stop()
		for {
			survey, cancel := s.surveyContext(ctx)
			in, err := w.Next(survey)
			cancel()
			if err != nil {
				return err
			}
			draw(healthFrame(s.call, newHealthReport(k.Cluster.Name, in)))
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
func healthFrame(c *call, r healthReport) live.Frame {
	p := c.page()
	r.printState(p, r.Time)
	p.Line("")
	frame := live.Frame{Title: watchTitle(r.Time, drawEvery), Text: p.String()}
	seen := map[string]int{} // a member can have several findings of one kind
	for _, f := range r.Findings {
		details, key := c.page(), fmt.Sprintf("%s %s", f.Kind, f.Member)
		printFindingDetails(details, f)
		seen[key]++
		frame.Items = append(frame.Items, live.Item{
			Key: fmt.Sprintf("%s %d", key, seen[key]), Summary: term.Clean(findingTitle(f)),
			Details: details.String(),
		})
	}
	return frame
}

func watchTitle(at time.Time, every time.Duration) string {
	return fmt.Sprintf("%s  every %v", term.Time(at), every)
}
