package heal

import (
	"context"
	"errors"
	"io"
	"os"
	"runtime/debug"
	"time"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/recovercmd/local"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
)

type options struct {
	watch bool
	here  local.Machine
}

// Command returns `steward member heal`. run executes the commands that it is made of.
func Command(run local.Runner) *command.Spec {
	o := &options{here: local.Machine{Run: run, Unattended: true}}
	return &command.Spec{
		Name: "heal", Summary: "rejoin this master's member if it has lost its data, as configured",
		Help: `steward-heal.service runs this, and stewardd reports the result. It does nothing unless the
cluster has heal: {enabled: true}, and it never asks.`,
		Details: `While the other members have a quorum, it replaces an empty data directory, a damaged one that
goes no further than theirs, and a cluster that began empty here and has only the start-up objects of
Kubernetes. The old data is renamed. In every other case it changes nothing, says why, and exits with 4.
docs/operate/healing.md explains it.`,
		Examples: []string{"steward member heal --dry-run"},
		Flags:    []*command.Flag{command.Bool(&o.watch, "watch", "keep looking, for every cluster that enables it")},
		Uses:     command.Store | command.Etcd | command.State | command.DryRun, ChecksCluster: true,
		Changes: command.ChangesSystem, OnlyShows: func(*command.Call) bool { return !o.here.Changed },
		Infer: true,
		Run:   o.run,
	}
}

func (o *options) run(ctx context.Context, s *command.Session) error {
	if o.watch && s.Flags.DryRun {
		return s.Usage("--watch cannot be combined with --dry-run")
	}
	clusters, err := enabled(s, o.watch)
	switch {
	case err != nil:
		return err
	case len(clusters) == 0:
		return s.Answer(report{}, func(p *term.Page) {
			p.Line("Healing is off. To turn it on: %s", hint.F("{steward setup --heal}"))
		})
	case os.Geteuid() != 0:
		return fail.New(fail.Usage, errors.New("healing needs root"), "run it with sudo")
	case o.watch:
		return o.keepLooking(ctx, s, clusters)
	}
	o.here.Call = s.Call
	p := &pass{Session: s, here: &o.here, cluster: clusters[0].Name}
	return p.run(ctx)
}

// enabled returns those of the meant clusters that may be healed.
func enabled(s *command.Session, all bool) (found []config.Cluster, _ error) {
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

func (o *options) keepLooking(ctx context.Context, s *command.Session, clusters []config.Cluster) error {
	var sentries []*sentry
	for _, cl := range clusters {
		sentries = append(sentries, &sentry{cluster: cl.Name})
	}
	s.Note("watching this master's member")
	for {
		for _, w := range sentries {
			if !w.isCalm(ctx) {
				o.runPass(ctx, s, w)
			}
		}
		stopped := wait.Sleep(ctx, sentryEvery)
		if stopped != nil {
			return nil //nolint:nilerr // systemd has ended it
		}
	}
}

// runPass runs it as a command, which reads the configuration afresh and is audited by itself.
func (o *options) runPass(ctx context.Context, s *command.Session, w *sentry) {
	defer debug.FreeOSMemory()
	env := s.Env
	env.Stdin, env.Stdout = nil, io.Discard
	env.Parent = new(command.Parent)
	w.last = nil
	err := o.here.Run(ctx, env, s.Inherit([]string{"member", "heal", "--watch=false", "--cluster", w.cluster}))
	switch {
	case ctx.Err() != nil:
	case err == nil:
		w.said = ""
		w.resume(ctx, s)
	case err.Error() != w.said:
		w.said = err.Error()
		s.Note("cluster %s is not healed: %s", w.cluster, w.said)
		s.Note("next: %s", command.AdviceFor(err).Or(hint.F("{steward recover}")))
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
func (w *sentry) resume(ctx context.Context, parent *command.Session) {
	w.passed = time.Now()
	s, err := parent.For(command.Target{Cluster: w.cluster})
	if err == nil {
		err = command.InferEtcd(s)
	}
	if err == nil {
		w.access, err = ownAccess(s)
	}
	if err == nil { // else each turn is a pass, which says what is wrong
		w.last = askOwn(ctx, w.access)
	}
}

// ownAccess leads only to this master's etcd.
func ownAccess(s *command.Session) (probe.Access, error) {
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
