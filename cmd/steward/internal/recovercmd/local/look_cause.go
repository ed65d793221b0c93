package local

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"syscall"
	"time"

	"etcd-steward/cmd/internal/incident"
	"etcd-steward/cmd/steward/internal/diagnosis"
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
	l.findMisplaced(ctx)
	if l.own == nil || f.Blank {
		return
	}
	f.Ended = l.ended
	if f.Ended == nil && l.start.Down {
		f.Unstarted = healthcmd.WhyNotStarted(ctx, l.machine, l.own)
	}
	if !l.start.Down && l.ownSide() == nil {
		f.Complaint = l.start.Output(ctx).Complaint(ctx)
	}
	f.Obstacle = cmp.Or(f.Obstacle, l.start.Obstacle(ctx, setup.NewControl(l.machine), l.ended))
	certificates, isObstacle := diagnosis.Certificates(in.Roles, l.own)
	f.Certificates = certificates
	if isObstacle {
		f.Obstacle = cmp.Or(f.Obstacle, certificates)
	}
	if f.Disk.State == incident.Sound || f.Disk.State == incident.InUse {
		voters := incident.Voters([]incident.Master{*f})
		f.Obstacle = cmp.Or(examiner.Unreachable(l.own, f.Disk, voters), f.Obstacle)
	}
	l.findMount()
	if f.Disk.State == incident.Sound && setup.WrongOwner(l.machine, l.own) != "" {
		owner, _ := setup.DataOwner(l.machine, l.own)
		f.Disk.RightOwner = owner.String()
	}
	f.Contacts = append(l.contactPeers(ctx), f.Contacts...)
}

// hasNoKey reports whether etcd's directory is known to have none. One that has some is where the data is,
// whatever /etc/fstab or another directory says.
func (l *look) hasNoKey() bool {
	d := l.facts.Disk
	isUnread := d.Revision == 0 && (d.State == incident.InUse || d.State == incident.Damaged)
	return d.Revision <= 1 && !isUnread
}

// misdirect records that the data is not in etcd's directory, which is then no evidence.
func (l *look) misdirect(cause *incident.Cause, why string) {
	l.facts.Obstacle = cause
	d := &l.facts.Disk
	if d.State != incident.InUse {
		*d = incident.Disk{State: incident.NotChecked, Dir: cmp.Or(d.Dir, "the data"), Unchecked: why}
	}
}

// findMisplaced keeps a master from counting as one without data, if only etcd's settings are gone or wrong.
func (l *look) findMisplaced(ctx context.Context) {
	f := &l.facts
	hasNoLog := f.Disk.State == incident.Damaged && f.Disk.Cluster == ""
	if (!hasNoLog && !l.hasNoKey()) || f.Disk.State == incident.NotChecked || (l.own == nil) != f.Blank {
		return
	}
	cause := examiner.Misplaced(ctx, l.machine, l.own, *f)
	if cause != nil {
		l.misdirect(cause, "etcd's settings do not lead to it")
	}
}

func (l *look) findMount() {
	missing := diagnosis.MissingMount(l.machine, l.own)
	if missing != nil && (l.hasNoKey() || !l.beganAlone(incident.IsStartupKey).IsZero()) {
		l.misdirect(missing, missing.Text)
	}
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
