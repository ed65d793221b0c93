package probe

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"etcd-steward/internal/wait"
)

// Options select what is requested besides each member's status and member list.
type Options struct {
	// Hash asks the voters in turn for their HashKV at one revision. Each reads its whole database for that,
	// 1 to 2 seconds per GB, and applies no write meanwhile. Repeated surveys use a [HashSchedule].
	Hash bool
	// Harmless rules out new hashes unless every voter [Answer.HashesQuickly]. The hashes that the voters
	// have kept of a compaction are read instead, even without Hash. It needs their metrics: without Metrics,
	// it reads those of one member at a time.
	Harmless bool
	// KeptOnly makes Harmless treat every voter as large.
	KeptOnly bool
	// Unkept is a compaction that Harmless must not ask for while it is the newest, or 0.
	Unkept int64
	// Compaction is the revision of a past compaction, or 0. The hashes that the voters have kept of it are
	// compared first, which costs nothing. If all are equal, none is computed. If they differ, new ones are
	// computed even without Hash.
	Compaction int64
	// HashTimeout bounds the wait for hashes, which members continue to compute; 0 means 30 s. New hashes of
	// large databases get longer.
	HashTimeout time.Duration
	// Metrics reads every member's /metrics.
	Metrics bool
	// Listen asks the members that answer whether they hear the others. It needs Metrics.
	Listen bool
	// Peers connects to every member's peer URL. Members that use TLS there log a line for it.
	Peers bool
	// GivenOnly leaves out the members that others name.
	GivenOnly bool
}

// Look asks the given endpoints, and the client URLs that members name as soon as they name them, all at
// once. Endpoints that swallow every packet cost one timeout, however many there are.
//
// A cluster of which no member answers is a view too. The only errors are a wrong access and a cancelled ctx.
func Look(ctx context.Context, a Access, o Options) (*View, error) {
	given, secure, err := a.parseEndpoints()
	if err != nil {
		return nil, err
	}
	v := &View{At: time.Now(), Shown: clientCertificates(a.TLS)}
	l := &looker{
		access: a.Credentials(), options: o, secure: secure, local: a.Local,
		done: make(chan *asked), tried: map[string]*asked{},
	}
	defer l.close()
	for _, e := range given {
		l.startAsking(ctx, e, 0).Given = true
	}
	l.collect(ctx)
	l.lookPastLearners(ctx)
	for _, known := range a.Others {
		if o.GivenOnly || ctx.Err() != nil || slices.ContainsFunc(l.all, (*asked).canNameMembers) {
			break
		}
		for _, u := range known(ctx) {
			l.discover(ctx, u, 0)
		}
		l.collect(ctx)
	}
	l.askLearners(ctx)
	if l.hasRivals() {
		_ = wait.Sleep(ctx, handover)
	}
	l.askAgain(ctx)
	if o.Listen {
		l.listen(ctx)
	}
	if o.Harmless && !o.Metrics {
		l.readMetricsInTurn(ctx)
	}
	if o.Hash || o.Compaction > 0 || o.Harmless && l.hasLargeVoter() {
		v.Hashed, v.Kept = l.compareHashes(ctx)
		v.Unkept = l.unkept
	}
	if err := context.Cause(ctx); err != nil && !errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return nil, err
	}
	for _, s := range l.all {
		v.Answers = append(v.Answers, s.Answer)
	}
	v.correctNamed()
	v.dateHashes()
	if o.Peers {
		v.dialPeers(ctx, a)
	}
	return v, nil
}

// correctNamed has the agreed members decide whose client URLs the endpoints are. Members of another cluster,
// such as an older one at the same addresses, name them too.
func (v *View) correctNamed() {
	members := v.Agreed().Members
	for i := range v.Answers {
		a := &v.Answers[i]
		named := uint64(0)
		for _, m := range members {
			if m.Leads(a.Endpoint) && (named == 0 || m.ID == a.MemberID) {
				named = m.ID
			}
		}
		a.Named = cmp.Or(named, a.Named)
	}
}

// looker is the state of one look.
type looker struct {
	access  EndpointAccess
	options Options
	local   func() []Local
	secure  bool // the password is sent over TLS only
	done    chan *asked
	tried   map[string]*asked
	all     []*asked
	pending int
	unkept  int64
}

func (l *looker) startAsking(ctx context.Context, e Endpoint, named uint64) *asked {
	s := &asked{looker: l, e: e, Answer: Answer{Endpoint: e.URL, Named: named}}
	l.tried[e.URL] = s
	l.all = append(l.all, s)
	l.pending++
	go func() {
		s.interview(ctx)
		l.done <- s
	}()
	return s
}

// discover asks a client URL that was not given, unless it was tried. Unix sockets and other oddities are
// skipped.
func (l *looker) discover(ctx context.Context, u string, named uint64) {
	e, err := l.access.Parse(u)
	if err != nil {
		return
	}
	if known := l.tried[e.URL]; known != nil {
		known.Named = cmp.Or(known.Named, named)
	} else if !l.options.GivenOnly && len(l.all) < maxEndpoints {
		l.startAsking(ctx, e, named)
	}
}

// collect waits for all answers, and asks the endpoints that each of them names.
func (l *looker) collect(ctx context.Context) {
	for ; l.pending > 0; l.pending-- {
		s := <-l.done
		for _, m := range s.Members {
			urls := m.ClientURLs
			// At the address of a member that never started, another cluster of that host may answer.
			if m.Name != "" && (len(urls) == 0 && usesDefaultPorts(m) || Misled(m, s.Members)) {
				urls = append(slices.Clone(urls), m.AtPeer())
			}
			for _, u := range urls {
				l.discover(ctx, u, m.ID)
			}
		}
	}
	// The given ones stay first, in their order; the others follow by member, so that views are comparable.
	given := slices.IndexFunc(l.all, func(s *asked) bool { return !s.Given })
	if given < 0 {
		return
	}
	slices.SortStableFunc(l.all[given:], func(a, b *asked) int {
		return cmp.Or(cmp.Compare(a.Named, b.Named), cmp.Compare(a.Endpoint, b.Endpoint))
	})
}

// handover is how long a new leader may take until it reports its own term: an entry of that term must be
// durable and confirmed first.
const handover = 500 * time.Millisecond

// hasRivals reports whether two members of one cluster follow two leaders in one term. So it looks for a
// moment after each change of leader; the second answers tell whether it was that.
func (l *looker) hasRivals() bool {
	leaders := map[[2]uint64]uint64{} // by cluster and term
	for _, s := range l.all {
		if s.Err != nil || s.Leader == 0 {
			continue
		}
		at := [2]uint64{s.ClusterID, s.Term}
		if other := leaders[at]; other != 0 && other != s.Leader {
			return true
		}
		leaders[at] = s.Leader
	}
	return false
}

// askAgain asks all that answer for a second status.
func (l *looker) askAgain(ctx context.Context) {
	var wg sync.WaitGroup
	for _, s := range l.all {
		if s.Err == nil {
			wg.Go(func() { s.repeatStatus(ctx) })
		}
	}
	wg.Wait()
}

func (l *looker) close() {
	for _, s := range l.all {
		if s.conn != nil {
			_ = s.conn.Close()
		}
	}
}

const (
	// settleWithin is how long a change of the members or of the leader may take until every member that has
	// a quorum knows it.
	settleWithin = 5 * time.Second
	settlePause  = 200 * time.Millisecond
)

// Settled looks until all members that have a quorum agree, as one may not have applied the latest change
// yet, but for a few seconds at most. It returns the last view even if they still differ.
func Settled(ctx context.Context, a Access, o Options) (*View, error) {
	v, err := Look(ctx, a, o)
	for until := time.Now().Add(settleWithin); err == nil && v.moving() && time.Now().Before(until); {
		if wait.Sleep(ctx, settlePause) != nil {
			break
		}
		// Hashes and metrics are asked for again only once the members agree.
		var lists *View
		if lists, err = Look(ctx, a, Options{GivenOnly: o.GivenOnly}); err == nil && !lists.moving() {
			v, err = Look(ctx, a, o)
		}
	}
	return v, err
}

// moving reports whether a member that has a quorum disagrees with the others of its cluster.
func (v *View) moving() bool {
	for _, d := range v.Agreed().Dissent {
		if a := v.ByID(d.Member); a != nil && a.Quorum && d.About != "cluster" {
			return true
		}
	}
	return false
}
