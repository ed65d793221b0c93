package examiner

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/cmd/internal/health/diagnosis"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fact"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/host/doctor"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/membership/pki/check"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/planner"
	"etcd-steward/restore/survivor"
)

// examineMachine adds what only root can find out on a master, and stewardd therefore cannot. It returns
// the machine's etcd, if there is one, and its latest start, if it has waited for that.
func examineMachine(ctx context.Context, s *session.Session, k *checkup.Checkup, in *health.Input,
) (own *host.Workload, start *diagnosis.Start) {
	// Reading a data directory can take longer than a survey, and is rarely needed.
	reading, cancel := context.WithTimeout(ctx, max(thoroughTimeout, s.Flags.Timeout))
	defer cancel()
	ctx, cancel = s.SurveyContext(ctx)
	defer cancel()
	m := k.Machine
	own, _ = m.Named(s.EtcdName())
	own = cmp.Or(own, m.EtcdAt(k.Cluster.Endpoints))
	here := &in.Examined
	if len(in.View.Answering()) > 0 {
		in.LeftOut = append(in.LeftOut,
			planner.AskLeftOut(ctx, s.StateDir(), in.View.Agreed().ClusterID, k.Access)...)
		in.View.Primary = primaryMembers(ctx, s, own, in.View)
		here.Unread = append(here.Unread, planner.UnreadLeftOut(s.StateDir())...)
	}
	in.Obstacle, start = findOwnObstacle(ctx, m, own, *in)
	in.Rejected = findRejected(ctx, m, in.Roles)
	if len(in.Forced) == 0 { // a finding of its own
		in.Unrestorable = cluster.CheckLayout(m, own)
	}
	if len(in.View.Answering()) > 0 {
		findSurplus(reading, k, own, in)
	}
	return own, start
}

func findSurplus(ctx context.Context, k *checkup.Checkup, own *host.Workload, in *health.Input) {
	here, found := &in.Examined, survivor.FindSurplus(ctx, k.Machine, own, k.Access, in.View)
	here.Surplus, in.Dispensable = found.Status, found.Dispensable
	switch found.State {
	case fact.Absent:
	case fact.Unread:
		here.Unread = append(here.Unread, host.Problem{Path: found.Dir, Err: errors.New(found.Reason())})
	case fact.Read:
		if found.IsExplained(ctx, k.Repo) {
			here.Surplus, in.Dispensable = fact.Found(false), disk.Accepted
		} else {
			in.Surplus = &host.Cause{
				Kind: host.OfEarlierData, Text: found.String(), Holds: true,
				Remedy: []hint.Text{found.Save()},
			}
		}
	}
}

func findDoubt(ctx context.Context, suspect Suspect, in *health.Input) {
	d := suspect.Doubt(ctx)
	if d.Cause == nil {
		return
	}
	doubt := *d.Cause
	doubt.Text = "it began at " + term.Time(suspect.Founding.At) + ", and " + doubt.Text
	doubt.Remedy = []hint.Text{recovery.DoubtAdvice(*d.Cause, suspect.Etcd.Member())}
	// The earlier cluster may still run on the other masters, and then neither command is right.
	if slices.ContainsFunc(d.Earlier, func(e EarlierData) bool { return len(e.Voters) > 1 }) {
		doubt.Remedy = hint.List("to ask the other masters, and for the ways on: {steward recover}")
	}
	in.Examined.Doubt = &doubt
}

// primaryMembers asks the machine's main etcd for its members, if a further one misses some of its own.
func primaryMembers(ctx context.Context, s *session.Session, own *host.Workload, v *probe.View,
) []probe.Member {
	m := s.Machine()
	primary := m.PrimaryEtcd()
	allAnswer := len(v.Answering()) >= len(v.Agreed().Members)
	if allAnswer || own == nil || primary == nil || !m.Apart(primary, own) {
		return nil
	}
	main, err := s.For(session.Target{Etcd: primary.Name})
	if err != nil {
		return nil
	}
	access, err := main.Access()
	if err != nil {
		return nil
	}
	seen, err := probe.Look(ctx, access, probe.Options{GivenOnly: true})
	if err != nil || !seen.Agreed().Quorum { // its list may be outdated
		return nil
	}
	return seen.Agreed().Members
}

// rejectedWithin is longer than the pause between two attempts of a controller to become the leader.
const rejectedWithin = time.Minute

// findRejected returns the programs of the control plane that have not loaded a renewed certificate, and that
// the API server rejects. Only their logs tell: the old certificate is in no file.
func findRejected(ctx context.Context, m *host.Machine, roles []check.Result) (names []string) {
	for i := range m.Parts {
		w := &m.Parts[i]
		if !check.Unloaded(roles, w.Name) {
			continue
		}
		rejected := false
		// A log that cannot be read shows no rejection.
		_ = doctor.LinesSince(ctx, m, w, time.Now().Add(-rejectedWithin), func(line []byte) {
			rejected = rejected || bytes.Contains(line, []byte("Unauthorized"))
		})
		if rejected {
			names = append(names, w.Name)
		}
	}
	return names
}

// peerTimeout bounds a request to this machine's own peer port.
const peerTimeout = time.Second

// AskOwnPeerPort returns the member list of an etcd of this machine, and where it has asked; nothing if that
// fails. An etcd that has started without a quorum locks its database and serves no client.
func AskOwnPeerPort(ctx context.Context, m *host.Machine, e *host.Workload,
) (members []probe.Member, at string) {
	configured := e.URLs("initial-advertise-peer-urls")
	own := slices.IndexFunc(configured, address.IsHere)
	if own < 0 || e.Settings["initial-advertise-peer-urls"].Value == "" {
		return nil, ""
	}
	conf, err := host.PeerTLS(m, e, configured[own])
	if err != nil {
		return nil, "" // the check of the certificates reports it
	}
	members, _ = probe.MembersAtPeer(ctx, configured[own], conf, peerTimeout)
	return members, configured[own]
}

// findMoved returns nil unless an etcd of this machine runs at another address than its cluster knows.
func findMoved(ctx context.Context, m *host.Machine, e *host.Workload) *host.Cause {
	members, at := AskOwnPeerPort(ctx, m, e)
	i := slices.IndexFunc(members, func(listed probe.Member) bool { return listed.Name == e.Member() })
	leadsHere := func(u string) bool { return address.CheckHere(u) == nil }
	if i < 0 || len(members[i].PeerURLs) == 0 || slices.ContainsFunc(members[i].PeerURLs, leadsHere) {
		return nil
	}
	return &host.Cause{
		Kind: host.OfSettings, ID: host.AddressChanged, Holds: true,
		Text: fmt.Sprintf("this machine has a new address: its settings have %s, but the members look for each other by their list, which has %s",
			at, members[i].PeerURLs[0]),
		Remedy: hint.List("give the machines their old addresses and settings back; if all have moved for good, stop etcd on each, then on one: {steward restore survivor}"),
	}
}

// FreshHashTimeout replaces the default of --timeout, in which members cannot hash several GB.
const FreshHashTimeout = 2 * time.Minute

// thoroughTimeout is for a survey that a repair follows. There, a slow store must not look like none.
const thoroughTimeout = 30 * time.Second

// NewCheckup returns what examines the session's cluster.
func NewCheckup(s *session.Session) (*checkup.Checkup, error) {
	k := &checkup.Checkup{
		StateDir: s.StateDir(),
		Config:   s.Config, Machine: s.Machine(), Hint: session.AdviceFor,
		Repo: func(ctx context.Context) (*repo.Repo, error) { return s.Silent().Repository(ctx) },
	}
	var err error
	if k.Cluster, err = s.Cluster(); err != nil {
		return nil, err
	}
	k.Place = session.RestorePlace(s, k.Machine)
	own, _ := k.Machine.Named(s.EtcdName()) // without one, no log tells how the cluster began
	if own != nil {
		k.Own = checkup.Founder{Serves: own.Serves, Founded: FoundingOf(k.Machine, own).At}
	}
	if !k.Cluster.IsJanitor() {
		k.Access, err = s.ReadAccess()
	}
	return k, err
}

// Examine returns what `steward health` judges, as the members that access leads to show it. With freshHash,
// they hash all their data.
func Examine(ctx context.Context, s *session.Session, access probe.Access, freshHash bool,
) (health.Input, error) {
	k, _ := NewCheckup(s) // a machine without certificates has no access of its own
	if k == nil {
		_, err := s.Cluster()
		return health.Input{}, err
	}
	k.Access = access
	limit := thoroughTimeout
	if freshHash {
		limit = FreshHashTimeout
	}
	surveying, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	compare := probe.Options{Hash: true, Harmless: !freshHash, HashTimeout: limit}
	in, err := k.Examine(surveying, checkup.Options{Store: true, Peers: true, Compare: compare})
	if err == nil {
		examineMachine(ctx, s, k, &in)
	}
	return in, err
}
