package pod

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/internal/address"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/probe"
)

// waitingPath is where a member that waits answers on its peer port. etcd has no such path.
const waitingPath = "/steward/waiting"

// Limits of what other members say.
const (
	maxAnswer = 64 << 10
	maxPeers  = 64
)

// A testimony is what a waiting member says about itself.
type testimony struct {
	PeerURLs []string           `json:"peer_urls"`
	State    recovery.PeerState `json:"state"`
	Token    string             `json:"token"`
	Knows    []string           `json:"knows"`
	// These travel as headers, where the pods of 0.7.0 expect them.
	name, cluster string
}

const (
	nameHeader    = "Steward-Member"
	clusterHeader = "Steward-Cluster"
)

// A peerPort answers in etcd's place, so that an empty member can be told from a silent one.
type peerPort struct {
	server *http.Server
	says   atomic.Pointer[testimony]
}

// holdPort does nothing if the port is held already.
func (m *member) holdPort() error {
	if m.port != nil {
		return nil
	}
	m.port = new(peerPort)
	m.port.server = &http.Server{Handler: m.port, ReadHeaderTimeout: askLimit}
	m.testify(m.peerState())
	for _, raw := range conf.SplitList(m.etcd.value("listen-peer-urls")) {
		l, err := m.etcd.listen(raw)
		if err != nil {
			return fmt.Errorf("listen at %s: %w", raw, err)
		}
		go func() { _ = m.port.server.Serve(l) }() // without it, the others take this member for silent
	}
	return nil
}

func (e *etcd) listen(raw string) (net.Listener, error) {
	u, err := url.Parse(raw)
	if err != nil {
		return nil, err
	}
	var conf *tls.Config
	if u.Scheme == "https" {
		conf, err = e.peerServerTLS()
	}
	if err != nil {
		return nil, err
	}
	l, err := new(net.ListenConfig).Listen(context.Background(), "tcp", u.Host)
	if err != nil || conf == nil {
		return l, err
	}
	return tls.NewListener(l, conf), nil
}

func (m *member) closePort() {
	if m.port != nil {
		_ = m.port.server.Close() // etcd reports a port that is still taken
	}
}

func (m *member) peerState() recovery.PeerState {
	if m.disk.State == recovery.NoData && !m.etcd.hasSetAside() {
		return recovery.Empty
	}
	return recovery.HasData
}

// testify takes back all earlier answers, since it changes the token.
func (m *member) testify(state recovery.PeerState) {
	if m.port != nil {
		m.port.says.Store(&testimony{
			PeerURLs: m.etcd.peerURLs, State: state, Token: rand.Text(), Knows: m.named(),
			name: m.etcd.name, cluster: m.disk.Cluster,
		})
	}
}

// announce is testify, unless the state is that of the last answer.
func (m *member) announce(state recovery.PeerState) {
	if m.port != nil && m.port.says.Load().State != state {
		m.testify(state)
	}
}

// ServeHTTP never answers with 403 or 410, which an etcd takes for its own removal.
func (p *peerPort) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path != waitingPath {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	t := p.says.Load()
	w.Header().Set(nameHeader, t.name)
	w.Header().Set(clusterHeader, t.cluster)
	_ = json.NewEncoder(w).Encode(t) //nolint:errchkjson // the peer asks again
}

// An answer is what was found at a peer URL.
type answer struct {
	recovery.Peer
	// members are those of a running etcd. names are all peer URLs that the answer has.
	members []probe.Member
	names   []string
	// isSelf reports that the asking member itself has answered, at a URL that its settings do not have.
	isSelf bool
}

// askAll asks at some peer URLs, and at all that an answer names, except where there is an answer already.
// The result has those answers too, in the order of the URLs.
func (e *etcd) askAll(ctx context.Context, urls []string, heard []answer) (all []answer) {
	asked := map[string]answer{}
	for _, a := range heard {
		asked[a.URL] = a
	}
	for len(urls) > 0 {
		var fresh []string
		for _, u := range urls {
			known := slices.AppendSeq(slices.Clone(fresh), maps.Keys(asked))
			if u != "" && !e.isOwn(u) && !address.In(known, u) && len(known) < maxPeers {
				fresh = append(fresh, u)
			}
		}
		answers := make([]answer, len(fresh))
		var wg sync.WaitGroup
		for i, u := range fresh {
			wg.Go(func() { answers[i] = e.ask(ctx, u) })
		}
		wg.Wait()
		urls = nil
		for _, a := range answers {
			asked[a.URL] = a
			urls = append(urls, a.names...)
		}
	}
	for _, u := range slices.Sorted(maps.Keys(asked)) {
		if !asked[u].isSelf {
			all = append(all, asked[u])
		}
	}
	return all
}

func (e *etcd) ask(ctx context.Context, peerURL string) answer {
	a := answer{Peer: recovery.Peer{URL: peerURL, State: recovery.Silent}}
	ctx, cancel := e.within(ctx, askLimit)
	defer cancel()
	conf, err := e.peerClientTLS()
	if err != nil {
		a.Why = err.Error()
		return a
	}
	cluster, members, err := probe.ClusterAtPeer(ctx, peerURL, conf, askLimit+resolveLimit)
	if err == nil {
		a.State, a.Cluster, a.members = recovery.Serving, recovery.ID(cluster), members
		for _, m := range members {
			a.names = append(a.names, m.PeerURLs...)
			if address.In(m.PeerURLs, peerURL) {
				a.Name = m.Name
			}
			// A learner has no name before its first start.
			isSelf := slices.ContainsFunc(m.PeerURLs, e.isOwn) && cmp.Or(m.Name, e.name) == e.name
			a.ListsSelf = a.ListsSelf || isSelf
		}
		return a
	}
	var t testimony
	body, header := e.get(ctx, peerURL, waitingPath)
	unanswered := json.Unmarshal(body, &t)
	t.name, t.cluster = header.Get(nameHeader), header.Get(clusterHeader)
	switch {
	case unanswered != nil:
		a.Why = causeOf(err)
		return a
	case t.name == e.name && slices.Equal(t.PeerURLs, e.peerURLs):
		a.isSelf = true
		return a
	case !address.In(t.PeerURLs, peerURL): // a name can still lead to an address that another pod has taken
		a.Why = "another member answers there"
		return a
	}
	a.Name, a.Cluster, a.State, a.Token, a.names = t.name, t.cluster, recovery.HasData, t.Token, t.Knows
	known := []recovery.PeerState{recovery.Empty, recovery.Joining, recovery.Restoring, recovery.Kept}
	if slices.Contains(known, t.State) {
		a.State = t.State
	}
	return a
}

// causeOf leaves the ports of a connection out, which would make each wait look like a new one.
func causeOf(err error) string {
	lookup, isLookup := errors.AsType[*net.DNSError](err)
	connection, isConnection := errors.AsType[*net.OpError](err)
	switch {
	case isLookup && lookup.IsNotFound:
		return "no such host"
	case isLookup:
		return "its name cannot be resolved"
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled), os.IsTimeout(err):
		return "no answer in time"
	case isConnection:
		return connection.Err.Error()
	}
	return err.Error()
}

// get returns nothing unless a peer has the path.
func (e *etcd) get(ctx context.Context, peerURL, path string) ([]byte, http.Header) {
	conf, err := e.peerClientTLS()
	if err != nil {
		return nil, nil
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimRight(peerURL, "/")+path, nil)
	if err != nil {
		return nil, nil
	}
	transport := &http.Transport{TLSClientConfig: conf, DisableKeepAlives: true} // and no proxy
	response, err := transport.RoundTrip(request)
	if err != nil {
		return nil, nil
	}
	defer func() { _ = response.Body.Close() }() // it was only read
	body, err := io.ReadAll(io.LimitReader(response.Body, maxAnswer))
	if err != nil || response.StatusCode != http.StatusOK {
		return nil, nil
	}
	return body, response.Header
}
