package change

import (
	"context"
	"strings"
	"testing"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
	"etcd-steward/membership"
)

// TestRestartedElsewhere: settings that this machine's etcd does not have although its files say so, as after
// a start script that was read wrongly, do not make a change of address succeed: etcd is compared with what
// was intended as soon as the plan has started it, and the plan can be rolled back.
func TestRestartedElsewhere(t *testing.T) {
	slow(t)
	t.Parallel()
	r := newReaddressing(t)
	p, op := r.open(r.origin("").Update(r.name, membership.Address{PeerURLs: []string{r.next}}, false))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- op.Run(ctx, p, membership.Operator) }()
	elsewhere := t.TempDir()
	stray := r.invited(p, "host-"+r.name, r.siteOn(map[string]string{
		"data-dir": elsewhere, "initial-cluster-state": "new", "initial-cluster": r.name + "=" + r.next,
	}).Actions())
	wantRefused(t, "an etcd elsewhere", stray.Run(t.Context(), p, r.name), fail.Failed,
		"uses data directory "+elsewhere+" instead of ", "steward plan rollback "+p.ID)
	cancel()
	if err := <-done; err == nil {
		t.Error("the operator's part was done")
	}

	well := r.invited(p, "host-"+r.name, r.siteOn(nil).Actions())
	back := make(chan error, 1)
	go func() {
		_, err := op.Rollback(t.Context(), p, membership.Operator)
		back <- err
	}()
	if _, err := well.Rollback(t.Context(), p, r.name); err != nil {
		t.Fatal(err)
	}
	if err := <-back; err != nil {
		t.Error(err)
	}
	r.at(r.url, r.next)
}

func TestCheckName(t *testing.T) {
	e := &host.Workload{Settings: conf.Settings{"name": {Value: "m1"}}}
	for name, wrong := range map[string]bool{"": false, "m1": false, "m2": true} {
		err := checkName(e, membership.Spec{Name: name})
		if (err != nil) != wrong || wrong && !strings.Contains(err.Error(), "called m2 instead of m1") {
			t.Errorf("%q: %v", name, err)
		}
	}
}
