package pod

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http/httptrace"
	"net/url"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	"etcd-steward/backup/copies"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/recovery/examiner"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fact"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/probe"
	"etcd-steward/restore/survivor"
)

// askLimit is how long another member may take to answer.
const askLimit = 3 * time.Second

// A sight is the result of one look.
type sight struct {
	recovery.Pod
	// known are the peer URLs that were found without the store.
	known   []string
	answers []answer
	own     answer // zero unless this member's etcd runs
	access  probe.Access
	view    *probe.View // nil if no etcd runs
	// unopened is why the identities at hand are known not to open the newest restore point.
	unopened error
}

// named returns the peer URLs in the settings and on the disk.
func (m *member) named() (urls []string) {
	for _, other := range slices.Concat(m.etcd.configured, m.disk.Voters) {
		urls = append(urls, other.PeerURL)
	}
	return append(urls, m.memory.Joins...)
}

// glanceAt returns whom a sound member asks. Only one that is alone could be beside a cluster that it does
// not know.
func (m *member) glanceAt(ctx context.Context) []string {
	var served []string
	var err error
	if len(m.disk.Voters) == 1 {
		served, err = m.askEndpoints(ctx)
	} else {
		_, err = m.session()
	}
	if err != nil {
		m.warn("this member could not heal", err)
	}
	return append(m.named(), served...)
}

// askEndpoints returns the peer URLs of the cluster that steward's configuration leads to. They keep a member
// whose settings name only itself from trusting a store that is empty by mistake. Silence is no error, since
// nothing answers before the first start.
func (m *member) askEndpoints(ctx context.Context) (urls []string, _ error) {
	s, err := m.session()
	if err != nil || !s.KnowsEndpoints() {
		return nil, err
	}
	configured, err := s.Access()
	if err != nil || len(configured.Endpoints) == 0 {
		return nil, err
	}
	m.etcd.timeLookup(ctx, configured.Endpoints[0])
	access, err := m.etcd.access(configured, configured.Endpoints)
	if err != nil {
		return nil, err
	}
	v, err := probe.Look(ctx, access, probe.Options{GivenOnly: true})
	if err != nil {
		return nil, err
	}
	for _, a := range v.Answering() {
		for _, listed := range a.Members {
			urls = append(urls, listed.PeerURLs...)
		}
	}
	if len(urls) > 0 {
		return urls, nil
	}
	return nil, refusalIn(v)
}

// refusalIn returns why a server that has shown itself at an endpoint has not listed its members.
func refusalIn(v *probe.View) error {
	for _, a := range v.Answers {
		isThere := a.Err == nil || a.AuthErr != nil || a.Hangs || a.Certificates != nil
		if isThere {
			return fmt.Errorf("%s: %w", a.Endpoint, cmp.Or(a.AuthErr, a.Err, errors.New("it lists no members")))
		}
	}
	return nil
}

// look asks no more than the choice needs, unless it is to be whole.
func (m *member) look(ctx context.Context, whole bool) *sight {
	e := m.etcd
	s := &sight{Pod: recovery.Pod{
		Master: recovery.Master{
			Host: e.name, Disk: m.disk, Configured: e.configured, PlanStatus: fact.Found(false),
			Self: recovery.Member{Name: e.name, PeerURL: slices.Min(e.peerURLs), ID: m.disk.Member},
		},
		PeerURLs: e.peerURLs, SetAside: e.hasSetAside(), Memory: m.memory.Memory,
		MaxLearners: e.maxLearners(), MayFound: m.MayFound, MayRestore: m.MayRestore,
		Origin: m.Origin, Shell: shell(), HasServed: m.hasServed(),
	}}
	isSound := m.disk.State == recovery.Sound && !whole
	if isSound {
		m.hear(s, e.askAll(ctx, m.glanceAt(ctx), nil))
	}
	if isSound && !slices.ContainsFunc(s.answers, m.contradicts) && m.memory.Seen+m.memory.Stored == "" {
		// Only peers that all answer show that the cluster goes on. Silence may hide a successor.
		isAbsent := func(p recovery.Peer) bool { return p.State != recovery.Serving }
		if len(s.Peers) == 0 || slices.ContainsFunc(s.Peers, isAbsent) {
			m.readClusters(ctx, s)
		}
		return s
	}
	served, err := m.askEndpoints(ctx)
	// Where a member has data, an etcd without a quorum at the endpoints is itself, or one of its peers.
	if err != nil && (m.disk.State == recovery.NoData || !errors.Is(err, probe.ErrLoginQuorum)) {
		s.EndpointProblem = err.Error()
	}
	s.known = slices.Concat(m.named(), served)
	if m.disk.State == recovery.InUse { // its member list stands for its disk
		s.own = e.ask(ctx, e.peerURLs[0])
		s.known = append(s.known, s.own.names...)
	}
	m.hear(s, e.askAll(ctx, s.known, nil))
	m.survey(ctx, s)
	hasQuorum := slices.ContainsFunc(s.Sides, func(side recovery.Side) bool { return side.Quorum })
	if whole || (!isSound && !hasQuorum) {
		m.askStore(ctx, s)
	} else {
		m.readClusters(ctx, s)
	}
	at, err := disk.NearestDir(e.dir)
	if err == nil {
		s.Free, _ = disk.FreeSpace(at) // then there is no room
	}
	return s
}

// lookTwice is for a command that looks only once, and must not be told to ask again.
func (m *member) lookTwice(ctx context.Context, whole bool) *sight {
	s := m.look(ctx, whole)
	if m.disk.State == recovery.NoData {
		s = m.look(ctx, whole)
	}
	return s
}

// hear names the silent members as a running etcd, the disk, the settings or the store do.
func (m *member) hear(s *sight, answers []answer) {
	s.answers, s.Peers = answers, []recovery.Peer{}
	var lists []recovery.Member
	for _, a := range append(slices.Clip(answers), s.own) {
		for _, listed := range a.members {
			lists = append(lists, recovery.Member{Name: listed.Name, PeerURL: cmp.Or(listed.PeerURLs...)})
		}
	}
	lists = slices.Concat(lists, m.disk.Voters, m.etcd.configured, s.Store.Members)
	for _, a := range answers {
		for _, listed := range lists {
			if address.Same(listed.PeerURL, a.URL) {
				a.Name = cmp.Or(a.Name, listed.Name)
			}
		}
		s.Peers = append(s.Peers, a.Peer)
	}
}

// contradicts reports whether an etcd is of another cluster than this disk, or does not list its member.
func (m *member) contradicts(a answer) bool {
	isSelf := func(listed probe.Member) bool { return recovery.ID(listed.ID) == m.disk.Member }
	agrees := a.Cluster == m.disk.Cluster && slices.ContainsFunc(a.members, isSelf)
	return a.State == recovery.Serving && !agrees
}

// askStore adds the store, and then asks all members again, with those that it lists.
func (m *member) askStore(ctx context.Context, s *sight) {
	err := m.readStore(ctx, s)
	if err != nil {
		s.Store.Configured = true
		s.Store.Problem = err.Error()
		s.Store.Advice = session.AdviceFor(err)
	}
	if errors.Is(err, store.NoBucket) { // a new one would let a second cluster begin
		s.Store.Advice = hint.Plain("correct the store's address, or mount it")
	}
	var stored []string
	for _, listed := range s.Store.Members {
		stored = append(stored, listed.PeerURL)
	}
	known := m.etcd.askAll(ctx, s.known, nil)
	all := m.etcd.askAll(ctx, stored, known)
	for i := range all {
		all[i].OnlyStored = !slices.ContainsFunc(known, func(a answer) bool { return a.URL == all[i].URL })
	}
	m.hear(s, all)
	m.survey(ctx, s)
	s.Earlier, m.earlier = m.earlier, s.Peers
}

// session reads the configuration afresh. A sound member starts without it.
func (m *member) session() (*session.Session, error) {
	s, err := m.Afresh()
	if err != nil {
		return nil, err
	}
	return s.Silent(), nil
}

func shell() host.Shell {
	own, err := os.Executable()
	if err != nil {
		own = "steward"
	}
	return host.Shell{Program: own, InKubernetes: host.InPod()}
}

// survey asks the running members at their client ports, where alone they prove a quorum.
func (m *member) survey(ctx context.Context, s *sight) {
	// Another installation is not sent this one's login.
	answers := append(slices.DeleteFunc(slices.Clone(s.answers), answer.IsStranger), s.own)
	var endpoints []string
	for _, a := range answers {
		for _, listed := range a.members {
			endpoints = append(endpoints, listed.Reached()...)
		}
	}
	s.view, s.Sides, s.Unasked, s.IsLoginRefused = nil, nil, "", false
	if len(endpoints) == 0 {
		return
	}
	slices.Sort(endpoints)
	err := m.lookAt(ctx, s, slices.Compact(endpoints))
	if err != nil {
		s.Unasked = err.Error()
		return
	}
	s.Sides = recovery.SidesOf(s.view)
	for _, a := range s.view.Answers {
		switch {
		case errors.Is(a.AuthErr, probe.ErrLoginQuorum) && a.Err != nil:
			s.Sides = append(s.Sides, lockedSides(answers, a.Endpoint)...)
		case a.AuthErr != nil && !errors.Is(a.AuthErr, probe.ErrLoginQuorum):
			s.Unasked, s.IsLoginRefused = a.AuthErr.Error(), true
		case a.Err != nil && len(a.Certificates) > 0:
			s.IsLoginRefused = true
		}
	}
	s.Minor, s.OthersMinor = m.etcd.minor(ctx), lowestMinor(s.view)
	if len(s.Sides) == 0 {
		s.Unasked = cmp.Or(s.Unasked, s.view.Silence())
	}
	isStopped := m.disk.State == recovery.Sound || m.disk.State == recovery.Damaged
	s.Disk.SurplusStatus = fact.Found(false)
	if isStopped && recovery.ID(s.view.Agreed().ClusterID) == m.disk.Cluster && s.view.Agreed().Quorum {
		id := host.Identity{Cluster: s.view.Agreed().ClusterID}
		id.Member, _ = strconv.ParseUint(m.disk.Member, 16, 64) // a damaged log may not tell
		found := survivor.SurplusOf(ctx, m.etcd.dir, m.etcd.wal(), id, s.access, s.view)
		s.Disk.SurplusStatus, s.Disk.Dispensable = found.Status, found.Dispensable
		if found.State == fact.Read {
			s.Disk.Surplus = found.String()
		}
	}
}

// lowestMinor returns the version that the answering voters would choose by themselves.
func lowestMinor(v *probe.View) (lowest int64) {
	for _, a := range v.Answering() {
		minor := minorOf(cmp.Or(a.Downgrade, a.Version))
		if !a.Learner && (lowest == 0 || minor < lowest) {
			lowest = minor
		}
	}
	return lowest
}

// lockedSides describes a member that cannot check a password for lack of a quorum, by what its peer port
// says.
func lockedSides(answers []answer, endpoint string) []recovery.Side {
	for _, a := range answers {
		side := recovery.Side{Cluster: a.Cluster}
		for _, listed := range a.members {
			m := recovery.Member{Name: listed.Name, ID: recovery.ID(listed.ID)}
			m.PeerURL = cmp.Or(listed.PeerURLs...)
			if !listed.Learner {
				side.Voters = append(side.Voters, m)
			}
			if listed.Leads(endpoint) && slices.Contains(listed.PeerURLs, a.URL) {
				side.Members = append(side.Members, m)
			}
		}
		if len(side.Members) > 0 {
			return []recovery.Side{side}
		}
	}
	return nil
}

func (m *member) lookAt(ctx context.Context, s *sight, endpoints []string) error {
	var access probe.Access
	configured, err := m.session()
	if err == nil {
		access, err = configured.Access()
	}
	if err != nil {
		return err
	}
	s.access, err = m.etcd.access(access, endpoints)
	if err == nil {
		s.view, err = probe.Look(ctx, s.access, probe.Options{})
	}
	return err
}

// A sound cluster must come up without its store, so the first answer has a short limit.
const (
	reachLimit = 5 * time.Second
	storeLimit = 30 * time.Second
)

// readStore also fails if the facts are incomplete, since no person would see a warning.
func (m *member) readStore(ctx context.Context, s *sight) error {
	configured, err := m.session()
	if err != nil {
		return err
	}
	ctx, cancel := m.etcd.within(ctx, storeLimit)
	defer cancel()
	facts := examiner.Store(ctx, configured, examiner.FirstOnly)
	s.HasBackups, s.StoreURL = facts.HasBackups, configured.Config.Store
	if facts.Incomplete != "" {
		return errors.New(facts.Incomplete)
	}
	if facts.Err != nil {
		return facts.Err
	}
	if facts.Point != nil {
		identities, unread := configured.Identities()
		s.unopened = cmp.Or(unread, facts.Point.NeedIdentity(identities))
		s.Recorded, err = facts.Recorded(ctx)
	}
	if err == nil {
		s.Store = facts.Store
	}
	return err
}

// readClusters asks only which clusters were replaced. Without an answer, the member goes on as if none was.
func (m *member) readClusters(ctx context.Context, s *sight) {
	configured, err := m.session()
	if err != nil || configured.Config.Store == "" {
		return
	}
	reaching, cancel := m.etcd.within(ctx, reachLimit)
	defer cancel()
	r, err := copies.Within(reaching, configured.Repository)
	if err == nil {
		reading, cancel := m.etcd.within(ctx, storeLimit)
		defer cancel()
		s.Store.Clusters, err = copies.Within(reading, func(ctx context.Context) (timeline.Clusters, error) {
			return examiner.Clusters(ctx, r)
		})
	}
	if err != nil && ctx.Err() == nil {
		m.warn("the store cannot tell whether this cluster was replaced", errors.New(causeOf(err)))
	}
}

// resolveLimit bounds the lookups for one question. A resolver tries each search domain in turn.
const resolveLimit = 20 * time.Second

// A patience bounds the wait for an answer. The time of DNS does not count, since slow DNS is not silence.
type patience struct {
	mu sync.Mutex
	// slowest is the longest lookup that has succeeded.
	slowest time.Duration
}

// within returns a context that ends after limit, without the time in which its HTTP requests look names up.
func (p *patience) within(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, limit+resolveLimit)
	ctx, expire := context.WithCancelCause(ctx)
	timer := time.AfterFunc(limit, func() { expire(context.DeadlineExceeded) })
	end, began, lookups := time.Now().Add(limit), time.Time{}, 0
	trace := &httptrace.ClientTrace{
		DNSStart: func(httptrace.DNSStartInfo) {
			p.mu.Lock()
			defer p.mu.Unlock()
			if lookups == 0 {
				began = time.Now()
				timer.Stop()
			}
			lookups++
		},
		DNSDone: func(done httptrace.DNSDoneInfo) {
			p.mu.Lock()
			defer p.mu.Unlock()
			if done.Err == nil {
				p.slowest = max(p.slowest, time.Since(began))
			}
			lookups--
			if lookups == 0 {
				end = end.Add(time.Since(began))
				timer.Reset(time.Until(end))
			}
		},
	}
	return httptrace.WithClientTrace(ctx, trace), func() { timer.Stop(); cancel() }
}

// timeLookup learns how slow DNS is before the first survey, if no peer has been asked yet.
func (p *patience) timeLookup(ctx context.Context, endpoint string) {
	u, err := url.Parse(endpoint)
	if err != nil || p.forSurvey() > askLimit {
		return
	}
	ctx, cancel := p.within(ctx, askLimit)
	defer cancel()
	_, _ = net.DefaultResolver.LookupIPAddr(ctx, u.Hostname()) // the survey reports that
}

// lookupsPerSurvey is how often a survey may resolve one member's name. gRPC does not report its lookups.
const lookupsPerSurvey = 4

// forSurvey returns the limit of a client that is not traced.
func (p *patience) forSurvey() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return askLimit + min(lookupsPerSurvey*p.slowest, resolveLimit)
}
