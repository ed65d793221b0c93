package backupcmd

import (
	"context"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/daemon/status"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/term"
)

// A judgement is what `backup list` knows of a repository beside its listing.
type judgement struct {
	findings []health.Finding
	history  *timeline.History // nil if it was not read
	archive  *archiveListing
	kept     []retention.Keep
}

// listJudged lists the last backups of a repository, with the findings that `health` has about them.
func listJudged(ctx context.Context, s *command.Call, r *repo.Repo, last int) (
	_ *backup.Listing, j judgement, _ error,
) {
	v, err := repo.OpenView(ctx, r, last)
	if err != nil {
		return nil, j, err
	}
	defer v.Close()
	r, c := v.Repo, v.Catalog
	l, err := backup.List(ctx, backup.ListOptions{Repo: r, Last: last, Catalog: c})
	if err == nil {
		j.archive, err = listArchive(ctx, r, c, last)
	}
	if err == nil {
		j.kept, err = listKept(ctx, s, r, c)
	}
	if err != nil || len(l.Backups) == 0 { // the command's error says that
		return l, j, err
	}
	k := &checkup.Checkup{Config: s.Config, Machine: s.Machine()}
	if cl, err := s.Cluster(); err == nil && cl.Name == r.Cluster() { // a store can hold other clusters too
		k.Cluster = cl
	}
	f, err := k.Read(ctx, r, c, l)
	if err != nil { // the list is still worth showing
		f.Backup = health.Backup{Configured: true, Err: err, Hint: session.AdviceFor(err)}
	} else if s.Config.Path() != "" {
		k.AddDaemon(&f.Backup, status.Ask(ctx, s.Config.Listen))
	}
	j.history = f.History
	in := health.Input{Now: time.Now(), Backup: &f.Backup, Place: checkup.PlaceOf(k.Cluster)}
	j.findings = s.CompleteFindings(health.Judge(in))
	return l, j, ctx.Err()
}

// printListFindings keeps the findings short: the tables and their notes already name what is damaged.
func printListFindings(p *term.Page, found []health.Finding) {
	for _, f := range found {
		if f.Kind == health.BackupDamaged {
			f.Evidence = ""
		}
		p.Line("")
		p.Line("%s", command.FindingTitle(f))
		command.PrintFindingDetails(p, f)
	}
}
