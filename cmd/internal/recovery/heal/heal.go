package heal

import (
	"context"
	"errors"
	"io"
	"os"
	"runtime/debug"
	"strings"
	"time"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/recovery/local"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
)

// A Healer rejoins this master's member if it has lost its data.
type Healer struct {
	// Watch keeps looking, for every cluster that enables healing.
	Watch bool

	here local.Machine
	// isRepeated is set for one of the passes of Watch.
	isRepeated bool
}

// Operation is that of Run. Only a run that has changed something is audited.
func (o *Healer) Operation() session.Operation {
	return session.Operation{
		Command: "member heal", Changes: session.ChangesSystem, Infer: true, ChecksCluster: true,
		OnlyShows: func() bool { return !o.here.Changed },
	}
}

// Run heals the member if the configuration allows it, and never asks.
func (o *Healer) Run(ctx context.Context, s *session.Session) error {
	if o.Watch && s.Flags.DryRun {
		return s.Usage("--watch cannot be combined with --dry-run")
	}
	clusters, err := enabled(s, o.Watch)
	switch {
	case err != nil:
		return err
	case len(clusters) == 0:
		return s.Answer(report{}, func(p *term.Page) {
			p.Line("Healing is off. To turn it on: %s", hint.F("{steward setup --heal}"))
		})
	case os.Geteuid() != 0:
		return fail.New(fail.Usage, errors.New("healing needs root"), "run it with sudo")
	case o.Watch:
		return keepLooking(ctx, s, clusters)
	}
	o.here = local.Machine{Base: s, Unattended: true}
	p := &pass{Session: s, here: &o.here, cluster: clusters[0].Name, isRepeated: o.isRepeated}
	return p.run(ctx)
}

// enabled returns those of the meant clusters that may be healed.
func enabled(s *session.Session, all bool) (found []config.Cluster, _ error) {
	meant := s.Config.Clusters
	if !all || s.HasSelector() {
		cl, err := s.Cluster()
		if err != nil {
			return nil, err
		}
		meant = []config.Cluster{*cl}
	}
	for _, cl := range meant {
		if cl.Heal.Enabled {
			found = append(found, cl)
		}
	}
	return found, nil
}

func keepLooking(ctx context.Context, s *session.Session, clusters []config.Cluster) error {
	var sentries []*sentry
	for _, cl := range clusters {
		sentries = append(sentries, &sentry{cluster: cl.Name})
	}
	s.Note("watching this master's member")
	for {
		for _, w := range sentries {
			if !w.isCalm(ctx) {
				runPass(ctx, s, w)
			}
		}
		stopped := wait.Sleep(ctx, sentryEvery)
		if stopped != nil {
			return nil //nolint:nilerr // systemd has ended it
		}
	}
}

// runPass reads the configuration afresh, and is audited by itself.
func runPass(ctx context.Context, s *session.Session, w *sentry) {
	defer debug.FreeOSMemory()
	one := &Healer{isRepeated: true}
	step := s.Step(one.Operation(), s.Shared())
	step.Stdin, step.Stdout = strings.NewReader(""), io.Discard
	step.Set(session.Cluster, w.cluster)
	step.ForgetWarnings() // a watch lasts for months
	w.last = nil
	err := step.Run(ctx, func(ctx context.Context) error { return one.Run(ctx, step) })
	switch {
	case ctx.Err() != nil:
	case err == nil:
		w.said = ""
		w.resume(ctx, s)
	case err.Error() != w.said:
		w.said = err.Error()
		s.Note("cluster %s is not healed: %s", w.cluster, w.said)
		s.Note("next: %s", session.AdviceFor(err).Or(hint.F("{steward recover}")))
	}
}

// A pass reads the configuration and the machine anew, which takes a third of a second. So between two of
// them, a sentry only asks the member, and calls for one if anything has changed.
const (
	passEvery   = 2 * time.Minute
	sentryEvery = 5 * time.Second
)

// A sentry watches one cluster's member.
type sentry struct {
	cluster string
	// said is why the last pass has not healed it; "" if it works.
	said   string
	passed time.Time
	access probe.Access
	last   *probe.Answer // nil if there is none to compare with
}

// isCalm reports whether the member still answers as it did after the last pass.
func (w *sentry) isCalm(ctx context.Context) bool {
	last := w.last
	if last == nil || time.Since(w.passed) > passEvery {
		return false
	}
	w.last = askOwn(ctx, w.access)
	now := w.last
	return now != nil && now.Term == last.Term && now.Revision >= last.Revision &&
		len(now.Members) == len(last.Members)
}

// resume begins to compare after a pass that has found the member working.
func (w *sentry) resume(ctx context.Context, parent *session.Session) {
	w.passed = time.Now()
	s, err := parent.For(session.Target{Cluster: w.cluster})
	if err == nil {
		err = session.InferEtcd(s)
	}
	if err == nil {
		w.access, err = ownAccess(s)
	}
	if err == nil { // else each turn is a pass, which says what is wrong
		w.last = askOwn(ctx, w.access)
	}
}

// ownAccess leads only to this master's etcd.
func ownAccess(s *session.Session) (probe.Access, error) {
	e, err := s.Machine().Etcd(s.EtcdName())
	if err != nil {
		return probe.Access{}, err
	}
	access, err := s.Access()
	access.Endpoints = e.ClientURLs()
	return access, err
}

// askOwn returns nil unless the member is a voter with a quorum.
func askOwn(ctx context.Context, access probe.Access) *probe.Answer {
	v, err := probe.Look(ctx, access, probe.Options{GivenOnly: true})
	if err != nil {
		return nil
	}
	for _, a := range v.Answering() {
		if a.Quorum && len(a.Members) > 0 {
			return a
		}
	}
	return nil
}
