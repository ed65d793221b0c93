package healthcmd

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"etcd-steward/cmd/internal/health/diagnosis"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/steward/internal/examiner"
	"etcd-steward/internal/address"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/probe"
	"etcd-steward/restore/install"
)

// This file gathers the evidence that [recovery.Causes] ranks, for health, doctor and recover alike.

// FindSettings adds which member an etcd is by its settings, and how it is run.
func FindSettings(m *host.Machine, e *host.Workload, f *recovery.Master) {
	f.Self.Name = e.Member()
	f.Self.PeerURL = cmp.Or(e.URLs("initial-advertise-peer-urls")...)
	configured := e.InitialCluster()
	f.Configured = nil
	for _, name := range slices.Sorted(maps.Keys(configured)) {
		f.Configured = append(f.Configured, recovery.Member{Name: name, PeerURL: cmp.Or(configured[name]...)})
	}
	f.Held = e.Held
	f.KubeletDown = e.Kind == host.StaticPod && !m.KubeletRuns()
	gone := install.FindNewAddress(m, e)
	if gone != nil && address.IsHere(gone.PeerURL) {
		f.NewPeerURL = gone.PeerURL
	}
	f.Moved = hasMoved(*f)
}

// hasMoved compares the settings with the newest member list that names this member.
func hasMoved(f recovery.Master) bool {
	var lists [][]recovery.Member
	for _, side := range f.Sides {
		lists = append(lists, side.Voters)
	}
	for _, listed := range slices.Concat(append(lists, f.Disk.Voters, f.Store.Members)...) {
		if listed.Name == f.Self.Name {
			return !address.Same(listed.PeerURL, f.Self.PeerURL) && address.CheckHere(listed.PeerURL) != nil
		}
	}
	return false
}

// VotersOf returns the voters in a member list.
func VotersOf(members []probe.Member) (all []recovery.Member) {
	for _, m := range members {
		if !m.Learner {
			voter := recovery.Member{Name: m.Name, PeerURL: cmp.Or(m.PeerURLs...), ID: recovery.ID(m.ID)}
			all = append(all, voter)
		}
	}
	return all
}

// FindCauses adds what the machine itself shows about its etcd. It asks no other machine.
func FindCauses(ctx context.Context, own examiner.Member, f *recovery.Master) {
	m, e, start := own.Machine, own.Etcd, own.Start
	f.Ended = own.Ended
	if start.Down {
		f.Unstarted = whyNotStarted(ctx, m, e)
	}
	voters := f.Disk.Voters
	if len(voters) == 0 {
		voters = recovery.Voters([]recovery.Master{{Sides: f.Sides}})
	}
	for _, c := range []*recovery.Cause{diagnosis.Layout(e), diagnosis.Scheme(e, voters)} {
		if c != nil {
			f.Faults = append(f.Faults, *c)
		}
	}
	isStalled := !start.Down && ownSide(*f) == nil
	f.Faults = append(f.Faults, start.Faults(ctx, control.New(m), isStalled)...)
	if isStalled && len(f.Faults) > 0 {
		f.Complaint = &f.Faults[0]
	}
}

// ownSide returns nil unless a master's member is on a side with a quorum.
func ownSide(f recovery.Master) *recovery.Side {
	i := slices.IndexFunc(f.Sides, func(s recovery.Side) bool { return s.Quorum && s.Has(f.Self) })
	if i < 0 {
		return nil
	}
	return &f.Sides[i]
}

// contactWithin bounds a connection to a peer port. A machine that is off does not answer at all.
const contactWithin = 2 * time.Second

// ContactPeers connects to the voters that are not known to work with this member, as its etcd would.
func ContactPeers(ctx context.Context, own examiner.Member, f *recovery.Master) {
	side, voters := ownSide(*f), recovery.Voters([]recovery.Master{*f})
	peers := slices.DeleteFunc(slices.Clone(voters), func(m recovery.Member) bool {
		isSelf := recovery.Side{Members: []recovery.Member{f.Self}}.Has(m)
		return m.PeerURL == "" || (isSelf && own.Start.Down) || (side != nil && side.Has(m))
	})
	conf, unusable := host.PeerTLS(own.Machine, own.Etcd, f.Self.PeerURL)
	access := probe.EndpointAccess{TLS: conf, Timeout: contactWithin}
	all := make([]recovery.Contact, len(peers))
	var wg sync.WaitGroup
	for i, m := range peers {
		wg.Go(func() {
			c := contact(ctx, access, m)
			// The handshake was then made without a certificate.
			if unusable != nil && c.Reply == recovery.Refused {
				c.Reason = unusable.Error()
			}
			answers := slices.ContainsFunc(f.Sides, func(s recovery.Side) bool { return s.Has(m) })
			if c.Reply == recovery.Greeted && !answers {
				id, members, _ := probe.ClusterAtPeer(ctx, m.PeerURL, conf, peerTimeout) // it may tell none
				c.Cluster, c.Voters = recovery.ID(id), VotersOf(members)
			}
			all[i] = c
		})
	}
	wg.Wait()
	f.Contacts = append(all, f.Contacts...)
}

func contact(ctx context.Context, access probe.EndpointAccess, m recovery.Member) recovery.Contact {
	c := recovery.Contact{Member: m, URL: m.PeerURL, Reply: recovery.NoReply}
	e, err := access.Parse(m.PeerURL)
	if err != nil {
		c.Reason = err.Error()
		return c
	}
	shown, err := access.Handshake(ctx, e)
	if err == nil {
		c.Reply = recovery.Greeted
		return c
	}
	c.Reason = access.Explain(ctx, e, context.DeadlineExceeded, err).Error()
	switch op, isOp := errors.AsType[*net.OpError](err); {
	case len(shown) > 0:
		c.Reply = recovery.Refused
	case errors.Is(err, syscall.ECONNREFUSED):
		c.Reply = recovery.Closed
	case (!isOp || op.Op != "dial") && os.IsTimeout(err):
		c.Reason += "; the port accepts connections, so the path drops large packets (check the MTU), or that etcd hangs"
	}
	return c
}
