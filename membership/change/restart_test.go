package change

import (
	"context"
	"errors"
	"testing"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/host/control"
	"etcd-steward/membership"
)

// neverStopped refuses a separate stop. A command that is killed after one would leave the unit down.
type neverStopped struct{ control.Services }

func (s neverStopped) Do(ctx context.Context, verb control.Verb, unit string) error {
	if verb == control.VerbStop {
		return errors.New(unit + " is stopped in a job of its own")
	}
	return s.Services.Do(ctx, verb, unit)
}

func TestUpdateRestartsInOneJob(t *testing.T) {
	lab.System(t)
	t.Parallel()
	r := newReaddressing(t)
	p, op := r.open(r.origin("").Update(r.name, membership.Address{PeerURLs: []string{r.next}}, false))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- op.Run(ctx, p, membership.Operator) }()
	site := r.siteOn(nil)
	site.Host.Control.Services = neverStopped{site.Host.Control.Services}
	err := r.invited(p, "host-"+r.name, site.Actions()).Run(ctx, p, r.name)
	if err != nil {
		cancel()
	}
	if err := errors.Join(err, <-done); err != nil {
		t.Fatal(err)
	}
	r.at(r.next, r.url)
}
