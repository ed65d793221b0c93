package renew

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
	"etcd-steward/membership/pki/certfile"
	"etcd-steward/membership/pki/clients"
)

// Check compares the clocks with the prepared certificates, and finds the stale workloads.
func (r *Recovery) Check(ctx context.Context) error {
	peers, err := r.compareClocks(ctx)
	if err != nil {
		return err
	}
	if len(r.clocks) == 0 && len(r.Changes()) > 0 {
		term.Warn(r.say, "no member reported its time; this machine's is %s",
			time.Now().UTC().Format(time.DateTime))
	}
	if own := slices.IndexFunc(r.members, r.isOwn); own >= 0 {
		// A newer file alone is no reason to restart a member.
		rejects := func() bool {
			return peers[own].rejected ||
				r.greetURL(ctx, r.clientURL(r.members[own]), "/version", r.clientPair()).rejected
		}
		if err := r.noteStale(ctx, r.etcd, rejects, certfile.Server, certfile.Peer); err != nil {
			return err
		}
	}
	for _, w := range certfile.APIServers(r.machine, r.etcd) {
		if err := r.noteStale(ctx, w, func() bool { return true }, certfile.APIServer); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// noteStale adds a running workload whose bundle is about to change, or has got the renewal of an expired
// CA since it started.
func (r *Recovery) noteStale(ctx context.Context, w *host.Workload, confirmed func() bool,
	roles ...certfile.Role,
) error {
	pid, err := r.control.Running(ctx, w)
	for _, role := range roles {
		file := r.layout.Trusted(role)
		if pid != 0 && slices.Contains(r.changedBundles, file) ||
			certfile.Predates(r.machine, pid, file) && hasRenewal(r.bundles[file]) && confirmed() {
			r.Stale = append(r.Stale, w)
			break
		}
	}
	return err
}

func hasRenewal(bundle []*x509.Certificate) bool {
	return slices.ContainsFunc(bundle,
		func(ca *x509.Certificate) bool { return isExpired(ca) && renewalOf(ca, bundle) != nil })
}

// CheckOrder follows Check if the stale workloads will be restarted. Unless outage is set, it refuses to end
// a quorum of old connections that another order would keep. again is the command for other machines.
func (r *Recovery) CheckOrder(ctx context.Context, outage bool, again hint.Text) error {
	if !slices.Contains(r.Stale, r.etcd) {
		return nil
	}
	var v Survey
	var urls []string
	for i, g := range r.askPeers(ctx) {
		m := r.describeMember(r.members[i], stateOf(g))
		if m.Learner {
			continue
		}
		if m.Own {
			m.State = MemberValid // after the restart
		} else if m.State != MemberValid {
			term.Warn(r.say, "%s is not recovered; a restart here can cost the quorum", m.Name)
		}
		v, urls = append(v, m), append(urls, r.clientURL(r.members[i]))
	}
	if outage || v.Lacking() == 0 {
		return ctx.Err()
	}
	var first Survey
	for range 3 { // a busy member can be silent, too
		// No member accepts a read now. But the client port of one that restarted alone is silent.
		for i, g := range r.greetAll(ctx, urls, "/version", r.clientPair()) {
			v[i].Serves = v[i].Serves || g.err == nil || g.served != nil
		}
		if first = v.recoverFirst(); len(first) == 0 {
			return ctx.Err()
		}
	}
	return fail.Refused(
		fmt.Errorf("%s is down or alone, so a restart here would cost the quorum", first[0].Name),
		hint.F("if it cannot be recovered, add --allow-outage; otherwise begin on %s: %s", first[0].Host, again.Elsewhere()))
}

// recoverFirst returns the voters that are down or alone, if the old quorum needs this machine's member and
// they would give it a new one.
func (v Survey) recoverFirst() Survey {
	left := v.Remaining()
	alone := slices.DeleteFunc(slices.Clone(left), func(m Member) bool { return m.Serves })
	if len(left)-len(alone) != len(v)/2 || len(alone) < v.Lacking() ||
		!slices.ContainsFunc(v, func(m Member) bool { return m.Own && m.Serves }) {
		return nil
	}
	return alone
}

// nextToPrepare returns the host that gets its files next while restarts are put off, or "". A renewed bundle
// cannot be seen from here, so members with unexpired certificates take turns by name.
func (v Survey) nextToPrepare() string {
	own := slices.IndexFunc(v, func(m Member) bool { return m.Own })
	for _, m := range v.Remaining() {
		isLater := own >= 0 && m.Name > v[own].Name
		if !m.Own && (m.State == MemberExpired || m.State == MemberRejecting && isLater) {
			return m.Host
		}
	}
	return ""
}

// Finish follows Install. It waits until this machine's etcd accepts new connections and, once a majority
// does, for the quorum. With restart, it restarts the stale workloads on the way.
func (r *Recovery) Finish(ctx context.Context, restart bool, patience time.Duration) (Survey, error) {
	if len(r.Due()) > 0 || len(r.Stale) > 0 && !restart {
		return r.surveyMembers(ctx), ctx.Err()
	}
	restarted := slices.Contains(r.Stale, r.etcd)
	if restarted {
		if err := r.restartStale(ctx, r.etcd); err != nil {
			return nil, err
		}
	}
	v, err := r.awaitQuorum(ctx, restarted, patience)
	if err == nil && restarted && v.Quorum() {
		// etcd loads the files of its client port only once it has a quorum, and can still exit then.
		if err = wait.Sleep(ctx, 3*time.Second); err == nil {
			v, err = r.awaitQuorum(ctx, restarted, patience)
		}
	}
	for _, w := range slices.Clone(r.Stale) {
		// Without a recovered quorum, old connections to other members are all that an API server has.
		remote := slices.ContainsFunc(w.MainEtcdServers(),
			func(url string) bool { return r.etcd == nil || !r.etcd.Serves([]string{url}) })
		if err != nil || remote && !v.Quorum() {
			continue
		}
		if err = r.restartStale(ctx, w); err == nil && v.Quorum() && (remote || r.etcdRuns(ctx)) {
			r.say("waiting for %s", w.Name)
			err = clients.AwaitAPIServer(ctx, r.machine, w)
		}
	}
	return v, err
}

func (r *Recovery) etcdRuns(ctx context.Context) bool {
	if r.etcd == nil {
		return false
	}
	pid, err := r.control.Running(ctx, r.etcd)
	return pid != 0 || err != nil
}

func (r *Recovery) restartStale(ctx context.Context, w *host.Workload) error {
	r.say("restarting %s, which reads its CA only at start", w.Name)
	if err := r.control.Relaunch(ctx, w, r.say, nil); err != nil {
		return err
	}
	r.Stale = slices.DeleteFunc(r.Stale, func(other *host.Workload) bool { return other == w })
	return nil
}

func (r *Recovery) awaitQuorum(ctx context.Context, restarted bool, patience time.Duration) (Survey, error) {
	var v Survey
	said, retries, began := "", 2, time.Now()
	_, err := wait.Until(ctx, 300*time.Millisecond, wait.Forever, func() (bool, error) {
		v = r.surveyMembers(ctx)
		awaited := v.awaited(restarted || r.etcdRuns(ctx))
		switch {
		case awaited == "" && retries > 0 &&
			slices.ContainsFunc(v, func(m Member) bool { return m.State == MemberUnreachable }):
			retries-- // it may be starting, or busy
		case awaited == "" || ctx.Err() != nil:
			return true, ctx.Err()
		case time.Since(began) > patience:
			return false, fail.Hint(fmt.Errorf("gave up waiting for %s after %v", awaited, patience),
				hint.F("{steward doctor}"))
		case awaited != said:
			said = awaited
			r.say("waiting for %s", awaited)
		}
		return false, nil
	})
	return v, err
}

// awaited returns the next event that needs no further command, or "". runs is about this machine's etcd.
func (v Survey) awaited(runs bool) string {
	own := slices.IndexFunc(v, func(m Member) bool { return m.Own && runs })
	switch {
	case own >= 0 && v[own].State != MemberValid:
		return "a new connection to " + v[own].Name
	case v.Lacking() > 0:
		return ""
	case !v.Quorum():
		return "the quorum"
	case own >= 0 && !v[own].Serves && !v[own].Learner:
		return "a read from " + v[own].Name
	}
	return ""
}

// Verdict returns nil if nothing is left to do, else an error with exit code 3 and the next step. again is
// the command that continues the recovery.
func (r *Recovery) Verdict(v Survey, again hint.Text) error {
	left := v.Remaining()
	var text string
	var advice hint.Text
	switch {
	case len(r.Due()) > 0:
		text = r.Due()[0] + " still needs a replacement"
		advice = hint.Plain("repeat the command with that file's CA or answer")
	case slices.Contains(r.Stale, r.etcd) || len(r.Stale) > 0 && (v.Quorum() || len(left) == 0):
		text, advice = r.Stale[0].Name+" still runs with the expired CA", again
		if next := v.nextToPrepare(); next != "" && slices.Contains(r.Stale, r.etcd) {
			advice = hint.F("on %s: %s --no-restart", next, again.Elsewhere())
		}
	case slices.ContainsFunc(left, func(m Member) bool { return m.Own }):
		text, advice = "the files are valid, but "+r.etcd.Name+" is not running", hint.F("{steward doctor}")
		if r.etcd.Unit != "" && !r.etcd.Held {
			advice = hint.F("{systemctl start --no-block %s} && %s", r.etcd.Unit, again)
		}
	case len(left) > 0:
		text, advice = "left to recover: "+left[0].Name, hint.F("on %s: %s", left[0].Host, again.Elsewhere())
		for _, m := range left[1:] {
			text += ", " + m.Name
		}
	default:
		return nil
	}
	return fail.New(fail.Wanting, errors.New(text), advice)
}

// Listed reports whether the member list is a running member's, and not that of this machine's settings.
func (r *Recovery) Listed() bool { return r.listed }
