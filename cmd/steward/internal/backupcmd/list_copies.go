package backupcmd

import (
	"context"
	"slices"
	"sync"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/copies"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/trust"
	"etcd-steward/backup/verify"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/term"
)

// listMerged is backup list for a store with copies. A store that cannot be listed is a warning, as long as
// another one can.
func listMerged(ctx context.Context, s *command.Session, last int) error {
	names := command.StoreNames(s)
	all, errs := make([]backup.Listed, len(names)), make([]error, len(names))
	sessions := make([]*command.Session, len(names))
	for i, name := range names {
		all[i].Name, sessions[i] = name, command.InStore(s, name)
	}
	var j judgement
	var wg sync.WaitGroup
	for i, name := range names {
		wg.Go(func() {
			r, err := command.ReachRepository(ctx, sessions[i])
			if err == nil && name == copies.First {
				all[i].Listing, j, err = listJudged(ctx, s, r, last)
			} else if err == nil {
				all[i].Listing, err = backup.List(ctx, backup.ListOptions{Repo: r, Last: last})
			}
			if errs[i] = err; err != nil {
				all[i].Error = err.Error()
			}
		})
	}
	wg.Wait()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	m := backup.Merge(all, last)
	if m.Store != "" {
		if err := s.Answer(struct {
			*backup.Merged
			Findings []health.Finding `json:"findings,omitempty"`
			Archive  *archiveListing  `json:"archive,omitempty"`
			Kept     []retention.Keep `json:"kept,omitempty"`
		}{m, j.findings, j.archive, j.kept}, func(p *term.Page) {
			mergedPage(p, m, j.history, time.Now())
			command.DrillsLine(p, m.Drills, time.Now())
			command.StandbyLine(p, command.StandbyStatus(s), time.Now())
			keptTable(p, j.kept)
			archiveTable(p, j.archive)
			printListFindings(p, j.findings)
		}); err != nil {
			return err
		}
		noteUnlisted(s.Call, &m.Listing)
	}
	for i, l := range all {
		if l.Error != "" {
			s.Alert("store %s is not listed: %s", l.Name, l.Error)
		} else if l.Name == copies.First {
			s.Repos = append(s.Repos, sessions[i].Repos...)
		}
	}
	switch {
	case m.Store == "":
		return errs[0]
	case slices.ContainsFunc(m.Backups, func(b verify.Backup) bool { return len(b.Stores) > 0 }):
		return nil
	}
	return nothingToRestore(&m.Listing, j.archive)
}

func mergedPage(p *term.Page, m *backup.Merged, h *timeline.History, now time.Time) {
	backupTable(p, &m.Listing, h, now)
	signersLine(p, slices.Values(m.Backups), func(b verify.Backup) trust.Verdict { return b.Signed })
	for _, l := range m.Stores {
		if l.Listing == nil {
			continue
		}
		p.Line("")
		p.Line("Store %s (%s): %s", l.Name, l.Store,
			term.Counted(len(l.Backups)+l.Older, "backup", "backups"))
		momentsTable(p, l.Listing, now)
	}
}
