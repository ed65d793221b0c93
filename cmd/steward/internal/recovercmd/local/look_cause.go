package local

import (
	"context"
	"errors"
	"slices"
	"sync"
	"syscall"
	"time"

	"etcd-steward/cmd/internal/incident"
	"etcd-steward/cmd/steward/internal/examiner"
	"etcd-steward/cmd/steward/internal/healthcmd"
	"etcd-steward/internal/endpoint"
	"etcd-steward/internal/host/etcdtls"
	"etcd-steward/internal/host/setup"
	"etcd-steward/membership/health"
)

// findCauses says why this machine's etcd does not work, and what would keep a new one from working.
func (l *look) findCauses(ctx context.Context, in health.Input) {
	f := &l.facts
	own := examiner.Member{Machine: l.machine, Etcd: l.own, Start: l.start, Ended: l.ended, Roles: in.Roles}
	own.Doubt = l.doubt
	own.FindObstacle(ctx, f)
	if l.own == nil || f.Blank {
		return
	}
	hasQuorum := slices.ContainsFunc(f.Sides, func(s incident.Side) bool { return s.Quorum })
	if f.Disk.State == incident.NoData && !hasQuorum { // a restore is next, and would pass such data over
		f.Doubt = examiner.Earlier(ctx, l.machine, l.own, examiner.Founding{}).Cause
	}
	f.Ended = l.ended
	if f.Ended == nil && l.start.Down {
		f.Unstarted = healthcmd.WhyNotStarted(ctx, l.machine, l.own)
	}
	if !l.start.Down && l.ownSide() == nil {
		f.Complaint = l.start.Output(ctx).Complaint(ctx)
	}
	if f.Disk.State == incident.Sound && setup.WrongOwner(l.machine, l.own) != "" {
		owner, _ := setup.DataOwner(l.machine, l.own)
		f.Disk.RightOwner = owner.String()
	}
	f.Contacts = append(l.contactPeers(ctx), f.Contacts...)
}

// ownSide returns nil unless this machine's member is on a side with a quorum.
func (l *look) ownSide() *incident.Side {
	isOwnQuorum := func(s incident.Side) bool { return s.Quorum && s.Has(l.facts.Self) }
	i := slices.IndexFunc(l.facts.Sides, isOwnQuorum)
	if i < 0 {
		return nil
	}
	return &l.facts.Sides[i]
}

// contactWithin bounds a connection to a peer port. A machine that is off does not answer at all.
const contactWithin = 2 * time.Second

// contactPeers connects to the voters that are not known to work with this member, as its etcd would.
func (l *look) contactPeers(ctx context.Context) []incident.Contact {
	f, own := &l.facts, l.ownSide()
	voters := incident.Voters([]incident.Master{*f})
	peers := slices.DeleteFunc(slices.Clone(voters), func(m incident.Member) bool {
		isSelf := incident.Side{Members: []incident.Member{f.Self}}.Has(m)
		return m.PeerURL == "" || (isSelf && l.start.Down) || (own != nil && own.Has(m))
	})
	conf, unusable := etcdtls.Peer(l.machine, l.own, f.Self.PeerURL)
	access := endpoint.Access{TLS: conf, Timeout: contactWithin}
	all := make([]incident.Contact, len(peers))
	var wg sync.WaitGroup
	for i, m := range peers {
		wg.Go(func() {
			all[i] = contact(ctx, access, m)
			// The handshake was then made without a certificate.
			if unusable != nil && all[i].Reply == incident.Refused {
				all[i].Reason = unusable.Error()
			}
		})
	}
	wg.Wait()
	return all
}

func contact(ctx context.Context, access endpoint.Access, m incident.Member) incident.Contact {
	c := incident.Contact{Member: m, URL: m.PeerURL, Reply: incident.NoReply}
	e, err := access.Parse(m.PeerURL)
	if err != nil {
		c.Reason = err.Error()
		return c
	}
	shown, err := access.Handshake(ctx, e)
	switch {
	case err == nil:
		c.Reply = incident.Greeted
		return c
	case len(shown) > 0:
		c.Reply = incident.Refused
	case errors.Is(err, syscall.ECONNREFUSED):
		c.Reply = incident.Closed
	}
	c.Reason = access.Explain(ctx, e, context.DeadlineExceeded, err).Error()
	return c
}
