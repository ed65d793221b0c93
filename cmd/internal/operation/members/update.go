package members

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"time"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
	"etcd-steward/membership"
	"etcd-steward/restore/install"
)

// Update changes the URLs of a member whose data is intact.
func Update(ctx context.Context, s *session.Session, o Options, who string, to membership.Address) error {
	running, err := readdressOnlyMember(ctx, s, who, to.PeerURLs[0])
	if err != nil || !running {
		return err
	}
	return o.changeMembers(ctx, s, request{
		kind: membership.KindUpdate, op: host.Other,
		draft: func(from membership.Origin) (plan.Plan, error) {
			return from.Update(who, to, allListen(ctx, to.PeerURLs))
		},
		goal: goal{member: who, text: "has that URL already", holds: func(m membership.Member) bool {
			return address.SameSet(m.PeerURLs, to.PeerURLs) &&
				(to.ClientURLs == nil || address.SameSet(m.ClientURLs, to.ClientURLs))
		}},
		matches: func(b membership.Basis) bool {
			was := b.Updates
			return was != nil && means(b, who, was.ID) && address.SameSet(was.PeerURLs, to.PeerURLs) &&
				address.SameSet(was.ClientURLs, to.ClientURLs)
		},
	})
}

// allListen reports whether every URL accepts connections already.
func allListen(ctx context.Context, urls []string) bool {
	for _, raw := range urls {
		u, err := url.Parse(raw)
		if err != nil {
			return false
		}
		conn, err := (&net.Dialer{Timeout: 2 * time.Second}).DialContext(ctx, "tcp", u.Host)
		if err != nil {
			return false
		}
		_ = conn.Close()
	}
	return true
}

// startsWithin bounds the wait for an etcd at its new address.
const startsWithin = 2 * time.Minute

// readdressOnlyMember lets a cluster's only member start at its machine's new address. A plan needs a running
// etcd, so this comes first. It reports whether the command can continue.
func readdressOnlyMember(ctx context.Context, s *session.Session, member, peerURL string) (bool, error) {
	m := s.Machine()
	e, _ := m.Etcd(s.EtcdName())
	if e == nil || e.Member() != member {
		return true, nil
	}
	gone := install.FindNewAddress(m, e)
	if gone == nil {
		return true, nil
	}
	to, err := url.Parse(peerURL)
	if err != nil || !address.IsHere(peerURL) || address.IsLoopback(peerURL) {
		return false, fail.Refused(fmt.Errorf("%s does not have an IP address of this machine", peerURL),
			hint.F("{ip address} lists them"))
	}
	edit, err := install.Readdress(m, gone.Old, to.Hostname())
	if err != nil {
		return false, err
	}
	err = s.Preview(func(p *term.Page) {
		p.Line("%s becomes %s in these files, whose present versions are kept:", gone.Old, to.Hostname())
		for _, file := range edit.Paths() {
			p.Line("  %s", file)
		}
	})
	if len(edit.Unsigned) > 0 {
		s.Warn("these certificates lack the new address, and their CA's key is not here: %s",
			strings.Join(edit.Unsigned, ", "))
	}
	if err != nil || s.Flags.DryRun {
		return false, err
	}
	err = s.Confirm(ctx, "Change them, and start etcd?")
	if err != nil {
		return false, err
	}
	err = edit.Execute(ctx)
	if err != nil {
		return false, err
	}
	noteOldAddress(s, gone.Old)
	return true, startReaddressed(ctx, s)
}

func noteOldAddress(s *session.Session, old string) {
	s.Note("clients elsewhere must use the new address instead of %s", old)
	if len(s.Machine().Part("kube-apiserver")) > 0 && !s.IsStep() { // a recovery lists the tasks
		s.Note("so must Kubernetes' nodes and ConfigMaps: docs/restore/new-machines.md")
	}
}

func startReaddressed(ctx context.Context, s *session.Session) error {
	m := s.Machine()
	control := control.New(m)
	err := install.RestartKubelet(ctx, m, s.Note)
	for _, w := range append(m.Etcds, m.Parts...) {
		if err == nil && w.Kind == host.Unit {
			err = control.Relaunch(ctx, &w, s.Note, nil)
		}
	}
	err = errors.Join(err, s.Reconfigure())
	if err != nil {
		return err
	}
	access, err := s.Access()
	if err != nil {
		return err
	}
	// The plan explains an etcd that does not answer.
	serves, err := wait.Until(ctx, time.Second, startsWithin, func() (bool, error) {
		v, err := probe.Look(ctx, access, probe.Options{GivenOnly: true})
		return err == nil && v.Agreed().Quorum, err
	})
	if err != nil || !serves {
		return err
	}
	return restartControlPlane(ctx, s)
}

// restartControlPlane waits for the API server first, since a kubelet without one replaces no pod. The member
// list must be updated whatever becomes of Kubernetes, so a failure is a warning.
func restartControlPlane(ctx context.Context, s *session.Session) error {
	m := s.Machine()
	var err error
	for _, w := range m.Part("kube-apiserver") {
		s.Note("waiting for %s", w.Label())
		err = errors.Join(err, awaitAPIServer(ctx, control.New(m), w, s.Note, readyWithin))
	}
	err = errors.Join(err, install.RestartStaleControlPlane(ctx, m, s.Note))
	if err != nil && ctx.Err() == nil {
		s.Alert("Kubernetes may not work at the new address: %v", err)
	}
	return ctx.Err()
}

// MoveLeader makes a voter the leader; without a name, the one that has applied the most entries.
func MoveLeader(ctx context.Context, s *session.Session, to string) error {
	site, err := s.Site()
	if err != nil {
		return err
	}
	leader, err := site.MoveLeader(ctx, to, s.Note)
	if err != nil {
		return err
	}
	return s.Answer(leader, func(p *term.Page) { p.Line("%s leads", leader) })
}
