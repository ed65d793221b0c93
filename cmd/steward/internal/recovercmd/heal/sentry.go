package heal

import (
	"context"
	"time"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/probe"
)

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
