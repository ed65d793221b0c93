package members

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/operation/restores"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/internal/address"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/wait"
	"etcd-steward/membership"
	"etcd-steward/restore/planner"
)

// restoreIfEmpty gives an empty machine the node kit that has its name and address.
func restoreIfEmpty(ctx context.Context, j *plans.Joined, k Kind,
	b membership.Basis,
) error {
	if j.NoStore() || j.State.Phase != plan.Open || j.State.Steps[membership.ActionConfigure] != nil {
		return nil
	}
	site, err := j.Site()
	if err != nil {
		return err
	}
	site.Host.SetAside, site.Host.Image = k.SetAside, k.Image
	_, lacks := site.Host.Prospect(b)
	restored, err := restores.NodeOf(j.Session).RestoreReplaced(ctx, planner.Replacement{
		Member: formerName(b), Empty: site.Host.NeedsKit(ctx, j.Plan, b),
		Signed:     errors.Is(lacks, control.ErrNoPKI) && !site.Host.Machine.HasMember(),
		ClearStray: func(ctx context.Context) error { return site.ClearStray(ctx, j.Plan, j.Note) },
	})
	if err != nil || !restored {
		return err
	}
	return k.Prepare(ctx, j) // with the kit's certificates
}

// formerName returns the name under which the new member's machine may have been a master before.
func formerName(b membership.Basis) string {
	if address.In(b.Removed().PeerURLs, b.Adds.PeerURL) {
		return b.Removed().Name
	}
	return b.Adds.Name
}

// becomesMember reports whether a request makes this machine a member, as far as that is known without the
// cluster. A replacement at the same address names none, so the store is asked for it.
func becomesMember(ctx context.Context, s *session.Session, want request) bool {
	if want.peerURL != "" {
		return address.CheckHere(want.peerURL) == nil
	}
	r, err := s.Silent().Repository(ctx)
	if err != nil {
		return false
	}
	var stored membership.Cluster
	for _, m := range planner.StoredMembers(ctx, r) {
		spec := membership.Spec{Name: m.Name, PeerURLs: m.PeerURLs, ClientURLs: m.ClientURLs}
		stored.Members = append(stored.Members, membership.Member{Spec: spec})
	}
	m, err := stored.Find(want.member)
	if err != nil {
		return want.member == session.Hostname()
	}
	return address.CheckHere(cmp.Or(m.PeerURLs...)) == nil
}

// restoreBeforePlan gives an empty machine its node kit, if it cannot even reach the cluster without one.
func restoreBeforePlan(ctx context.Context, s *session.Session, member string,
	setAside bool,
) error {
	_, err := restores.NodeOf(s).RestoreReplaced(ctx, planner.Replacement{
		Member: member, Empty: !s.Machine().HasMember() && !reachesOthers(ctx, s), SetAside: setAside,
	})
	return err
}

// reachesOthers reports whether an endpoint answers that is not the etcd which a package has started here.
func reachesOthers(ctx context.Context, s *session.Session) bool {
	access, err := s.Access()
	if err != nil {
		return false
	}
	if len(s.Machine().Etcds) > 0 {
		access.Endpoints = slices.DeleteFunc(slices.Clone(access.Endpoints), address.IsLoopback)
	}
	v, err := probe.Look(ctx, access, probe.Options{GivenOnly: true})
	return err == nil && slices.ContainsFunc(v.Answers,
		func(a probe.Answer) bool { return a.Err == nil || a.AuthRefused })
}

// noteEmptyMachine says what a person must bring to a new machine before the printed command works there.
func noteEmptyMachine(ctx context.Context, all *plans.Plans, b membership.Basis) {
	if b.Adds == nil {
		return
	}
	if all.Config.Trust.RosterKey != "" {
		all.Note("on an empty machine, add --config FILE with the recovery card; to print it here: %s",
			hint.F("{steward setup --card}"))
	} else if file := all.Config.S3.CAFile; file != "" {
		all.Note("an empty machine first needs a copy of %s", file)
	}
	if store.AbilitiesOfURL(all.Config.Store).Settings == store.S3Block {
		all.Note("without S3 keys of its own, it needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	}
	if a := all.Config.Azure; store.AbilitiesOfURL(all.Config.Store).Settings == store.AzureBlock && a.Identity == "" {
		all.Note("it also needs %s: %s", setup.AzureSecret(a), setup.InstallAzureSecret(a))
	}
	name := formerName(b)
	r, err := all.Repository(ctx)
	if err != nil {
		return
	}
	if hosts, _ := kit.StoreOf(r.Documents()).Hosts(ctx); slices.Contains(hosts, name) {
		all.Note("it can restore the node kit of %s, with the age identity and keys that have both the backup and the restore role", name)
	}
}

// noteControlPlane warns if a master of Kubernetes has got only its etcd.
func noteControlPlane(s *session.Session, b membership.Basis) {
	if b.Like != nil && b.Like.Kind == host.StaticPod && len(s.Machine().Part("kube-apiserver")) == 0 {
		s.Note("this machine runs etcd, but no API server; if it needs one, see docs/restore/new-machines.md")
	}
}

const (
	promotedWithin = 10 * time.Minute
	readyWithin    = 3 * time.Minute
	// relaunchesMax allows for an API server that has started just before etcd served, and exits once more.
	relaunchesMax = 2
)

// awaitControlPlane waits for the API server that a node kit has started before there was an etcd. The change
// of members has succeeded whatever becomes of it, so a failure is a warning.
func awaitControlPlane(ctx context.Context, s *session.Session, b membership.Basis) {
	if !planner.HasKit(s.StateDir()) || len(etcdsWithoutData(s)) > 0 {
		return
	}
	control := control.New(s.Machine())
	for _, w := range control.Machine.Part("kube-apiserver") {
		pid, err := control.Running(ctx, w)
		if w.Held || w.Kind != host.StaticPod && pid == 0 { // nothing would start it
			continue
		}
		s.Note("waiting for %s", w.Label())
		if err == nil {
			err = awaitVoter(ctx, s, b)
		}
		if err == nil {
			err = awaitAPIServer(ctx, control, w, s.Note, readyWithin)
		}
		if err != nil {
			s.Alert("%s is not ready: %v; check its log, then: %s", w.Label(), err,
				hint.F("{steward kube verify}"))
			return
		}
		s.Note("%s is ready", w.Label())
	}
}

// awaitVoter waits for the promotion, which may be another machine's step. A learner serves no API server.
func awaitVoter(ctx context.Context, s *session.Session, b membership.Basis) error {
	access, err := s.Access()
	if err != nil {
		return err
	}
	access.Endpoints = slices.Concat(b.Endpoints(), access.Endpoints)
	promoted, err := wait.Until(ctx, time.Second, promotedWithin, func() (bool, error) {
		v, err := probe.Look(ctx, access, probe.Options{})
		if err != nil {
			return false, err
		}
		c, _ := membership.Read(v) // the next survey may succeed
		if c == nil {
			return false, nil
		}
		m, isMember := b.Added(c)
		if !isMember {
			return false, errors.New("its etcd was removed again")
		}
		return !m.Learner, nil
	})
	if err == nil && !promoted {
		err = errors.New("its etcd is still a learner")
	}
	return err
}

// awaitAPIServer waits until an API server is ready. After some crashes, the kubelet waits for up to five
// minutes before the next start, but not for a pod that is new to it.
func awaitAPIServer(ctx context.Context, c *control.Control, w *host.Workload, say func(string, ...any),
	limit time.Duration,
) error {
	var gate host.ReadyPoller
	var why error
	relaunches := 0
	ready, err := wait.Until(ctx, time.Second, limit, func() (bool, error) {
		why = gate.Ask(ctx, c.Machine, w)
		exited := w.Kind == host.StaticPod && c.Machine.PodProcess(w) == 0
		if why == nil || !exited || relaunches == relaunchesMax {
			return why == nil, nil
		}
		relaunches++
		say("restarting %s, which has exited without etcd", w.Label())
		return false, c.Relaunch(ctx, w, say, nil)
	})
	if err != nil || ready {
		return err
	}
	return why
}
