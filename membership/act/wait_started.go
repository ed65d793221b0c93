package act

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/membership"
)

// waitStarted waits until the new member is known by its name, and answers.
func (j *job) waitStarted(ctx context.Context) error {
	r := j.retry("waiting until etcd has started", j.pace.Start, j.survey)
	for r.next(ctx) {
		m, err := j.learner(r.cluster)
		if err == nil {
			err = j.checkStarted(ctx, m.Spec)
		}
		if err != nil {
			return fail.Hint(err, startHint(j.Plan))
		}
		switch {
		case m.Name == "":
			r.err = j.notStarted(ctx)
		case m.Answer == nil:
			r.err = fmt.Errorf("%s has started, and does not answer at %s", m,
				strings.Join(m.ClientURLs, ","))
		default:
			j.Output = m.Spec
			return nil
		}
	}
	return fail.Hint(r.err, startHint(j.Plan))
}

// checkStarted returns an error if the etcd that was started on this machine is not the member that the plan
// has added: with settings that were misread, it could found a cluster of its own at the new member's
// address.
func (j *job) checkStarted(ctx context.Context, m membership.Spec) error {
	h := j.site.Host
	if h == nil {
		return nil
	}
	h, e, err := h.detect()
	if err != nil || e == nil {
		return err
	}
	if err := checkName(e, m); err != nil {
		return err
	}
	return h.Control.Astray(ctx, e, identity(j.basis, m.ID))
}

// checkName returns an error if the cluster knows the member by another name than its machine.
func checkName(e *host.Workload, m membership.Spec) error {
	if m.Name != "" && m.Name != e.Member() {
		return fmt.Errorf("the member is called %s instead of %s", m.Name, e.Member())
	}
	return nil
}

func identity(b membership.Basis, of membership.ID) host.Identity {
	return host.Identity{Cluster: uint64(b.ClusterID), Member: uint64(of)}
}

// notStarted returns what is known of an etcd that should run.
func (j *job) notStarted(ctx context.Context) error {
	if h := j.site.Host; h != nil {
		if h, e, err := h.detect(); err == nil && e != nil {
			if pid, err := h.Control.Running(ctx, e); err == nil && pid == 0 {
				return fmt.Errorf("%s has no process", e.Name)
			}
		}
	}
	return errors.New("the cluster does not know its name yet")
}

// startHint is the way out if an etcd that the plan has started is not what it should be.
func startHint(p *plan.Plan) hint.Text {
	return hint.F("check etcd's log on this machine ({journalctl -u etcd}, or {crictl logs}); then run the same command again, or: {steward plan rollback %s}",
		p.ID)
}
