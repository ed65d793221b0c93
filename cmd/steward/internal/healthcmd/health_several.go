package healthcmd

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/recovery/examiner"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
)

// A subject is a cluster that health judges.
type subject struct {
	*session.Session
	name string // "" for that of the configuration
}

// subjects returns the cluster that the user has selected, or else all that this machine knows.
func subjects(s *command.Call) (all []subject, _ error) {
	for _, t := range targets(s) {
		one, err := s.For(t)
		if err != nil {
			return nil, err
		}
		all = append(all, subject{one, t.Cluster})
		if s.Config.Store == "" && len(s.Config.Clusters) == 1 { // no repository tells them apart by name
			all[len(all)-1].name = t.Etcd
		}
	}
	if len(all) == 0 {
		return []subject{{Session: s.Session}}, nil
	}
	return all, nil
}

// targets returns nil if the session means one cluster already.
func targets(s *command.Call) (all []session.Target) {
	cfg := s.Config
	if s.HasSelector() || len(cfg.Clusters) == 1 && len(cfg.Clusters[0].Endpoints) > 0 {
		return nil
	}
	m := s.Machine()
	if len(cfg.Clusters) > 1 {
		for i := range cfg.Clusters {
			cl := &cfg.Clusters[i]
			t, e := session.Target{Cluster: cl.Name}, cfg.EtcdOf(cl, m)
			switch {
			case e != nil:
				t.Etcd = e.Name
			case cl.Secondary != "" && len(cl.Endpoints) == 0 && !cl.IsJanitor():
				s.Note("cluster %s is not checked: it has no endpoints, and this machine has no %s", cl.Name,
					cl.Secondary)
				continue
			}
			all = append(all, t)
		}
		return all
	}
	primary := m.PrimaryEtcd()
	if primary == nil {
		return nil // the command asks for --etcd
	}
	all = []session.Target{{Etcd: primary.Name}}
	if cfg.Store == "" { // else the backups would be compared with each of them
		for _, e := range m.Beside(primary) {
			all = append(all, session.Target{Etcd: e.Name})
		}
	}
	return all
}

// An examination is the result for one subject.
type examination struct {
	report healthReport
	now    time.Time
	// unanswered says that no member answers, or that members of different clusters do.
	unanswered error
}

type examinations []examination

// examineAll asks all clusters at once, so that one which is down does not delay the others.
func (o *healthOptions) examineAll(ctx context.Context, s *command.Call) (examinations, error) {
	clusters, err := subjects(s)
	if err != nil {
		return nil, err
	}
	all := make(examinations, len(clusters))
	var g errgroup.Group
	for i, c := range clusters {
		g.Go(func() error {
			k, err := examiner.NewCheckup(c.Session)
			if err != nil {
				return err
			}
			in, err := o.examineOnce(ctx, c.Session, k)
			if err != nil {
				return err
			}
			addSetAside(ctx, clusters, i, k, &in)
			outlook := examiner.Foresee(ctx, c.Session, k, &in)
			all[i].report = newHealthReport(c.Session, cmp.Or(c.name, k.Cluster.Name), in, outlook)
			all[i].now = in.Now
			if !in.View.Unasked {
				_, all[i].unanswered = in.View.OneCluster()
			}
			if fail.ExitCode(all[i].unanswered) == fail.Failed &&
				slices.ContainsFunc(in.View.Answers, lacksQuorum) {
				all[i].unanswered = nil
			}
			found := all[i].report.Findings
			if all[i].unanswered != nil && len(found) > 0 && found[0].Cause != "" {
				all[i].unanswered = fail.Hint(all[i].unanswered, found[0].Next)
			}
			return nil
		})
	}
	return all, g.Wait()
}

// lacksQuorum reports whether a member runs, and cannot check the password: a finding, and no failure.
func lacksQuorum(a probe.Answer) bool { return errors.Is(a.AuthErr, probe.ErrLoginQuorum) }

// answer prints all clusters, and returns the result of the worst. In JSON, the first one keeps the fields
// that it has alone.
func (all examinations) answer(s *command.Call) error {
	whole := all[0].report
	findings, unanswered := slices.Clone(whole.Findings), all[0].unanswered
	for _, e := range all[1:] {
		whole.Others, findings = append(whole.Others, e.report), append(findings, e.report.Findings...)
		unanswered = cmp.Or(unanswered, e.unanswered)
	}
	whole.Verdict = health.Worst(findings)
	err := s.Answer(whole, func(p *term.Page) {
		for i, e := range all {
			if i > 0 {
				p.Line("")
			}
			e.report.printReport(p, e.now)
		}
	})
	switch {
	case err != nil:
		return err
	case unanswered != nil:
		return session.Answered(unanswered)
	case whole.Verdict == health.Info:
		return nil
	}
	if f, ok := health.Unstored(findings); ok {
		return session.Wanting(hint.F("%s; %s", f.Text, f.Next), "%s", tally(findings))
	}
	worst := slices.IndexFunc(findings, func(f health.Finding) bool { return f.Severity == whole.Verdict })
	return session.Wanting(findings[worst].Next, "%s", tally(findings))
}
